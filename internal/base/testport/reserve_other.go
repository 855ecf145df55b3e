//go:build !unix

package testport

import (
	"context"
	"net"
)

// Reserve returns a free loopback address. On this platform the port is not held, so another process can take it.
func Reserve() (address string, release func(), err error) {
	l, err := Listen(context.Background(), "tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	return l.Addr().String(), func() {}, l.Close()
}

// Listen listens on an address that [Reserve] has returned.
func Listen(ctx context.Context, network, address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, network, address)
}
