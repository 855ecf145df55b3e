package cores

import (
	"fmt"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// demotionFaults are not temporary like the other faults. A run that uses them must call finishDemotions. Their
// diagnoses are arbitrary, because even a wrong one must lose no records.
var demotionFaults = []fault{
	{"demotion", func(sm *simulation, b *broker) {
		sm.alterDemotion(operations.DemotionRequest{NodeID: int32(b.id), Cancel: sm.OneIn(3)})
	}},
	{"sick broker", func(sm *simulation, b *broker) {
		d := controller.Diagnosis{Sick: []controller.Finding{{Node: b.id, Cause: operations.CauseDisk}}}
		for range 4 {
			sm.applyDiagnosis(d)
			sm.advance(500 * time.Millisecond)
		}
	}},
	{"bypassed link", func(sm *simulation, b *broker) {
		if other := sim.Pick(sm.RNG, sm.brokers...); other != b {
			link := controller.BrokenLink{Leader: b.id, Follower: other.id, IsFollowerHealthy: !sm.OneIn(3)}
			sm.applyDiagnosis(controller.Diagnosis{BrokenLinks: []controller.BrokenLink{link}})
		}
	}},
}

func (sm *simulation) alterDemotion(req operations.DemotionRequest) {
	sm.operate(func(c *controller.Core, now time.Time) controller.Result { return c.AlterDemotion(now, req) })
}

func (sm *simulation) applyDiagnosis(d controller.Diagnosis) {
	sm.operate(func(c *controller.Core, now time.Time) controller.Result { return c.ApplyDiagnosis(now, d) })
}

// finishDemotions checks that the partitions commit and that their ISRs come to rest, whichever brokers are demoted. It
// then cancels the demotions.
func (sm *simulation) finishDemotions() {
	sm.advance(6 * requestTimeout) // Let the delayed requests arrive.
	sm.awaitCommits()
	sm.await(func() error {
		before := sm.quorum.image
		sm.advance(3 * time.Second)
		for _, tp := range sm.partitions {
			if p := sm.quorum.image.Partition(tp); p.PartitionEpoch != before.Partition(tp).PartitionEpoch {
				return fmt.Errorf("%v keeps changing: %+v", tp, *p)
			}
		}
		return nil
	})
	sm.await(func() error {
		if ids := sm.quorum.image.DemotedNodes(); len(ids) > 0 {
			sm.alterDemotion(operations.DemotionRequest{NodeID: int32(ids[0]), Cancel: true})
			return fmt.Errorf("the nodes %v are demoted", ids)
		}
		return nil
	})
}
