package subprocess

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
)

// Link carries concurrent calls in both directions over one connection. A call has a request, any number of items of
// output, and then a result or an error.
//
// Each call has its own flow control window, as in HTTP/2. The goroutine that reads therefore never waits for a caller,
// and no call can delay another. A Link is safe for concurrent use.
type Link struct {
	conn   io.ReadWriteCloser
	errors ErrorCodec
	handle Handler
	outbox chan frame
	closed chan struct{}
	lastID atomic.Uint64
	// spare passes a call to a goroutine that has served an earlier one. hasSpare is true while one is waiting.
	spare    chan *Request
	hasSpare atomic.Bool
	// maxHeld limits the field held. It is zero in a child, which trusts its parent. It must be set before Run.
	maxHeld int64

	mu       sync.Mutex // mu guards the fields below.
	outgoing map[uint64]chan frame
	incoming map[uint64]*Request
	// held is the memory of the incoming calls that have not ended, in bytes as itemCost counts them.
	held int64
}

// Method selects the function that a call runs. The user of a Link defines the values below 253.
type Method byte

// Handler serves a call, concurrently with other calls. ctx ends when the caller cancels the call or the link closes.
type Handler func(ctx context.Context, r *Request) ([]byte, error)

// Request is a call that a Handler serves.
type Request struct {
	Method Method

	link   *Link
	call   frame
	ctx    context.Context
	cancel context.CancelFunc
	// unconsumed is the used part of the window. credited signals that it has decreased.
	unconsumed atomic.Int64
	credited   chan struct{}
	notifying  sync.Mutex
}

// ItemFunc passes on one item of a call's output. The receiver owns data.
type ItemFunc func(tag byte, data []byte) error

// ErrorCodec defines how the errors of handlers reach their callers.
type ErrorCodec struct {
	Encode func(error) []byte
	Decode func([]byte) error
	// TooLarge is the error for a request, an item, a result or an error of more than MaxFrameBytes.
	TooLarge error
}

// ErrDisconnected is the error of a call whose link has closed. The handler may or may not have run.
var ErrDisconnected = errors.New("the other process has disconnected")

var errUnexpectedItem = errors.New("the other process has sent output for a call that has none")

const (
	// MaxFrameBytes limits the memory that one frame can make the other side allocate.
	MaxFrameBytes = 32 << 20
	// maxHeldByParent limits the memory that the unfinished calls of a child can occupy in its parent.
	maxHeldByParent = 512 << 20
	// windowBytes limits the items of a call that the caller has not consumed. The last item may exceed it.
	windowBytes = 128 << 10
	// MinItemCost is the part of the window that a small item uses, in bytes. It limits the number of items.
	MinItemCost     = 8 << 10
	frameHeaderSize = 14
)

func itemCost(data []byte) int64 { return int64(max(len(data), MinItemCost)) }

// frame is one message on the connection. It is encoded as kind (1 byte), tag (1), id (8), length (4) and data.
type frame struct {
	kind frameKind
	// tag is the method of a call, or the type of an item.
	tag  byte
	id   uint64
	data []byte
	// flushed marks an element of the outbox that is not sent. It is closed when all earlier frames have been written.
	flushed chan struct{}
}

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

// NewLink returns a link that serves the calls of the other side with handle. The caller must call Run.
func NewLink(conn io.ReadWriteCloser, codec ErrorCodec, handle Handler) *Link {
	return &Link{
		conn: conn, errors: codec, handle: handle, outbox: make(chan frame, 64), closed: make(chan struct{}),
		outgoing: map[uint64]chan frame{}, incoming: map[uint64]*Request{}, spare: make(chan *Request),
	}
}

// Run exchanges frames until the connection fails or the other side violates a limit. It then closes the connection,
// cancels the handlers and waits for them.
func (l *Link) Run() {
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

// Close closes the connection, which ends Run.
func (l *Link) Close() error { return l.conn.Close() }

// Closed returns a channel that is closed when no more frames can arrive. Handlers may still be running.
func (l *Link) Closed() <-chan struct{} { return l.closed }

func readFrame(r io.Reader) (frame, error) {
	var header [frameHeaderSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return frame{}, err
	}
	size := binary.BigEndian.Uint32(header[10:])
	if size > MaxFrameBytes {
		return frame{}, fmt.Errorf("a frame has %d bytes", size)
	}
	f := frame{kind: frameKind(header[0]), tag: header[1], id: binary.BigEndian.Uint64(header[2:])}
	f.data = make([]byte, size)
	_, err := io.ReadFull(r, f.data)
	return f, err
}

// writeFrames combines the waiting frames into one write, so that a short call usually wakes the other side only once.
//
// It ignores errors, which mean that the other side is gone. Run sees that after it has read the last frames.
func (l *Link) writeFrames() {
	for w := bufio.NewWriterSize(l.conn, 32<<10); ; {
		select {
		case <-l.closed:
			return
		case f := <-l.outbox:
			if f.flushed != nil {
				_ = w.Flush()
				close(f.flushed)
				continue
			}
			header := binary.BigEndian.AppendUint64(append(w.AvailableBuffer(), byte(f.kind), f.tag), f.id)
			_, _ = w.Write(binary.BigEndian.AppendUint32(header, uint32(len(f.data))))
			_, _ = w.Write(f.data)
			if len(l.outbox) == 0 {
				_ = w.Flush()
			}
		}
	}
}

// dispatch handles a frame without blocking. It reports false if the other side has exceeded a limit. Frames of calls
// that have ended are dropped.
func (l *Link) dispatch(ctx context.Context, f frame, workers *sync.WaitGroup) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch in, replies := l.incoming[f.id], l.outgoing[f.id]; {
	case f.kind == frameCall:
		l.held += itemCost(f.data)
		if l.maxHeld > 0 && l.held > l.maxHeld {
			return false
		}
		in = &Request{Method: Method(f.tag), link: l, call: f, credited: make(chan struct{}, 1)}
		in.ctx, in.cancel = context.WithCancel(ctx)
		l.incoming[f.id] = in
		select {
		case l.spare <- in:
		default:
			// WaitGroup.Go would add "[recovered, repanicked]" to the crash report, which users see.
			workers.Add(1)
			go l.work(in, workers.Done)
		}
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

// work serves a call. It then waits for the next one, unless another goroutine is already waiting. A new goroutine
// would spend a large part of a short call on growing its stack.
func (l *Link) work(r *Request, done func()) {
	defer done()
	for l.serve(r); l.hasSpare.CompareAndSwap(false, true); l.serve(r) {
		select {
		case r = <-l.spare:
			l.hasSpare.Store(false)
		case <-l.closed:
			return
		}
	}
}

func (l *Link) serve(r *Request) {
	defer r.cancel()
	result, err := l.handle(r.ctx, r)
	if err == nil {
		err = l.send(r.ctx, frame{kind: frameResult, id: r.call.id, data: result})
	}
	if err != nil {
		data := l.errors.Encode(err)
		if len(data) > MaxFrameBytes {
			data = l.errors.Encode(l.errors.TooLarge)
		}
		_ = l.send(r.ctx, frame{kind: frameError, id: r.call.id, data: data}) // The caller may be gone.
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.incoming, r.call.id)
	l.held -= itemCost(r.call.data)
}

func (l *Link) send(ctx context.Context, f frame) error {
	if len(f.data) > MaxFrameBytes {
		return l.errors.TooLarge
	}
	select {
	case l.outbox <- f:
		return nil
	case <-l.closed:
		return ErrDisconnected
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Emit sends an item to the caller, and then blocks while the window is full. It must not be called concurrently.
func (r *Request) Emit(tag byte, data []byte) error {
	if err := r.link.send(r.ctx, frame{kind: frameItem, tag: tag, id: r.call.id, data: data}); err != nil {
		return err
	}
	// Block after sending, so that a large item counts against the handler's memory limit until it is consumed.
	r.unconsumed.Add(itemCost(data))
	for r.unconsumed.Load() >= windowBytes {
		select {
		case <-r.credited:
		case <-r.ctx.Done():
			return r.ctx.Err()
		}
	}
	return nil
}

// Notify emits a value as JSON, and may be called concurrently. It waits until the item has been written, so that the
// caller receives a log entry even if this process crashes immediately afterwards.
func (r *Request) Notify(tag byte, value any) error {
	r.notifying.Lock()
	defer r.notifying.Unlock()
	data, err := json.Marshal(value)
	if err == nil {
		err = r.Emit(tag, data)
	}
	flushed := make(chan struct{})
	if r.link.send(r.ctx, frame{flushed: flushed}) == nil {
		select {
		case <-flushed:
		case <-r.ctx.Done():
		}
	}
	return err
}

// None is the argument or the result of a method that has none.
type None struct{}

// Call calls the handler of the other side with args as JSON, passes its items to onItem, and decodes its result. If
// ctx ends or onItem fails, Call cancels the handler and returns without waiting for it. onItem may be nil for a method
// without items.
func Call[R any](ctx context.Context, l *Link, m Method, args any, onItem ItemFunc) (result R, _ error) {
	data, err := json.Marshal(args)
	if err == nil {
		data, err = l.call(ctx, m, data, onItem)
	}
	if err == nil {
		err = json.Unmarshal(data, &result)
	}
	return result, err
}

// Apply is the counterpart of Call in a handler. It decodes the request, calls fn, and encodes the result.
func Apply[A, R any](r *Request, fn func(A) (R, error)) ([]byte, error) {
	var args A
	if err := json.Unmarshal(r.call.data, &args); err != nil {
		return nil, err
	}
	result, err := fn(args)
	if err != nil {
		return nil, err
	}
	return json.Marshal(result)
}

func (l *Link) call(ctx context.Context, m Method, request []byte, onItem ItemFunc) ([]byte, error) {
	id, replies := l.lastID.Add(1), make(chan frame, windowBytes/MinItemCost+1)
	l.mu.Lock()
	l.outgoing[id] = replies
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.outgoing, id)
	}()
	if err := l.send(ctx, frame{kind: frameCall, tag: byte(m), id: id, data: request}); err != nil {
		return nil, err
	}
	last, err := l.consume(ctx, replies, onItem)
	if err != nil {
		_ = l.send(context.WithoutCancel(ctx), frame{kind: frameCancel, id: id}) // A disconnection also cancels.
		return nil, err
	}
	if last.kind == frameError {
		return nil, l.errors.Decode(last.data)
	}
	return last.data, nil
}

// consume passes the items of a call to onItem, and returns the frame after them. It reports a disconnection only after
// the frames that arrived before it, which may be the last log entries of a process that has crashed.
func (l *Link) consume(ctx context.Context, replies <-chan frame, onItem ItemFunc) (f frame, _ error) {
	for consumed := int64(0); ; {
		select {
		case f = <-replies:
		case <-l.closed:
			if len(replies) == 0 {
				return f, ErrDisconnected
			}
			f = <-replies
		case <-ctx.Done():
			return f, ctx.Err()
		}
		if f.kind != frameItem {
			return f, nil
		}
		if onItem == nil {
			return f, errUnexpectedItem
		}
		if err := onItem(f.tag, f.data); err != nil {
			return f, err
		}
		consumed += itemCost(f.data)
		if consumed >= windowBytes/2 {
			// The select above handles the errors.
			_ = l.send(ctx, frame{kind: frameCredit, id: f.id, data: binary.AppendVarint(nil, consumed)})
			consumed = 0
		}
	}
}
