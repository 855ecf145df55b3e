package listeners

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"testing"
)

// For a host name, listenAll listens on all of the name's local addresses, with the same port.
func TestListenAllBindsEveryLocalAddressOfAName(t *testing.T) {
	lookup := func(context.Context, string) ([]netip.Addr, error) {
		return []netip.Addr{
			netip.MustParseAddr("127.0.0.1"), netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("::ffff:127.0.0.2"),
			netip.MustParseAddr("192.0.2.1"),
		}, nil
	}
	listen := func(ctx context.Context, _, address string) (net.Listener, error) {
		if host, _, _ := net.SplitHostPort(address); host == "192.0.2.1" {
			return nil, syscall.EADDRNOTAVAIL
		}
		return (&net.ListenConfig{}).Listen(ctx, "tcp", address)
	}
	all, err := listenAll(t.Context(), "somewhere:0", lookup, listen)
	if err != nil || len(all) != 2 {
		t.Fatalf("%v, %v: want two listeners", all, err)
	}
	ports := map[int]bool{}
	for _, l := range all {
		defer l.Close()
		ports[l.Addr().(*net.TCPAddr).Port] = true
	}
	if len(ports) != 1 {
		t.Errorf("ports %v, want one", ports)
	}
	// Listening must fail if the port is in use on one of the host name's addresses, even if it is free on the others.
	if more, err := listenAll(t.Context(), all[1].Addr().String(), lookup, listen); err == nil {
		t.Errorf("listens again on %v", more[0].Addr())
	}
}
