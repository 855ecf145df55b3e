//go:build !unix

package testport

import "net"

// reservePort returns a free port. On this platform the port is not held, so another process can take it.
func reservePort() (port int, release func(), err error) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return 0, nil, err
	}
	return l.Addr().(*net.TCPAddr).Port, func() {}, l.Close()
}
