package node

import (
	"time"

	"moldau.dev/moldau/broker/internal/kraft/liveness"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/network/peer"
)

// failureDetectionTimeout returns moldau.failure.detection.timeout.ms. It returns 0, which disables the detection of
// frozen brokers, if the operator has chosen only a session timeout. Brokers must then get that much time.
func (s *sharedServer) failureDetectionTimeout() time.Duration {
	static := s.static
	if static.Origin("broker.session.timeout.ms") != "" && static.Origin("moldau.failure.detection.timeout.ms") == "" {
		return 0
	}
	return static.Broker.FailureDetectionTimeout
}

// startPoller lets the controllers probe this node, so that they notice quickly if it freezes. It runs late in the
// startup, because it needs the broker epoch. Until then, only the session timeout applies.
func (n *Node) startPoller() {
	s, m := n.shared, n.meta
	if s.failureDetectionTimeout() == 0 {
		return
	}
	self := func() peer.Process {
		if n.broker == nil {
			return peer.Process{Node: s.nodeID(), BrokerEpoch: peer.NoBrokerEpoch}
		}
		return peer.Process{Node: s.nodeID(), BrokerEpoch: n.broker.lifecycle.BrokerEpoch()}
	}
	poller := liveness.NewPoller(self, s.controllerPeers(m.role.controllerAddress), m.monitor)
	s.tasks.OnClose(poller.Close)
	m.metadata.Subscribe(func(*metadata.Delta, *metadata.Image) { poller.Follow(m.role.raft.Voters()) })
	poller.Follow(m.role.raft.Voters())
}
