package broker

import (
	"context"
	"net"
	"strconv"

	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/peer"
)

// watchOthers has this node notice at once when the process of a broker or of another controller
// ends. The controllers act on it, each of them: the next active one need not have been active
// when a broker died. Brokers have clients wait for the new leaders.
func (n *Node) watchOthers() {
	n.inbound = channel.NewInbound(n.settings.static.Broker.BrokerSessionTimeout)
	n.watcher = peer.NewWatcher(n.cfg.Dial, n.listenerDown)
	n.onStop("watch of the other nodes", func(context.Context) error {
		n.watcher.Close()
		return nil
	})
	follow := func(_ *metadata.Delta, image *metadata.Image) { n.watcher.Follow(n.others(image)) }
	follow(nil, n.metadata.Image())
	n.metadata.Subscribe(follow)
}

// listenerDown starts a failover if the process behind a listener that is down has ended. The listener alone does
// not prove that, because the failure may be that of a proxy or a firewall in front of it. The node must also have
// closed all of its own connections to this controller.
func (n *Node) listenerDown(ctx context.Context, p peer.Process) {
	switch {
	case n.quorum == nil, n.inbound.Connected(p.Node):
	case p.BrokerEpoch == peer.NoBrokerEpoch:
		n.quorum.NoteGone(ctx, p.Node)
	default:
		// This fails if another controller is active. That controller detects the failure itself.
		_ = channel.NewLocal(n.quorum).FenceIfDisconnected(ctx, p, n.inbound)
	}
}

// brokerHungUp reports whether a broker has just closed both the watcher's connection and its heartbeat connection.
func (n *Node) brokerHungUp(p peer.Process) bool {
	return n.watcher.HungUp(p) && !n.inbound.SendsHeartbeats(p)
}

// others returns the processes that this node watches, and where they listen.
func (n *Node) others(image *metadata.Image) map[peer.Process]string {
	others := map[peer.Process]string{}
	if n.quorum != nil {
		for _, v := range n.quorum.Voters() {
			if at, ok := n.controllerAddress(v.ID); ok && v.ID != n.nodeID() {
				others[peer.Process{Node: v.ID, BrokerEpoch: peer.NoBrokerEpoch}] = at
			}
		}
	}
	for b := range image.Brokers() {
		if b.Fenced || b.ID == n.nodeID() || len(b.Endpoints) == 0 {
			continue
		}
		at, ok := n.brokerAddress(b.ID)
		if !ok { // A node that is only a controller need not know the name of the listener.
			at = net.JoinHostPort(b.Endpoints[0].Host, strconv.Itoa(int(b.Endpoints[0].Port)))
		}
		others[peer.Process{Node: b.ID, BrokerEpoch: b.Epoch}] = at
	}
	return others
}
