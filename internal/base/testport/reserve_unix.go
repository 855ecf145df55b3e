//go:build unix

package testport

import (
	"math/rand/v2"
	"runtime"
	"syscall"
)

// lockPort uses the TCP ports from firstPort and the next portCount UDP ports. All are below macOS's ephemeral range.
const firstPort, portCount = 20_000, 10_000

func reservePort() (port int, release func(), err error) {
	// Prevent a fork, because the child process would inherit a socket that is not yet marked close-on-exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if runtime.GOOS == "linux" {
		return holdPort()
	}
	return lockPort()
}

// holdPort binds an ephemeral port without listening on it. Linux never assigns a bound port by itself. It lets a
// server bind that port explicitly if both sockets have SO_REUSEADDR.
func holdPort() (port int, release func(), err error) {
	fd, release, err := bind(syscall.SOCK_STREAM, 0)
	if err != nil {
		return 0, nil, err
	}
	address, err := syscall.Getsockname(fd)
	if err == nil {
		err = syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
	}
	if err != nil {
		release()
		return 0, nil, err
	}
	return address.(*syscall.SockaddrInet4).Port, release, nil
}

// lockPort is for systems on which a server cannot share a bound port. It picks an unused port that the kernel never
// assigns by itself. A UDP socket on a corresponding port is the lock that excludes other reservations.
func lockPort() (port int, release func(), err error) {
	for range 1000 {
		port = firstPort + rand.IntN(portCount)
		_, release, err = bind(syscall.SOCK_DGRAM, port+portCount)
		if err != nil {
			continue
		}
		var closeProbe func()
		_, closeProbe, err = bind(syscall.SOCK_STREAM, port)
		if err == nil {
			closeProbe()
			return port, release, nil
		}
		release()
	}
	return 0, nil, err
}

// bind returns a socket of the given type that is bound to a loopback port, and a function that closes it.
func bind(socketType, port int) (fd int, closeSocket func(), err error) {
	fd, err = syscall.Socket(syscall.AF_INET, socketType, 0)
	if err != nil {
		return 0, nil, err
	}
	syscall.CloseOnExec(fd)
	closeSocket = func() { _ = syscall.Close(fd) }
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port}); err != nil {
		closeSocket()
		return 0, nil, err
	}
	return fd, closeSocket, nil
}
