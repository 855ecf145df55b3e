package network

import (
	"errors"
	"net"
	"sync/atomic"
	"time"
)

// link is a connection's way to its client. There are two kinds: a socket that a poller
// watches, and a blocking one; TLS (secure) goes on top of either. Where there is nothing to read, or no room to write, a link says
// errWait, and wakes the connection when that may have changed.
//
// Only whoever serves the connection calls it, but for serve and interrupt.
type link interface {
	// read reads into b. After errWait b belongs to the link until a further call
	// returns something else, which tells of what is in it.
	read(b []byte) (int, error)
	// send sends of p what there is room for, and takes it off p. more says that further
	// bytes follow at once. errCopy is for a file that cannot be sent from where it is.
	send(p *Part, more bool) error
	// closeWrite lets the client read the end of the stream.
	closeWrite() error
	close()
	// interrupt has a link that is stuck with the client give up.
	interrupt()
	// serve has Conn.run called, again and again until it returns false.
	serve()
	// standAside is called before something that may take long. It lets others be served
	// meanwhile.
	standAside()
}

var (
	errWait = errors.New("the connection waits for its client")
	errCopy = errors.New("the file has to be copied")
)

// blocking is the link of everything that is a net.Conn and no more: a network in
// memory, and TCP where there are no pollers. A goroutine waits for what the client
// sends; another one comes whenever the connection is to be served.
type blocking struct {
	conn *Conn
	net.Conn
	// asked has what is to be read into, and results how that went. There is room in both.
	asked   chan []byte
	results chan readResult
	run     func()      // Conn.runAlone, bound once.
	aside   atomic.Bool // From standAside until the next read.
	// The fields below belong to whoever serves the connection.
	reading bool
	err     error // The first one is the last one.
}

type readResult struct {
	n   int
	err error
}

// newBlocking makes a blocking link the connection's, and has the connection served.
func newBlocking(c *Conn, conn net.Conn) {
	b := &blocking{conn: c, Conn: conn, asked: make(chan []byte, 1), results: make(chan readResult, 1), run: c.runAlone}
	c.setLink(b)
	c.server.wg.Go(b.wait)
	c.wake()
}

// wait reads what it is asked to. If that comes while a handler takes long it reads one byte
// more, to see the end behind it: a client with TLS says that it goes before it does.
func (b *blocking) wait() {
	var ahead [1]byte
	var r readResult // Of ahead.
	for into := range b.asked {
		if copy(into, ahead[:r.n]) == 0 && r.err == nil {
			r = b.receive(into)
		}
		looks := r.err == nil && b.aside.Load()
		b.results <- r
		b.conn.wake()
		if r = (readResult{}); looks {
			r = b.receive(ahead[:])
		}
	}
}

func (b *blocking) receive(into []byte) readResult {
	n, err := b.Read(into)
	if err != nil {
		b.conn.gone.Store(true)
	}
	return readResult{n, err}
}

func (b *blocking) read(into []byte) (int, error) {
	b.aside.Store(false)
	if b.err != nil {
		return 0, b.err
	}
	if !b.reading {
		b.reading = true
		b.asked <- into
	}
	select {
	case r := <-b.results:
		b.reading, b.err = false, r.err
		if r.n > 0 {
			return r.n, nil
		}
		return 0, r.err
	default:
		return 0, errWait
	}
}

// send waits for the client, and holds up nothing but this connection.
func (b *blocking) send(p *Part, _ bool) error {
	if p.File != nil {
		return errCopy
	}
	n, err := b.Write(p.Bytes[:min(len(p.Bytes), stageMax)])
	p.Bytes = p.Bytes[n:]
	return err
}

func (b *blocking) closeWrite() error {
	if half, ok := b.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (b *blocking) close() {
	_ = b.Close() // What was not sent is lost either way.
	if b.reading {
		<-b.results // Memory that is read into is nobody else's.
	}
	close(b.asked)
}

// interrupt does not close, which may wait for the client once more.
func (b *blocking) interrupt() { _ = b.SetDeadline(time.Unix(1, 0)) }

func (b *blocking) serve() { go b.run() }

func (b *blocking) standAside() { b.aside.Store(true) } // Whoever serves it serves nobody else.
