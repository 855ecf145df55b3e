package membership

import (
	"context"
	"math/rand/v2"
	"net"
)

// DialAnyAddress is like net.Dialer.DialContext, but tries the IP addresses of the host in random order. A controller
// needs this if its only bootstrap server is a DNS name for all controllers. It could otherwise reach only itself.
func DialAnyAddress(ctx context.Context, network, address string) (conn net.Conn, err error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	ips, err := net.DefaultResolver.LookupHost(ctx, host)
	for _, i := range rand.Perm(len(ips)) {
		if conn, err = new(net.Dialer).DialContext(ctx, network, net.JoinHostPort(ips[i], port)); err == nil {
			break
		}
	}
	return conn, err
}
