package membership

import (
	"context"
	"net"
	"slices"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// FailureDetector notices immediately when the process of a broker or of another controller ends, so that a failover
// need not wait for a session timeout. Every controller runs one, because the next active controller may not have been
// active when a broker died. A broker uses its detector only to make clients wait for the new partition leaders.
type FailureDetector struct {
	// Watcher keeps an idle connection open to each monitored node, to detect when its process exits.
	Watcher *peer.Watcher
	// Inbound tracks the connections that other nodes have opened to this controller.
	Inbound *channel.Inbound

	config *config.Broker
	quorum *quorum.Quorum
	local  *channel.Local
}

// NewFailureDetector returns a FailureDetector. It monitors no nodes until Follow is called. q is nil on a node without
// the controller role. If dial is nil, the detector uses plain TCP. The caller must close the detector's Watcher.
func NewFailureDetector(
	b *config.Broker, q *quorum.Quorum, dial func(ctx context.Context, network, address string) (net.Conn, error),
) *FailureDetector {
	d := &FailureDetector{
		Inbound: channel.NewInbound(b.BrokerSessionTimeout), config: b, quorum: q, local: channel.NewLocal(q),
	}
	d.Watcher = peer.NewWatcher(dial, d.listenerDown)
	return d
}

// Follow updates the set of nodes that the failure detector monitors. These are the unfenced brokers in image and, if
// this node is a controller, the other voters.
func (d *FailureDetector) Follow(image *metadata.Image) {
	addresses := map[peer.Process]string{}
	if d.quorum != nil {
		for _, v := range d.quorum.Voters() {
			if address, ok := ControllerAddress(d.quorum, d.config, v.ID); ok && v.ID != d.config.NodeID {
				addresses[peer.Process{Node: v.ID, BrokerEpoch: peer.NoBrokerEpoch}] = address
			}
		}
	}
	for b := range image.Brokers() {
		if b.Fenced || b.ID == d.config.NodeID || len(b.Endpoints) == 0 {
			continue
		}
		address, ok := BrokerAddress(image, d.config, b.ID)
		if !ok {
			// Fall back to the broker's first listener, because a controller-only node may not know the name of the
			// inter-broker listener.
			address = kafka.HostPort(b.Endpoints[0].Host, b.Endpoints[0].Port)
		}
		addresses[peer.Process{Node: b.ID, BrokerEpoch: b.Epoch}] = address
	}
	d.Watcher.SetProcesses(addresses)
}

// FencesFrozenLeader reports whether a metadata change fences another broker that led partitions and has not closed its
// connections. The clients of such a broker receive no error. It must be called before Follow sees the change.
//
// An in-sync replica of a diskless partition counts as a leader, because the clients in its rack use it as one.
func (d *FailureDetector) FencesFrozenLeader(
	delta *metadata.Delta, image *metadata.Image, isDiskless func(topic string) bool,
) bool {
	for _, id := range delta.Brokers() {
		before, after := delta.Base().Broker(id), image.Broker(id)
		if id == d.config.NodeID || before == nil || after == nil || !before.IsActive() || !after.Fenced ||
			after.InControlledShutdown {
			continue
		}
		process := peer.Process{Node: id, BrokerEpoch: before.Epoch}
		if d.Watcher.RecentlyDisconnected(process) || d.Watcher.IsSuspect(process) {
			continue
		}
		for topic := range delta.Base().Topics() {
			for _, p := range topic.Partitions() {
				switch {
				case p.Leader == id, before.Rack != nil && slices.Contains(p.ISR, id) && isDiskless(topic.Name):
					return true
				}
			}
		}
	}
	return false
}

// BrokerDisconnected reports whether a broker has recently closed two connections: the one on which it sends
// heartbeats, and the one that this node keeps open to the broker to detect its exit.
func (d *FailureDetector) BrokerDisconnected(p peer.Process) bool {
	return d.Watcher.RecentlyDisconnected(p) && !d.Inbound.SendsHeartbeats(p)
}

// listenerDown starts a failover if the process behind an unreachable listener has ended. The listener alone does not
// prove that, because a proxy or a firewall in front of it may have failed. The node must also have closed all of its
// own connections to this controller.
func (d *FailureDetector) listenerDown(ctx context.Context, p peer.Process) {
	switch {
	case d.quorum == nil, d.Inbound.IsConnected(p.Node):
	case p.BrokerEpoch == peer.NoBrokerEpoch:
		d.quorum.ReportVoterDown(ctx, p.Node)
	default:
		// Ignore the error. Fencing the dead broker fails if another controller is active. In that case, the active
		// controller detects the broker's failure itself.
		_ = d.local.FenceIfDisconnected(ctx, p, d.Inbound)
	}
}
