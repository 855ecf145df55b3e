package network

import (
	"net"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
)

// eachMemory runs a test in a bubble of testing/synctest, with a network in memory: over blocking
// links, which hold nothing, and over simulated ones.
func eachMemory(t *testing.T, test func(t *testing.T, l *memListener)) {
	t.Run("blocking", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) { test(t, newMemListener()) })
	})
	t.Run("simulated", func(t *testing.T) {
		bubble.Test(t, func(t *testing.T) {
			l := newMemListener()
			l.watcher = simulation{}
			test(t, l)
		})
	})
}

// simulation is for connections in memory what pollers are for sockets.
type simulation struct{}

func (simulation) watch(c *Conn, conn net.Conn) error {
	s := &simulated{conn: c, pipe: conn}
	s.changed.L = &s.mu
	c.link = s
	c.server.wg.Go(s.fetch)
	c.server.wg.Go(s.deliver)
	c.wake()
	return nil
}

// simulatedMax is what a simulated link holds in each direction.
const simulatedMax = 1000

// simulated is a link that never waits, as a socket. It holds so little that every frame of
// some size comes, and every answer goes, in pieces.
type simulated struct {
	conn *Conn
	pipe net.Conn

	mu      sync.Mutex
	changed sync.Cond
	in, out []byte
	end     error // Behind in.
	closed  bool
}

// fetch brings what the client sends.
func (s *simulated) fetch() {
	b := make([]byte, simulatedMax)
	for {
		n, err := s.pipe.Read(b)
		s.mu.Lock()
		s.in, s.end = append(s.in, b[:n]...), err
		s.mu.Unlock()
		s.conn.gone.Store(err != nil)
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

// deliver brings the client what was sent, also after close.
func (s *simulated) deliver() {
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

func (s *simulated) read(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.in) == 0 && s.end != nil {
		return 0, s.end
	}
	n := copy(b, s.in)
	if s.in = s.in[n:]; n == 0 {
		return 0, errWait
	}
	s.changed.Broadcast()
	return n, nil
}

func (s *simulated) send(p *Part, _ bool) error {
	if p.File != nil {
		return errCopy
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := min(len(p.Bytes), simulatedMax-len(s.out))
	s.out = append(s.out, p.Bytes[:n]...)
	s.changed.Broadcast()
	if p.Bytes = p.Bytes[n:]; s.closed {
		return net.ErrClosed
	}
	if len(p.Bytes) > 0 {
		return errWait
	}
	return nil
}

func (s *simulated) closeWrite() error { return net.ErrClosed } // The client would not learn of it.

func (s *simulated) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.changed.Broadcast()
	_ = s.pipe.SetDeadline(time.Now().Add(time.Second))
}

func (s *simulated) interrupt()  {}
func (s *simulated) serve()      { go s.conn.runAlone() }
func (s *simulated) standAside() {}
