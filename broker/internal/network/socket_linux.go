package network

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"
)

// sendfileChunk limits the bytes per sendfile call. The connection's last-activity time is updated between calls, so
// that a long transfer does not trigger the idle timeout.
const sendfileChunk = 4 << 20

// socket performs non-blocking I/O on a TCP connection that is registered with epoll. It implements link.
type socket struct {
	conn   *Conn
	poller *poller
	id     int64 // id is the key in poller.sockets.
	fd     int
	// readable is set when epoll reports data or the end of the stream.
	readable atomic.Bool
	// timeSlice is the sequence number of the latest time slice in which the epoll loop served this connection. Before
	// a blocking call, it is passed to poller.handOff. If that time slice is still running, handOff moves the loop to
	// another goroutine.
	timeSlice uint64
	// hasNewData is true from the event that brings data to an idle, empty socket until the socket is served. Any other
	// data may have waited for another reason than the CPU, such as a quota. Only the epoll loop accesses the field.
	hasNewData bool
}

// duplicateFD returns a duplicate of the connection's descriptor. The duplicate stays open after conn is closed, and is
// not registered with Go's network poller.
func duplicateFD(conn *net.TCPConn) (fd int, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return -1, err
	}
	controlErr := raw.Control(func(original uintptr) { fd, err = unix.FcntlInt(original, unix.F_DUPFD_CLOEXEC, 0) })
	if controlErr != nil {
		return -1, controlErr
	}
	return fd, os.NewSyscallError("fcntl", err)
}

// recordEvents records epoll events in the socket's flags. A stale event is harmless, because the next read finds the
// actual state of the socket.
func (s *socket) recordEvents(events uint32) {
	const end = unix.EPOLLRDHUP | unix.EPOLLHUP | unix.EPOLLERR
	if events&end != 0 {
		s.conn.peerClosed.Store(true)
	}
	if events&(unix.EPOLLIN|end) != 0 {
		s.readable.Store(true)
	}
}

func (s *socket) read(b []byte) (int, error) {
	if !s.readable.Load() {
		// Skip the read system call, which would return EAGAIN, because epoll has reported no new data.
		return 0, errWouldBlock
	}
	// Clear the flag before reading, so that an epoll event for data that arrives during the read is not lost.
	s.readable.Store(false)
	for {
		n, err := syscall.Read(s.fd, b) // Unlike unix.Read, syscall.Read is annotated for the race detector.
		switch {
		case n > 0:
			// Keep the socket marked as readable if the read filled the buffer, because more data may remain. Do the
			// same if the client has closed its side, because epoll does not report the end of the stream twice.
			if n == len(b) || s.conn.peerClosed.Load() {
				s.readable.Store(true)
			}
			return n, nil
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EAGAIN):
			return 0, errWouldBlock
		default:
			// Keep the socket marked as readable, so that the next read also returns the error or EOF.
			s.readable.Store(true)
			if err == nil {
				return 0, io.EOF
			}
			return 0, os.NewSyscallError("read", err)
		}
	}
}

func (s *socket) send(p *Part, more bool) error {
	if p.File != nil {
		s.handOffIfUncached(p)
	}
	chunk := int64(sendfileChunk)
	if p.File != nil && s.conn.sendsInChunks() {
		chunk = backgroundChunk
	}
	for p.size() > 0 {
		n, err := s.sendSome(p, chunk, more)
		switch {
		case n > 0:
			s.conn.markActive(s.conn.server.now())
			if chunk == backgroundChunk && p.size() > 0 {
				s.conn.wake() // The connection continues in a later time slice.
				return errWouldBlock
			}
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EAGAIN):
			return errWouldBlock
		case p.File != nil:
			return classifySendfileError(p, err)
		default:
			return os.NewSyscallError("write", err)
		}
	}
	return nil
}

// classifySendfileError classifies a sendfile error. It returns errCopyRequired if sendfile is unsupported, a system
// call error if the socket failed, and a rangeError if the file could not be read.
func classifySendfileError(p *Part, err error) error {
	switch err {
	case unix.EINVAL, unix.ENOSYS, unix.EOPNOTSUPP: //nolint:errorlint // System calls return an unwrapped errno.
		return errCopyRequired
	case unix.EPIPE, unix.ECONNRESET, unix.ETIMEDOUT:
		return os.NewSyscallError("sendfile", err)
	case nil:
		err = io.EOF
	}
	return newRangeError(p.File, p.Position, p.Size, err)
}

func (s *socket) sendSome(p *Part, chunk int64, more bool) (n int, err error) {
	switch {
	case p.File != nil:
		// net.TCPConn.ReadFrom also uses sendfile, but it uses the file's shared position, on which concurrent fetches
		// of one segment would race.
		n, err = unix.Sendfile(s.fd, int(p.File.Fd()), &p.Position, int(min(p.Size, chunk)))
		p.Size -= int64(max(n, 0))
		return n, err
	case more: // MSG_MORE delays the last partial packet until more data follows.
		n, err = unix.SendmsgN(s.fd, p.Bytes, nil, nil, unix.MSG_MORE|unix.MSG_NOSIGNAL)
	default:
		// Use package syscall instead of unix, because its I/O functions are annotated for the race detector.
		n, err = syscall.Write(s.fd, p.Bytes)
	}
	p.Bytes = p.Bytes[max(n, 0):]
	return n, err
}

// handOffIfUncached lets another goroutine serve the other connections if sending the file range would wait for the
// disk. It checks only whether the last byte is in the page cache, because consumers read sequentially and the kernel
// reads ahead.
//
// A range that was found in the cache is not checked again. Sending 1 MiB blocks on a full socket buffer several times,
// and checking before every attempt took 5% of the CPU time. The watchdog covers a range that is evicted in between.
func (s *socket) handOffIfUncached(p *Part) {
	if p.cached {
		return
	}
	var end [1]byte
	p.cached = readCached(p.File, end[:], p.Position+p.Size-1) > 0
	if !p.cached {
		s.prepareToBlock()
	}
}

func (s *socket) closeWrite() error {
	return os.NewSyscallError("shutdown", unix.Shutdown(s.fd, unix.SHUT_WR))
}

func (s *socket) isDelivering() bool { return hasUnacknowledgedData(s.fd) }

func (s *socket) close() {
	s.poller.unregister(s)
	_ = unix.Close(s.fd) // There is no way to handle a close error.
}

func (s *socket) interrupt() {} // The socket is non-blocking, so there is no read or write to interrupt.

func (s *socket) abort() {
	s.poller.mu.Lock()
	defer s.poller.mu.Unlock()
	if s.poller.sockets[s.id] == s { // Otherwise the descriptor may already belong to another file.
		_ = unix.SetsockoptLinger(s.fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
		_ = unix.Shutdown(s.fd, unix.SHUT_RDWR)
	}
}

func (s *socket) schedule() {
	if !s.poller.schedule(s) {
		go s.conn.runUntilIdle() // The poller has stopped, so serve the connection on its own goroutine.
	}
}

func (s *socket) prepareToBlock() { s.poller.handOff(s.timeSlice) }

// readCached reads from the page cache without waiting for the disk, and returns the number of bytes read. It returns 0
// if the file system does not support RWF_NOWAIT.
func readCached(f *os.File, b []byte, position int64) int {
	n, _ := unix.Preadv2(int(f.Fd()), [][]byte{b}, position, unix.RWF_NOWAIT)
	return max(n, 0)
}
