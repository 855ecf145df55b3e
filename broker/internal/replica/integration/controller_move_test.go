package integration

import (
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/controller"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

func TestMovedReplicaSurvivesAPowerFailure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		tc := newTestCluster(t, topicConfig())
		tc.replicationFactor = 1
		tc.startAll(2)
		tc.create()
		tc.await("a leader", func() bool { return tc.leader() != nil })
		tc.produce(5)
		time.Sleep(3 * time.Minute) // Broker 1 syncs its idle log.

		_, err := tc.controller.do(func(c *controller.Core, now time.Time) controller.Result {
			return c.AlterDecommissions(now, operations.DecommissionRequest{Start: []int32{1}})
		})
		if err != nil {
			t.Fatal(err)
		}
		tc.await("the move", func() bool { return !tc.controller.partition().HasReplica(1) })
		tc.start(2, tc.crash(memfs.CrashOptions{}, tc.live()[1])[2])
		tc.await("the new leader", func() bool { return tc.leader() != nil && tc.leader().id == 2 })
		if r, _ := tc.leader().manager().Replica(events); r.Log().LogEndOffset() != 15 {
			t.Errorf("records were lost: %v", r.Log())
		}
	})
}
