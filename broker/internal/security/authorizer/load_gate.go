package authorizer

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/network"
)

// GateUntilLoaded returns a handler that, until the ACLs are loaded, closes the connections of clients that it cannot
// authorize yet. Those clients reconnect, whereas they would treat a denial as final. Super users are served on the
// earlyListeners (early.start.listeners). The receiver may be nil, in which case the result is next.
//
// Differs from Kafka: until a controller has loaded the ACLs, it closes the connections of all clients except super
// users, so that they reconnect. Kafka responds with UNKNOWN_SERVER_ERROR.
func (a *Authorizer) GateUntilLoaded(earlyListeners []string, next network.Handler) network.Handler {
	if a == nil || a.IsLoaded() {
		return next
	}
	return loadGate{authorizer: a, earlyListeners: earlyListeners, next: next}
}

type loadGate struct {
	authorizer     *Authorizer
	earlyListeners []string
	next           network.Handler
}

// Handle implements network.Handler.
func (g loadGate) Handle(ctx context.Context, r *network.Request) {
	switch key := kmsg.Key(r.Header.Key); {
	case g.authorizer.IsLoaded(), key == kmsg.ApiVersions, key == kmsg.SASLHandshake, key == kmsg.SASLAuthenticate:
		g.next.Handle(ctx, r)
	case !slices.ContainsFunc(g.earlyListeners, func(name string) bool {
		return strings.EqualFold(name, r.Conn.Listener)
	}):
		r.Close(fmt.Errorf("the ACLs are not loaded yet: if controllers connect to each other on the listener %s, "+
			"add it to early.start.listeners", r.Conn.Listener))
	case !g.authorizer.IsSuperUser(r.Conn.Principal()):
		r.Close(fmt.Errorf("the ACLs are not loaded yet, and only super users are served: "+
			"if this is a node of the cluster, add %s to super.users", r.Conn.Principal()))
	case key == kmsg.Envelope:
		// A request that a broker forwards in an Envelope belongs to another principal, which may not be a super user.
		r.Drop()
		r.RespondNothing()
	default:
		g.next.Handle(ctx, r)
	}
}
