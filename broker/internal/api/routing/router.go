// Package routing directs the clients of diskless topics to the replica in their own rack (ADR 25).
//
// Metadata responses and leader hints name that replica as the leader, with the real leader epoch. The replica serves
// Fetch from its own log, and package diskless forwards its Produce requests. This package forwards the remaining
// requests that need the leader. Share consumers are exempt from routing, because only the leader can serve them.
//
// Invariants:
//
//   - Brokers with the same metadata choose the same replica, so they do not send a client back and forth.
//   - A request is authorized by the broker that receives it from the client, and is forwarded at most once.
//   - If the leader does not respond, the client gets NOT_LEADER_OR_FOLLOWER, and retries with new metadata.
//
// Apache Kafka has no counterpart.
package routing

import (
	"slices"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// Options holds the dependencies of a Router.
type Options struct {
	// Image returns the newest metadata.
	Image func() *metadata.Image
	// IsDiskless returns the effective value of diskless.enable for a topic.
	IsDiskless func(topic string) bool
	// Brokers configures the connections to other brokers.
	Brokers peer.Options
}

// Router holds a broker's state for routing. It is safe for concurrent use. A nil Router routes no client.
type Router struct {
	opts    Options
	leaders leaderPool
	exempt  exemptions
	budget  announcementBudget
	// announcer sends exemptions to the other brokers.
	announcer *peer.Client
}

// New returns a Router without connections.
func New(opts Options) *Router {
	return &Router{opts: opts, leaders: leaderPool{opts: opts.Brokers}, announcer: peer.New(opts.Brokers)}
}

// Follow must be called with every change of the cluster metadata. It fails the requests to fenced brokers.
func (r *Router) Follow(delta *metadata.Delta, image *metadata.Image) {
	if len(delta.Brokers()) == 0 {
		return
	}
	unfenced := map[kafka.NodeID]bool{}
	for b := range image.Brokers() {
		unfenced[b.ID] = !b.Fenced
	}
	gone := func(id kafka.NodeID) bool { return !unfenced[id] }
	r.leaders.disconnect(gone)
	r.announcer.Disconnect(gone)
}

// Close closes the connections to other brokers.
func (r *Router) Close() {
	r.leaders.close()
	r.announcer.Close()
}

// View chooses the leaders that one client sees in one metadata image. The zero value chooses the real leaders.
type View struct {
	rack, listener string
	image          *metadata.Image
	isDiskless     func(topic string) bool
}

// ViewOf returns the view of the client of a request.
//
// Differs from Kafka: if a client states its rack, Metadata names an in-sync replica in that rack as the leader of a
// diskless partition, so that no records cross zones.
func (r *Router) ViewOf(rc *request.Context, image *metadata.Image) View {
	rack := rc.Rack()
	if r == nil || rack == "" || image.BrokerWithout(extension.DisklessFeature) != nil || r.exempt.has(keyOf(rc)) {
		return View{}
	}
	return View{rack: rack, listener: rc.Listener, image: image, isDiskless: r.opts.IsDiskless}
}

// Leader returns the broker to which the client should send its requests for a partition of the topic.
func (v *View) Leader(topic string, p *metadata.Partition) kafka.NodeID {
	if v.rack == "" || p.Leader == kafka.NoNode || v.isNear(v.image.Broker(p.Leader)) || !v.isDiskless(topic) {
		return p.Leader
	}
	// The order of the replicas is stable and differs between partitions. The order of the ISR changes.
	for _, id := range p.Replicas {
		b := v.image.Broker(id)
		dir, _ := p.Directory(id)
		canServe := v.isNear(b) && b.IsActive() && b.HasOnlineDirectory(dir) && slices.Contains(p.ISR, id)
		if canServe && !v.image.IsDemoted(id) {
			return id
		}
	}
	return p.Leader
}

// isNear reports whether a broker is in the client's rack and has the client's listener. b may be nil.
func (v *View) isNear(b *metadata.Broker) bool {
	if b == nil || b.Rack == nil || *b.Rack != v.rack {
		return false
	}
	_, ok := b.Endpoint(v.listener)
	return ok
}
