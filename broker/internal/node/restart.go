package node

import (
	"context"

	"moldau.dev/moldau/broker/internal/kraft/restart"
	"moldau.dev/moldau/broker/internal/metrics"
	"moldau.dev/moldau/internal/kafka"
)

// WaitUntilSafeToStop implements [Node.WaitUntilSafeToStop].
func (n *Node) WaitUntilSafeToStop(ctx context.Context) {
	n.stopWait.Do(func() {
		if gate := n.shared.stopGate; gate != nil {
			ctx, cancel := n.shared.tasks.CancelOnFailure(ctx)
			defer cancel()
			gate.Wait(ctx)
		}
	})
}

// enableSafeRestart is the last step of the startup. It creates the gate for the shutdown, and starts to track whether
// the node has caught up.
func (n *Node) enableSafeRestart() *restart.CatchUp {
	s := n.shared
	s.stopGate = &restart.Gate{
		NodeID:  s.nodeID(),
		Timeout: s.static.Broker.ShutdownWait,
		Forward: n.meta.controller.Forward,
		Image:   n.meta.metadata.Image,
		Logger:  s.logger,
	}
	catchUp := &restart.CatchUp{
		NodeID:  s.nodeID(),
		Timeout: s.static.Broker.ReadinessCatchUpTimeout,
		Image:   n.meta.metadata.Image,
		Logger:  s.logger,
	}
	if n.broker != nil {
		catchUp.DamagedLogs = n.broker.damagedLogs
	} else {
		catchUp.HasMetadata = n.controller.hasAllACLs
	}
	s.tasks.Go("catch-up", catchUp.Run)
	s.metrics.Attach(func(m *metrics.Sources) {
		m.StopGate = s.stopGate
		m.CatchUp = catchUp
	})
	return catchUp
}

func (b *brokerServer) damagedLogs() map[kafka.TopicPartition]bool {
	damaged := map[kafka.TopicPartition]bool{}
	for _, l := range b.logs.DamagedLogs() {
		damaged[l.TopicPartition()] = true
	}
	return damaged
}
