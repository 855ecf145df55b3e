package process

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/client/access"
)

func TestLoginsFromOneAddressDoNotDelayOtherCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer theirs.Close()
		c, calls := newChild(newChannel(ours)), make(chan *call, 4*maxCalls)
		go func() {
			parent := newChannel(theirs)
			for m, err := parent.receive(); err == nil; m, err = parent.receive() {
				calls <- m.Call
			}
		}()
		// sent returns the new calls that have reached the parent.
		sent := func() (list []*call) {
			for synctest.Wait(); len(calls) > 0; {
				list = append(list, <-calls)
			}
			return list
		}
		var flood []*call
		for i := range 2 * maxCalls {
			ctx, disconnect := context.WithCancel(t.Context())
			t.Cleanup(disconnect)
			go func() { _, _ = c.Login(ctx, "guess", "", netip.MustParseAddr("10.0.0.1")) }()
			flood = append(flood, sent()...)
			if i < maxCalls {
				disconnect() // The parent continues to check this password.
			}
		}
		go func() { _ = c.Authorize(t.Context(), access.Subject{}, connect.Permission{}) }()
		authorizations := sent()
		if len(authorizations) != 1 {
			t.Error("an authorization waits for the logins")
		}
		go func() { _, _ = c.Login(t.Context(), "device", "", netip.MustParseAddr("10.0.0.2")) }()
		synctest.Wait()
		c.deliver(&reply{ID: flood[0].ID})
		next := sent()
		if len(next) != 1 || string(next[0].User) != "device" {
			t.Error("a login from another address is not the next call")
		}
		for open := append(flood[1:], next...); len(open) > 0; open = append(open[1:], sent()...) {
			c.deliver(&reply{ID: open[0].ID})
		}
	})
}
