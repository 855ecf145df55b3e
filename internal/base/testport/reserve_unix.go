//go:build unix

package testport

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Reserve binds a free loopback port without listening on it. Until release is called, the kernel does not assign the
// port to another socket. Connections to it fail with ECONNREFUSED except while a listener from [Listen] is open.
func Reserve() (address string, release func(), err error) {
	syscall.ForkLock.RLock() // macOS has no SOCK_CLOEXEC, so prevent fork until close-on-exec is set.
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0)
	if err == nil {
		unix.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return "", nil, os.NewSyscallError("socket", err)
	}
	release = func() { _ = unix.Close(fd) }
	if err := sharePort(fd); err != nil {
		release()
		return "", nil, err
	}
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		release()
		return "", nil, os.NewSyscallError("bind", err)
	}
	bound, err := unix.Getsockname(fd)
	if err != nil {
		release()
		return "", nil, os.NewSyscallError("getsockname", err)
	}
	inet, ok := bound.(*unix.SockaddrInet4)
	if !ok {
		release()
		return "", nil, fmt.Errorf("unexpected socket address type %T", bound)
	}
	return netip.AddrPortFrom(netip.AddrFrom4(inet.Addr), uint16(inet.Port)).String(), release, nil
}

// Listen listens on an address that [Reserve] has returned. It has the signature of [net.ListenConfig.Listen].
func Listen(ctx context.Context, network, address string) (net.Listener, error) {
	lc := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var failed error
		if err := c.Control(func(fd uintptr) { failed = sharePort(int(fd)) }); err != nil {
			return err
		}
		return failed
	}}
	return lc.Listen(ctx, network, address)
}

// sharePort sets SO_REUSEPORT, which lets sockets of the same user bind the same port.
func sharePort(fd int) error {
	return os.NewSyscallError("setsockopt", unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1))
}
