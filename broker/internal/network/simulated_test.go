package network

import (
	"net"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
)

// eachInMemoryLink runs a test in virtual time on an in-memory network, once with blocking I/O and once with simulated
// non-blocking sockets.
func eachInMemoryLink(t *testing.T, test func(t *testing.T, l *memListener)) {
	t.Run("blocking", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) { test(t, newMemListener()) })
	})
	t.Run("simulated", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			l := newMemListener()
			l.provider = simulatedPollers{}
			test(t, l)
		})
	})
}

// simulatedPollers is a fake of Pollers that makes in-memory connections behave like non-blocking sockets.
type simulatedPollers struct{}

func (simulatedPollers) attach(c *Conn, conn net.Conn) error {
	s := &simulatedLink{conn: c, pipe: conn}
	s.changed.L = &s.mu
	c.link = s
	c.server.wg.Go(s.readLoop)
	c.server.wg.Go(s.writeLoop)
	c.wake()
	return nil
}

// simulatedMax is the buffer size of a simulated socket in each direction, in bytes.
const simulatedMax = 1000

// simulatedLink is an in-memory transport that behaves like a non-blocking socket. Its buffers are so small that all
// but the smallest requests and responses are fragmented.
type simulatedLink struct {
	conn *Conn
	pipe net.Conn

	mu      sync.Mutex
	changed sync.Cond
	in, out []byte
	end     error // end is the error that read returns after the input buffer is consumed.
	closed  bool
}

// readLoop copies the client's data into the input buffer.
func (s *simulatedLink) readLoop() {
	b := make([]byte, simulatedMax)
	for {
		n, err := s.pipe.Read(b)
		s.mu.Lock()
		s.in, s.end = append(s.in, b[:n]...), err
		s.mu.Unlock()
		s.conn.peerClosed.Store(err != nil)
		s.conn.wake()
		if err != nil {
			return
		}
		s.mu.Lock()
		for len(s.in) > 0 && !s.closed {
			s.changed.Wait()
		}
		s.mu.Unlock()
	}
}

// writeLoop copies the output buffer to the client. After close, it still delivers the buffered data.
func (s *simulatedLink) writeLoop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		for len(s.out) == 0 && !s.closed {
			s.changed.Wait()
		}
		if len(s.out) == 0 {
			_ = s.pipe.Close()
			return
		}
		out := s.out
		s.mu.Unlock()
		_, err := s.pipe.Write(out)
		s.mu.Lock()
		s.out = s.out[len(out):]
		if err != nil {
			s.out, s.closed = nil, true
		}
		s.conn.wake()
	}
}

func (s *simulatedLink) read(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.in) == 0 && s.end != nil {
		return 0, s.end
	}
	n := copy(b, s.in)
	s.in = s.in[n:]
	if n == 0 {
		return 0, errWouldBlock
	}
	s.changed.Broadcast()
	return n, nil
}

func (s *simulatedLink) send(p *Part, _ bool) error {
	if p.File != nil {
		return errCopyRequired
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := min(len(p.Bytes), simulatedMax-len(s.out))
	s.out = append(s.out, p.Bytes[:n]...)
	s.changed.Broadcast()
	p.Bytes = p.Bytes[n:]
	if s.closed {
		return net.ErrClosed
	}
	if len(p.Bytes) > 0 {
		return errWouldBlock
	}
	return nil
}

func (s *simulatedLink) isDelivering() bool { return false }

func (s *simulatedLink) closeWrite() error { return net.ErrClosed } // A net.Pipe cannot be half-closed.

func (s *simulatedLink) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.changed.Broadcast()
	_ = s.pipe.SetDeadline(time.Now().Add(time.Second))
}

func (s *simulatedLink) interrupt()      {}
func (s *simulatedLink) abort()          {}
func (s *simulatedLink) schedule()       { go s.conn.runUntilIdle() }
func (s *simulatedLink) prepareToBlock() {}
