package broker

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
)

// listenAll listens on every address of this machine that a name has: localhost is 127.0.0.1
// and ::1 on many, and clients try either. Port 0 is the same port for all of them. lookup is
// net.Resolver.LookupNetIP of both families.
func listenAll(ctx context.Context, address string, lookup func(ctx context.Context, host string) ([]netip.Addr, error),
	listen func(ctx context.Context, address string) (net.Listener, error),
) ([]net.Listener, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	// Without addresses, listen tells what is wrong.
	hosts := []string{host}
	if _, err := netip.ParseAddr(host); err != nil && host != "" {
		if found, err := lookup(ctx, host); err == nil && len(found) > 0 {
			hosts = nil
			for _, addr := range found {
				if name := addr.Unmap().String(); !slices.Contains(hosts, name) {
					hosts = append(hosts, name)
				}
			}
		}
	}
	var all []net.Listener
	var missing error
	for _, host := range hosts {
		l, err := listen(ctx, net.JoinHostPort(host, port))
		switch {
		case err == nil:
			all = append(all, l)
			_, port, _ = net.SplitHostPort(l.Addr().String()) // It is a TCP address.
		case errors.Is(err, syscall.EADDRNOTAVAIL) || errors.Is(err, syscall.EAFNOSUPPORT):
			missing = err // An address of another machine, or there is no IPv6.
		default:
			for _, l := range all {
				_ = l.Close() // Nobody has used it.
			}
			return nil, err
		}
	}
	if len(all) == 0 {
		return nil, missing
	}
	return all, nil
}

// lookupAddresses returns the addresses of a name.
func lookupAddresses(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}
