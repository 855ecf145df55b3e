package cores

import (
	"fmt"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// decommissionFaults are not temporary like the other faults. A run that uses them must call finishDecommissions.
var decommissionFaults = []fault{
	{"decommission", func(sm *simulation, b *broker) {
		sm.alterDecommissions(operations.DecommissionRequest{Start: []int32{int32(b.id)}})
	}},
	{"canceled decommission", func(sm *simulation, b *broker) {
		sm.alterDecommissions(operations.DecommissionRequest{Cancel: []int32{int32(b.id)}})
	}},
}

func (sm *simulation) alterDecommissions(req operations.DecommissionRequest) {
	sm.operate(func(c *controller.Core, now time.Time) controller.Result { return c.AlterDecommissions(now, req) })
}

// finishDecommissions waits until all decommissions are complete. It then cancels them, so that the brokers return.
func (sm *simulation) finishDecommissions() {
	sm.advance(6 * requestTimeout) // Let the delayed requests arrive.
	sm.await(func() error {
		all := sm.quorum.image.Decommissions()
		for _, d := range all {
			// With fewer than three brokers left, a reassignment may have raised the replication factor too far.
			if !d.IsComplete() && len(sm.brokers)-len(all) >= 3 {
				return fmt.Errorf("a decommission is not complete: %+v",
					sm.quorum.core.DescribeDecommissions(sm.quorum.now(), struct{}{}).Response)
			}
		}
		return nil
	})
	sm.await(func() error {
		if all := sm.quorum.image.Decommissions(); len(all) > 0 {
			sm.alterDecommissions(operations.DecommissionRequest{Keep: []operations.NodeRange{{Last: maxBrokers}}})
			return fmt.Errorf("the decommission of broker %d is not canceled", all[0].NodeID)
		}
		return nil
	})
}

// checkDecommissions checks that a leaving broker receives no replica, and that a broker which has left has neither a
// replica nor a registration.
func (sm *simulation) checkDecommissions(before *metadata.Image) {
	image := sm.quorum.image
	for _, d := range image.Decommissions() {
		if d.IsComplete() && image.Broker(d.NodeID) != nil {
			sm.check(fmt.Errorf("decommissioned broker %d is registered", d.NodeID))
		}
		for _, tp := range sm.partitions {
			has, had := image.Partition(tp).HasReplica(d.NodeID), before.Partition(tp).HasReplica(d.NodeID)
			if has && (d.IsComplete() || !had) {
				sm.check(fmt.Errorf("decommissioned broker %d has received or kept a replica of %v", d.NodeID, tp))
			}
		}
	}
}
