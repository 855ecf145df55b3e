package process

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/client/access"
)

func TestLoginsFromOneAddressDoNotDelayOtherCalls(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		defer theirs.Close()
		// The parent responds to a call when the test closes its channel reply.
		type call struct {
			loginArgs
			reply chan struct{}
		}
		c, calls := newChild(nil), make(chan *call, 4*maxCalls)
		c.parent = &subprocess.Parent{Link: subprocess.NewLink(ours, kind().Errors, nil)}
		go c.parent.Link.Run()
		go subprocess.NewLink(theirs, kind().Errors, func(ctx context.Context, r *subprocess.Request) ([]byte, error) {
			return subprocess.Apply(r, func(a loginArgs) (none, error) {
				received := &call{a, make(chan struct{})}
				calls <- received
				select {
				case <-received.reply:
				case <-ctx.Done():
				}
				return none{}, nil
			})
		}).Run()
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
		close(flood[0].reply)
		next := sent()
		if len(next) != 1 || string(next[0].User) != "device" {
			t.Error("a login from another address is not the next call")
		}
		for open := append(flood[1:], next...); len(open) > 0; open = append(open[1:], sent()...) {
			close(open[0].reply)
		}
	})
}
