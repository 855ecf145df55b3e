package process

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"moldau.dev/moldau/internal/sql/types"
)

// frameKind says what a frame means for the call with its ID. Each side numbers its own calls.
type frameKind byte

const (
	// The caller sends these frames.
	frameCall frameKind = iota
	frameCancel
	frameCredit
	// The callee sends any number of items, and then a result or an error.
	frameItem
	frameResult
	frameError
)

// frame is one message on the socket. It is encoded as kind (1 byte), tag (1), id (8), length (4) and data.
type frame struct {
	kind frameKind
	// tag is the method of a call, or the type of an item.
	tag  byte
	id   uint64
	data []byte
}

const (
	frameHeaderSize = 14
	// maxFrameBytes limits the memory that one side can make the other allocate.
	maxFrameBytes = 32 << 20
	// windowBytes limits the items of a call that the caller has not consumed. The last item may exceed it.
	windowBytes = 128 << 10
	// minItemCost is the part of the window that a small item uses, which also limits the number of items.
	minItemCost = 8 << 10
)

func itemCost(data []byte) int64 { return int64(max(len(data), minItemCost)) }

var errDisconnected = errors.New("the other process has disconnected")

// itemFunc passes on one item of a call's output. The receiver owns data.
type itemFunc func(tag byte, data []byte) error

// handler serves a call. emit blocks while the window is full, and must not be called concurrently.
type handler func(ctx context.Context, m method, request []byte, emit itemFunc) ([]byte, error)

// link carries concurrent calls in both directions over one connection. Each call has its own flow control window, as
// in HTTP/2. The goroutine that reads therefore never waits for a caller, and no call can delay another.
type link struct {
	conn   io.ReadWriteCloser
	handle handler
	outbox chan frame
	// closed is closed when no more frames can arrive.
	closed chan struct{}
	lastID atomic.Uint64

	mu       sync.Mutex // mu guards the fields below.
	outgoing map[uint64]chan frame
	incoming map[uint64]*incomingCall
}

type incomingCall struct {
	cancel context.CancelFunc
	// unconsumed is the used part of the window. credited signals that it has decreased.
	unconsumed atomic.Int64
	credited   chan struct{}
}

func newLink(conn io.ReadWriteCloser, handle handler) *link {
	return &link{
		conn: conn, handle: handle, outbox: make(chan frame, 64), closed: make(chan struct{}),
		outgoing: map[uint64]chan frame{}, incoming: map[uint64]*incomingCall{},
	}
}

// run exchanges frames until the connection fails. It then cancels the handlers and waits for them.
func (l *link) run() {
	ctx, cancel := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	workers.Go(l.writeFrames)
	for r := bufio.NewReaderSize(l.conn, 32<<10); ; {
		f, err := readFrame(r)
		if err != nil || !l.dispatch(ctx, f, &workers) {
			break
		}
	}
	close(l.closed)
	cancel()
	_ = l.conn.Close()
	workers.Wait()
}

func readFrame(r io.Reader) (frame, error) {
	var header [frameHeaderSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return frame{}, err
	}
	size := binary.BigEndian.Uint32(header[10:])
	if size > maxFrameBytes {
		return frame{}, fmt.Errorf("a frame has %d bytes", size)
	}
	f := frame{frameKind(header[0]), header[1], binary.BigEndian.Uint64(header[2:]), make([]byte, size)}
	_, err := io.ReadFull(r, f.data)
	return f, err
}

// writeFrames combines the waiting frames into one write, so that a short query usually wakes the node only once.
func (l *link) writeFrames() {
	for w := bufio.NewWriterSize(l.conn, 32<<10); ; {
		select {
		case <-l.closed:
			return
		case f := <-l.outbox:
			header := binary.BigEndian.AppendUint64(append(w.AvailableBuffer(), byte(f.kind), f.tag), f.id)
			// Ignore the errors of Write, because Flush repeats them.
			_, _ = w.Write(binary.BigEndian.AppendUint32(header, uint32(len(f.data))))
			_, _ = w.Write(f.data)
			if len(l.outbox) == 0 && w.Flush() != nil {
				_ = l.conn.Close()
			}
		}
	}
}

// dispatch handles a frame without blocking. It reports false if the other side has exceeded a window. Frames of calls
// that have ended are dropped.
func (l *link) dispatch(ctx context.Context, f frame, workers *sync.WaitGroup) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch in, replies := l.incoming[f.id], l.outgoing[f.id]; {
	case f.kind == frameCall:
		ctx, cancel := context.WithCancel(ctx)
		in = &incomingCall{cancel: cancel, credited: make(chan struct{}, 1)}
		l.incoming[f.id] = in
		workers.Go(func() { l.serve(ctx, f, in) })
	case f.kind == frameCancel && in != nil:
		in.cancel()
	case f.kind == frameCredit && in != nil:
		consumed, _ := binary.Varint(f.data)
		in.unconsumed.Add(-consumed)
		select {
		case in.credited <- struct{}{}:
		default:
		}
	case f.kind >= frameItem && replies != nil:
		select {
		case replies <- f:
		default:
			return false
		}
	}
	return true
}

func (l *link) serve(ctx context.Context, call frame, in *incomingCall) {
	defer in.cancel()
	result, err := l.handle(ctx, method(call.tag), call.data, func(tag byte, data []byte) error {
		in.unconsumed.Add(itemCost(data))
		if err := l.send(ctx, frame{frameItem, tag, call.id, data}); err != nil {
			return err
		}
		// Wait after sending, so that the handler's limits cover a large item until the caller has consumed it.
		for in.unconsumed.Load() >= windowBytes {
			select {
			case <-in.credited:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	})
	if err == nil {
		err = l.send(ctx, frame{kind: frameResult, id: call.id, data: result})
	}
	if err != nil {
		_ = l.send(ctx, frame{kind: frameError, id: call.id, data: encodeError(err)}) // The caller may be gone.
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.incoming, call.id)
}

func (l *link) send(ctx context.Context, f frame) error {
	if len(f.data) > maxFrameBytes {
		return types.ErrLimit.Errorf("a row, a request or a result is larger than %d MiB", maxFrameBytes>>20).
			WithHint("select or send less data at a time")
	}
	select {
	case l.outbox <- f:
		return nil
	case <-l.closed:
		return errDisconnected
	case <-ctx.Done():
		return ctx.Err()
	}
}

// call calls the handler of the other side, and passes its items to onItem. If ctx ends or onItem fails, call cancels
// the handler and returns without waiting for it. onItem may be nil for a method without items.
func (l *link) call(ctx context.Context, m method, request []byte, onItem itemFunc) ([]byte, error) {
	id, replies := l.lastID.Add(1), make(chan frame, windowBytes/minItemCost+1)
	l.mu.Lock()
	l.outgoing[id] = replies
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.outgoing, id)
	}()
	if err := l.send(ctx, frame{frameCall, byte(m), id, request}); err != nil {
		return nil, err
	}
	last, err := l.consume(ctx, replies, onItem)
	if err != nil {
		_ = l.send(context.WithoutCancel(ctx), frame{kind: frameCancel, id: id}) // A disconnection also cancels.
		return nil, err
	}
	if last.kind == frameError {
		return nil, decodeError(last.data)
	}
	return last.data, nil
}

// consume passes the items of a call to onItem, and returns the frame after them.
func (l *link) consume(ctx context.Context, replies <-chan frame, onItem itemFunc) (f frame, err error) {
	for consumed := int64(0); err == nil; {
		select {
		case f = <-replies:
		case <-l.closed:
			return f, errDisconnected
		case <-ctx.Done():
			return f, ctx.Err()
		}
		if f.kind != frameItem {
			return f, nil
		}
		err = onItem(f.tag, f.data)
		consumed += itemCost(f.data)
		if err == nil && consumed >= windowBytes/2 {
			err = l.send(ctx, frame{kind: frameCredit, id: f.id, data: binary.AppendVarint(nil, consumed)})
			consumed = 0
		}
	}
	return f, err
}
