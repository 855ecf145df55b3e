package broker

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/broker/internal/network"
	"moldau.dev/moldau/broker/internal/security/authorizer"
	"moldau.dev/moldau/internal/kafka/config"
)

// startAuthorizer returns the node an authorizer if it is to enforce ACLs, or to record what is done.
func (n *Node) startAuthorizer(_ context.Context, static *config.Static) error {
	b := static.Broker
	if !b.HasAuthorizer && n.audit == nil {
		return nil
	}
	n.authorizer = authorizer.New(config.Policy(b.Raw()), n.audit, n.logger)
	n.metrics.Attach(func(s *metrics.Sources) { s.Authorizer, s.Audit = n.authorizer, n.audit })
	return nil
}

// rights is request.Node.Authorizer.
func (n *Node) rights() request.Authorizer {
	if n.authorizer == nil {
		return nil
	}
	return n.authorizer
}

// enforced is cluster.Handlers.Enforced.
func (n *Node) enforced() func() *metadata.Image {
	if !n.settings.static.Broker.HasAuthorizer {
		return nil
	}
	return n.authorizer.Image
}

// followACLs is a subscriber of the metadata. A controller that finds its own registration has
// all that was committed before it started. Before metadata.version 3.7 there is none to find:
// the beginning of the leader's epoch has to do.
func (n *Node) followACLs(delta *metadata.Delta, image *metadata.Image) {
	if n.authorizer == nil {
		return
	}
	n.authorizer.Follow(delta, image)
	_, epoch := n.raft.Leader()
	self, version := image.Controller(n.nodeID()), image.MetadataVersion()
	if self != nil && self.IncarnationID == n.incarnation ||
		n.quorum != nil && version.Known() && !version.ControllerRegistrationSupported() && n.raft.Trouble() == nil && image.Epoch() == epoch {
		n.authorizer.CompleteLoad()
	}
}

// loadACLs is for a broker that has caught up with the metadata. It refuses to be the one at which
// a cluster's ACLs do not hold, unless that is asked for.
//
// Differs from Kafka: there a broker without authorizer.class.name starts in a cluster that has
// ACLs, and allows everything.
func (n *Node) loadACLs(ctx context.Context, static *config.Static) error {
	if !static.Broker.HasAuthorizer {
		if some(n.metadata.Image().ACLs()) && static.Origin("authorizer.class.name") == "" {
			return errors.New("the cluster has ACLs, and this broker no authorizer: set authorizer.class.name=" + config.StandardAuthorizer +
				" and super.users as on the other nodes; or, only if everybody who reaches the listeners may do everything, authorizer.class.name= without a value")
		}
		return nil
	}
	if err := n.metadata.WaitPublished(ctx); err != nil {
		return err
	}
	n.authorizer.CompleteLoad()
	return nil
}

// onceLoaded has a controller that does not have the ACLs yet hang up on those about whom it
// cannot decide. They come again; a denial they would take for final.
//
// Differs from Kafka: until it has loaded the ACLs, a controller there answers all but super users
// with UNKNOWN_SERVER_ERROR; here it closes their connections.
func (n *Node) onceLoaded(next network.Handler) network.Handler {
	if n.authorizer == nil || n.authorizer.Loaded() {
		return next
	}
	return loadGate{n.authorizer, n.settings.static.Broker.EarlyStartListeners, next}
}

type loadGate struct {
	authorizer *authorizer.Authorizer
	early      []string
	next       network.Handler
}

// Handle implements network.Handler.
func (g loadGate) Handle(ctx context.Context, r *network.Request) {
	switch key := kmsg.Key(r.Header.Key); {
	case g.authorizer.Loaded(), key == kmsg.ApiVersions, key == kmsg.SASLHandshake, key == kmsg.SASLAuthenticate:
		g.next.Handle(ctx, r)
	case !slices.ContainsFunc(g.early, func(name string) bool { return strings.EqualFold(name, r.Conn.Listener) }):
		r.Close(fmt.Errorf("the ACLs are not loaded yet: if controllers reach each other by the listener %s, add it to early.start.listeners", r.Conn.Listener))
	case !g.authorizer.IsSuperUser(r.Conn.Principal()):
		r.Close(fmt.Errorf("the ACLs are not loaded yet, and only super users are served: if this is a node of the cluster, add %s to super.users", r.Conn.Principal()))
	case key == kmsg.Envelope: // It is somebody else's request.
		r.Drop()
		r.RespondNothing()
	default:
		g.next.Handle(ctx, r)
	}
}

func some[T any](all iter.Seq[T]) bool {
	for range all {
		return true
	}
	return false
}
