package loadgen

import (
	"io"
	"net"

	"golang.org/x/sys/unix"
)

// fetchBuffer is the read buffer size of a consumer. It is small because a consumer reads only batch headers, and the
// kernel discards the remaining bytes.
const fetchBuffer = 4 << 10

// discardBuffer is a dummy buffer for recvfrom with MSG_TRUNC. The kernel uses only its length, to decide how many
// bytes to discard.
var discardBuffer [1 << 20]byte

// discard skips n bytes of a response. It uses MSG_TRUNC to drop unread bytes in the kernel without copying them, so
// the load generator receives records faster than a real client and does not slow down the broker.
func (c *Conn) discard(n int) error {
	buffered := min(n, c.r.Buffered())
	if _, err := c.r.Discard(buffered); err != nil {
		return err
	}
	n -= buffered
	tcp, ok := c.Conn.(*net.TCPConn)
	if !ok || n == 0 {
		_, err := c.r.Discard(n)
		return err
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var recvErr error
	err = raw.Read(func(fd uintptr) bool {
		for n > 0 {
			got, _, err := unix.Recvfrom(int(fd), discardBuffer[:min(n, len(discardBuffer))], unix.MSG_TRUNC)
			switch {
			case err == unix.EAGAIN:
				return false
			case err == unix.EINTR:
				continue
			case err != nil:
				recvErr = err
				return true
			case got == 0:
				recvErr = io.ErrUnexpectedEOF
				return true
			}
			n -= got
		}
		return true
	})
	if err != nil {
		return err
	}
	return recvErr
}
