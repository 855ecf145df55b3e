package listeners

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/kafka/config"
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

func TestCloseDuringRefusesClientsAndReopensTheSamePort(t *testing.T) {
	set, err := Open(t.Context(), []config.Listener{{Name: "PLAINTEXT", Host: "127.0.0.1"}}, 10, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	dial := func() error {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", set.Addr("PLAINTEXT").String())
		if err != nil {
			return err
		}
		return conn.Close()
	}
	err = set.CloseDuring(t.Context(), func(context.Context) error {
		if dial() == nil {
			t.Error("a client has connected to a closed socket")
		}
		return nil
	})
	if err := errors.Join(err, dial()); err != nil {
		t.Error(err)
	}
}
