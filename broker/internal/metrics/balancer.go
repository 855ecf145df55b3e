package metrics

import (
	"moldau.dev/moldau/broker/internal/kraft/balancer"
	"moldau.dev/moldau/broker/internal/metadata"
)

// writeBalancer writes the metrics of the active controller's balancer.
func writeBalancer(e *exposition, stats balancer.Stats) {
	e.writeSingle(balancerMoves, float64(stats.Moves))
	e.writeSingle(balancerQueuedMoves, float64(stats.QueuedMoves))
	e.writeSingle(balancerRemainingBytes, float64(stats.BytesLeft))
	e.writeSingle(balancerStalls, float64(stats.Stalls))
	e.begin(balancerStartedMoves)
	for reason := metadata.NoMoveReason + 1; reason < metadata.NumMoveReasons; reason++ {
		e.sample(float64(stats.Started[reason]), reason.String())
	}
}
