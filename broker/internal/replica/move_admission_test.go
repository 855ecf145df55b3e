package replica

import (
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/admission/admissiontest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
)

func TestMovePausesForTheAdmissionControlUnlessAReplicaIsMissing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := New(Options{NodeID: 1, Admission: admissiontest.NewBusy(0.01)})
		r := &Replica{manager: m}
		for _, isr := range [][]kafka.NodeID{{1, 2}, {1}} {
			r.trackMove(&metadata.Partition{
				Replicas: []kafka.NodeID{1, 2, 3}, AddingReplicas: []kafka.NodeID{3}, ISR: isr,
				MoveReason: metadata.MoveDecommission,
			})
			c := r.catchUpOf(3)
			c.record(time.Now(), 512<<10)
			if delay := c.delay(time.Now()); (delay > 0) != (len(isr) == 2) {
				t.Errorf("with the ISR %v, the move waits for %v", isr, delay)
			}
		}
	})
}
