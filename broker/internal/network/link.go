package network

import (
	"errors"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"moldau.dev/moldau/internal/base/admission"
)

// link is the transport of a connection. It is implemented by socket (epoll), by blockingLink (portable), and by
// tlsLink, which wraps either of the two. If there is no data to read or no space to write, a link returns
// errWouldBlock, and it wakes the connection when that may have changed.
//
// Only the goroutine that serves the connection may call the methods, except for schedule, interrupt and abort.
type link interface {
	// read reads from the connection into b. If it returns errWouldBlock, the read may continue in the background, so
	// the caller must not use b until a later call returns data or another error.
	read(b []byte) (int, error)
	// send writes as much of p as possible and removes the written bytes from p. The caller sets more if it will send
	// further bytes immediately. send returns errCopyRequired if p is a file range and the connection cannot use
	// sendfile.
	send(p *Part, more bool) error
	// closeWrite shuts down the sending side, so that the client reads the end of the stream.
	closeWrite() error
	// isDelivering reports whether the kernel holds sent data that the client's host has not acknowledged. It may be
	// called only after closeWrite. It returns false if the transport cannot tell.
	isDelivering() bool
	close()
	// interrupt aborts any read or write that is blocked on the client.
	interrupt()
	// abort ends the stream for the client, even if the goroutine that serves the connection is blocked elsewhere. It
	// resets a TCP connection, because an orderly end would wait for the client to acknowledge all earlier data.
	abort()
	// schedule arranges for a goroutine to serve the connection, by calling Conn.run until no work is left.
	schedule()
	// prepareToBlock must be called before an operation that may block. It lets another goroutine serve the other
	// connections in the meantime.
	prepareToBlock()
}

var (
	errWouldBlock   = errors.New("operation would block")
	errCopyRequired = errors.New("file range must be copied through a buffer")
)

// blockingLink is the portable link, which needs only a net.Conn. It is used for in-memory networks, and for TCP if
// there are no pollers. One goroutine per connection blocks in Read, and a second goroutine is started whenever the
// connection has work to do.
type blockingLink struct {
	conn *Conn
	net.Conn
	// readRequests passes a destination buffer to readLoop, and results returns the outcome. Sends on these channels
	// never block.
	readRequests chan []byte
	results      chan readResult
	// run caches the method value Conn.runUntilIdle, so that starting a goroutine with it does not allocate.
	run func()
	// mayBlock is true while a request handler that may block is running. It is set by prepareToBlock and cleared by
	// the next read.
	mayBlock atomic.Bool
	// The fields below are owned by the goroutine that serves the connection.
	reading bool
	err     error // err is the first read error, which all later reads return.
	probe   admission.Probe
}

type readResult struct {
	n   int
	err error
}

// newBlockingLink starts serving the connection with blocking reads and writes on its own goroutines.
func newBlockingLink(c *Conn, conn net.Conn) {
	b := &blockingLink{
		conn:         c,
		Conn:         conn,
		readRequests: make(chan []byte, 1),
		results:      make(chan readResult, 1),
		run:          c.runUntilIdle,
	}
	c.setLink(b)
	c.server.wg.Go(b.readLoop)
	c.wake()
}

// readLoop performs the requested reads. If data arrives while a handler blocks, readLoop reads one more byte ahead to
// detect a disconnect, because a TLS client sends a close_notify alert before it closes the stream.
func (b *blockingLink) readLoop() {
	var ahead [1]byte
	var r readResult // r holds the result of the one-byte read that checks whether the client has disconnected.
	for into := range b.readRequests {
		if copy(into, ahead[:r.n]) == 0 && r.err == nil {
			r = b.receive(into)
		}
		readAhead := r.err == nil && b.mayBlock.Load()
		b.results <- r
		b.conn.wake()
		r = (readResult{})
		if readAhead {
			r = b.receive(ahead[:])
		}
	}
}

func (b *blockingLink) receive(into []byte) readResult {
	n, err := b.Read(into)
	if err != nil {
		b.conn.peerClosed.Store(true)
	}
	return readResult{n, err}
}

func (b *blockingLink) read(into []byte) (int, error) {
	b.mayBlock.Store(false)
	if b.err != nil {
		return 0, b.err
	}
	if !b.reading {
		b.reading = true
		b.readRequests <- into
	}
	select {
	case r := <-b.results:
		b.reading = false
		b.err = r.err
		if r.n > 0 {
			return r.n, nil
		}
		return 0, r.err
	default:
		return 0, errWouldBlock
	}
}

// send blocks until the client accepts the data, which delays only this connection.
func (b *blockingLink) send(p *Part, _ bool) error {
	if p.File != nil {
		return errCopyRequired
	}
	n, err := b.Write(p.Bytes[:min(len(p.Bytes), stageMax)])
	p.Bytes = p.Bytes[n:]
	return err
}

func (b *blockingLink) closeWrite() error {
	if half, ok := b.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (b *blockingLink) isDelivering() (delivering bool) {
	conn, ok := b.Conn.(syscall.Conn)
	if !ok {
		return false
	}
	raw, err := conn.SyscallConn()
	if err == nil {
		err = raw.Control(func(fd uintptr) { delivering = hasUnacknowledgedData(int(fd)) })
	}
	return err == nil && delivering
}

func (b *blockingLink) close() {
	_ = b.Close() // Ignore the error from Close, because unsent data is lost either way.
	if b.reading {
		<-b.results // Wait for the pending read, so that its buffer can be reused safely.
	}
	close(b.readRequests)
}

// interrupt sets a deadline in the past instead of calling Close, because Close may block on the client.
func (b *blockingLink) interrupt() { _ = b.SetDeadline(time.Unix(1, 0)) }

func (b *blockingLink) abort() {
	if tcp, ok := b.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	_ = b.Close()
}

// schedule also measures how long Go's scheduler takes to start serving a producer. Only the pollers can also see the
// kernel's delays. An in-memory network is not measured, so that a simulation does not depend on real CPU time.
func (b *blockingLink) schedule() {
	if _, isTCP := b.Conn.(*net.TCPConn); !isTCP || !b.conn.isMeasuring() || b.conn.role.Load() != roleProducer {
		go b.run()
		return
	}
	scheduledAt := time.Now()
	go func() {
		if now := time.Now(); b.probe.IsDue(now) {
			b.probe.Record(b.conn.server.options.Admission, now, now.Sub(scheduledAt))
		}
		b.run()
	}()
}

// prepareToBlock only records that the request handler may block. Unlike with epoll, each connection has its own
// goroutine here, so blocking does not delay other connections.
func (b *blockingLink) prepareToBlock() { b.mayBlock.Store(true) }
