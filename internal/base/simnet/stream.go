package simnet

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// maxBytesInFlight limits the bytes in flight in one direction. It models the combined socket buffers of both ends.
const maxBytesInFlight = 256 << 10

// stream carries the bytes of one direction of a connection.
type stream struct {
	mu   sync.Mutex // mu guards the fields below.
	cond sync.Cond  // cond is signaled when a field changes, a deadline expires or data arrives.

	latency time.Duration
	held    bool // held is true during a network partition, which suspends delivery.

	// chunks holds the data in flight, and size is its total length in bytes.
	chunks []chunk
	size   int
	// finished is true once the writer has shut down its side. The reader sees EOF at finAt.
	finished bool
	finAt    time.Time
	// reset is true if the connection was aborted. The reader sees the reset at resetAt.
	reset   bool
	resetAt time.Time
	// readerGone and writerGone are true once the reading or writing end has been closed.
	readerGone, writerGone bool

	read, write deadline
	arrival     *time.Timer // arrival wakes a blocked Read when the next data, EOF or reset is delivered.
}

// chunk is a run of bytes that arrive at the same time.
type chunk struct {
	bytes []byte
	at    time.Time // at is the time at which the chunk becomes readable.
}

func newStream(l Link) *stream {
	s := &stream{latency: l.Delay, held: l.Cut}
	s.cond.L = &s.mu
	return s
}

// setLink updates the stream's latency, and holds or releases its data depending on whether the link is cut.
func (s *stream) setLink(l Link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held != l.Cut {
		s.cond.Broadcast()
	}
	s.latency, s.held = l.Delay, l.Cut
}

// recv implements Conn.Read. It blocks until data, EOF or a reset arrives, or the deadline expires.
func (s *stream) recv(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch now := time.Now(); {
		case s.readerGone:
			return 0, net.ErrClosed
		case s.read.hasPassed(now):
			return 0, os.ErrDeadlineExceeded
		case len(p) == 0:
			return 0, nil
		case s.held:
		case s.reset && !s.resetAt.After(now):
			return 0, os.NewSyscallError("read", syscall.ECONNRESET)
		case len(s.chunks) > 0 && !s.chunks[0].at.After(now):
			return s.takeLocked(p, now), nil
		case len(s.chunks) == 0 && s.finished && !s.finAt.After(now):
			return 0, io.EOF
		default:
			s.awaitArrivalLocked(now)
		}
		s.cond.Wait()
	}
}

// takeLocked moves as many delivered bytes as fit into p, and returns their number.
func (s *stream) takeLocked(p []byte, now time.Time) int {
	n := 0
	for n < len(p) && len(s.chunks) > 0 && !s.chunks[0].at.After(now) {
		first := &s.chunks[0]
		copied := copy(p[n:], first.bytes)
		n += copied
		first.bytes = first.bytes[copied:]
		if len(first.bytes) == 0 {
			s.chunks[0] = chunk{}
			s.chunks = s.chunks[1:]
		}
	}
	if len(s.chunks) == 0 {
		s.chunks = nil
	}
	s.size -= n
	s.cond.Broadcast()
	return n
}

// awaitArrivalLocked sets a timer to wake the reader when the next chunk, EOF or reset is due.
func (s *stream) awaitArrivalLocked(now time.Time) {
	var next time.Time
	earlier := func(at time.Time) {
		if at.After(now) && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	if len(s.chunks) > 0 {
		earlier(s.chunks[0].at)
	} else if s.finished {
		earlier(s.finAt)
	}
	if s.reset {
		earlier(s.resetAt)
	}
	if next.IsZero() {
		return
	}
	if s.arrival == nil {
		s.arrival = time.AfterFunc(next.Sub(now), s.wake)
		return
	}
	s.arrival.Reset(next.Sub(now))
}

func (s *stream) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cond.Broadcast()
}

// send implements Conn.Write. It blocks until all of p has been buffered.
func (s *stream) send(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for {
		switch now := time.Now(); {
		case s.writerGone:
			return n, net.ErrClosed
		case s.write.hasPassed(now):
			return n, os.ErrDeadlineExceeded
		case s.reset && !s.held:
			return n, os.NewSyscallError("write", syscall.ECONNRESET)
		case s.finished, s.readerGone && !s.held:
			return n, os.NewSyscallError("write", syscall.EPIPE)
		case n == len(p):
			return n, nil
		case s.size < maxBytesInFlight:
			room := min(maxBytesInFlight-s.size, len(p)-n)
			s.putLocked(p[n:n+room], now)
			n += room
			if n == len(p) {
				return n, nil
			}
		}
		s.cond.Wait()
	}
}

// putLocked appends p to the data in flight.
func (s *stream) putLocked(p []byte, now time.Time) {
	at := now.Add(s.latency)
	s.size += len(p)
	defer s.cond.Broadcast()
	if last := len(s.chunks) - 1; last >= 0 {
		if s.chunks[last].at.After(at) { // Keep the bytes in order, even if the latency was just lowered.
			at = s.chunks[last].at
		}
		if s.latency == 0 {
			s.chunks[last].bytes = append(s.chunks[last].bytes, p...)
			return
		}
	}
	s.chunks = append(s.chunks, chunk{append([]byte(nil), p...), at})
}

// finish half-closes the stream. The reader gets EOF after it has read the remaining data.
func (s *stream) finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finishLocked()
}

func (s *stream) finishLocked() {
	if !s.finished {
		s.finished, s.finAt = true, time.Now().Add(s.latency)
	}
	s.cond.Broadcast()
}

// closeWriter closes the writing end of the stream.
func (s *stream) closeWriter() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writerGone = true
	s.write.stop()
	s.finishLocked()
}

// closeReader closes the reading end of the stream, and reports whether it discarded unread bytes.
func (s *stream) closeReader() (unread bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readerGone = true
	s.read.stop()
	if s.arrival != nil {
		s.arrival.Stop()
	}
	unread = s.size > 0
	s.chunks, s.size = nil, 0
	s.cond.Broadcast()
	return unread
}

// abort resets the stream, so that the reader loses any unread data.
func (s *stream) abort() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.reset {
		s.reset, s.resetAt = true, time.Now().Add(s.latency)
	}
	s.cond.Broadcast()
}

func (s *stream) setReadDeadline(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.readerGone {
		s.read.set(at, s.wake)
	}
	s.cond.Broadcast()
}

func (s *stream) setWriteDeadline(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.writerGone {
		s.write.set(at, s.wake)
	}
	s.cond.Broadcast()
}

// deadline is the time at which a blocked read or write fails. The zero value never expires.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) hasPassed(now time.Time) bool { return !d.at.IsZero() && !d.at.After(now) }

func (d *deadline) set(at time.Time, wake func()) {
	d.at = at
	if at.IsZero() {
		d.stop()
		return
	}
	wait := max(0, time.Until(at))
	if d.timer == nil {
		d.timer = time.AfterFunc(wait, wake)
		return
	}
	d.timer.Reset(wait)
}

func (d *deadline) stop() {
	if d.timer != nil {
		d.timer.Stop()
	}
}
