package integration

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
)

// After a leader change, appends must be acknowledged without delay. This must hold even if the followers already have
// a long poll open to the new leader for another partition.
func TestFollowersFetchFromNewLeaderImmediately(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, tc *testCluster) {
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Version = create.MaxVersion()
		for other := range int32(3) {
			// Create one topic led by each broker, so that every follower already has a long poll open to every other
			// broker.
			topic := kmsg.NewCreateTopicsRequestTopic()
			topic.Topic = string(rune('a' + other))
			topic.NumPartitions = -1
			topic.ReplicationFactor = -1
			topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{
				Replicas: []int32{1 + other, 1 + (other+1)%3, 1 + (other+2)%3},
			}}
			create.Topics = append(create.Topics, topic)
		}
		_, err := tc.controller.do(func(c *controller.Core, now time.Time) controller.Result {
			return c.CreateTopics(now, create)
		})
		if err != nil {
			t.Fatal(err)
		}
		tc.produce(1)
		for range 5 {
			time.Sleep(1234 * time.Millisecond) // Wait so that the leader change happens during a follower's long poll.
			before := tc.leader()
			if _, err := tc.controller.do(func(c *controller.Core, _ time.Time) controller.Result {
				return c.EndSession(before.id, before.epoch) // The next heartbeat unfences the broker.
			}); err != nil {
				t.Fatal(err)
			}
			var next *broker
			for next == nil || next == before {
				time.Sleep(time.Millisecond)
				next = tc.leader()
			}
			began := time.Now()
			tc.produce(1)
			if took := time.Since(began); took > 50*time.Millisecond {
				t.Errorf("leader %d after %d: acknowledged after %v", next.id, before.id, took)
			}
			tc.await("the old leader", tc.inSync)
		}
	})
}
