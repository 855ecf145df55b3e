package network

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sendfileChunk bounds one system call, so that progress shows in lastMoved.
const sendfileChunk = 4 << 20

// socket is the link of a TCP connection that a poller watches.
type socket struct {
	conn   *Conn
	poller *poller
	id     int64 // See poller.sockets.
	fd     int
	// readable is set when the kernel tells of something to read.
	readable atomic.Bool
	// turn is the poller's turn in which the connection is served, see poller.turn.
	turn uint64
}

// duplicate returns a descriptor of the connection that outlives it, and that Go does not watch.
func duplicate(conn *net.TCPConn) (fd int, err error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return -1, err
	}
	controlErr := raw.Control(func(theirs uintptr) { fd, err = unix.FcntlInt(theirs, unix.F_DUPFD_CLOEXEC, 0) })
	if controlErr != nil {
		return -1, controlErr
	}
	return fd, os.NewSyscallError("fcntl", err)
}

// happened takes note of an event. It does not matter when: the next look at the socket finds
// out what there is.
func (s *socket) happened(events uint32) {
	const end = unix.EPOLLRDHUP | unix.EPOLLHUP | unix.EPOLLERR
	if events&end != 0 {
		s.conn.gone.Store(true)
	}
	if events&(unix.EPOLLIN|end) != 0 {
		s.readable.Store(true)
	}
}

func (s *socket) read(b []byte) (int, error) {
	if !s.readable.Load() {
		return 0, errWait // Without a system call.
	}
	s.readable.Store(false) // What comes from now on is told of again.
	for {
		n, err := syscall.Read(s.fd, b) // As net does, for the race detector's sake.
		switch {
		case n > 0:
			// Less than there was room for is all there was, but for the end of the stream,
			// which may have been told of already.
			if n == len(b) || s.conn.gone.Load() {
				s.readable.Store(true)
			}
			return n, nil
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EAGAIN):
			return 0, errWait
		default:
			s.readable.Store(true) // The end comes again.
			if err == nil {
				return 0, io.EOF
			}
			return 0, os.NewSyscallError("read", err)
		}
	}
}

func (s *socket) send(p *Part, more bool) error {
	if p.File != nil {
		s.awaitFile(p)
	}
	for p.size() > 0 {
		n, err := s.sendSome(p, more)
		switch {
		case n > 0:
			s.conn.moved(time.Now())
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EAGAIN):
			return errWait
		case p.File != nil:
			return sendfileFailed(p, err)
		default:
			return os.NewSyscallError("write", err)
		}
	}
	return nil
}

// sendfileFailed reports whether the socket has failed, the file, or the way.
func sendfileFailed(p *Part, err error) error {
	switch err {
	case unix.EINVAL, unix.ENOSYS, unix.EOPNOTSUPP: //nolint:errorlint // A system call returns it bare.
		return errCopy
	case unix.EPIPE, unix.ECONNRESET, unix.ETIMEDOUT:
		return os.NewSyscallError("sendfile", err)
	case nil:
		err = io.EOF
	}
	return newRangeError(p.File, p.Position, p.Size, err)
}

func (s *socket) sendSome(p *Part, more bool) (n int, err error) {
	switch {
	case p.File != nil:
		// net.TCPConn.ReadFrom would use sendfile too, but from the file's shared position,
		// which concurrent fetches of one segment would fight for.
		n, err = unix.Sendfile(s.fd, int(p.File.Fd()), &p.Position, int(min(p.Size, sendfileChunk)))
		p.Size -= int64(max(n, 0))
		return n, err
	case more: // Without pushing out the last packet.
		n, err = unix.SendmsgN(s.fd, p.Bytes, nil, nil, unix.MSG_MORE|unix.MSG_NOSIGNAL)
	default:
		n, err = syscall.Write(s.fd, p.Bytes) // As net does, for the race detector's sake.
	}
	p.Bytes = p.Bytes[max(n, 0):]
	return n, err
}

// awaitFile lets others be served if the file range has to come from the disk. Reading goes
// forward, and the system reads ahead: the end tells of the whole.
func (s *socket) awaitFile(p *Part) {
	if end := [1]byte{}; readCached(p.File, end[:], p.Position+p.Size-1) == 0 {
		s.standAside()
	}
}

func (s *socket) closeWrite() error {
	return os.NewSyscallError("shutdown", unix.Shutdown(s.fd, unix.SHUT_WR))
}

func (s *socket) close() {
	s.poller.forget(s)
	_ = unix.Close(s.fd) // Nobody could do anything about it.
}

func (s *socket) interrupt() {} // It is never stuck.

func (s *socket) serve() {
	if !s.poller.add(s) {
		go s.conn.runAlone() // The poller has ended.
	}
}

func (s *socket) standAside() { s.poller.pass(s.turn) }

// readCached reads what the system has in memory, so that the disk is not waited for,
// and returns how much it is; 0 also where the file system cannot tell.
func readCached(f *os.File, b []byte, position int64) int {
	n, _ := unix.Preadv2(int(f.Fd()), [][]byte{b}, position, unix.RWF_NOWAIT)
	return max(n, 0)
}
