package replica_test

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/kraft/controller"
)

// What a new leader appends is acknowledged at once, although its followers wait for records of
// another partition that it has led before.
func TestFollowersTurnToANewLeaderAtOnce(t *testing.T) {
	inCluster(t, topicConfig(), func(t *testing.T, all *brokers) {
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Version = create.MaxVersion()
		for other := range int32(3) { // One is led by each.
			topic := kmsg.NewCreateTopicsRequestTopic()
			topic.Topic, topic.NumPartitions, topic.ReplicationFactor = string(rune('a'+other)), -1, -1
			topic.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{1 + other, 1 + (other+1)%3, 1 + (other+2)%3}}}
			create.Topics = append(create.Topics, topic)
		}
		if _, err := all.controller.do(func(c *controller.Core, now time.Time) controller.Result { return c.CreateTopics(now, create) }); err != nil {
			t.Fatal(err)
		}
		all.produce(1)
		for range 5 {
			time.Sleep(1234 * time.Millisecond) // Some time within what a fetch waits.
			before := all.leader()
			if _, err := all.controller.do(func(c *controller.Core, _ time.Time) controller.Result {
				return c.EndSession(before.id, before.epoch) // The next heartbeat brings it back.
			}); err != nil {
				t.Fatal(err)
			}
			var next *broker
			for next == nil || next == before {
				time.Sleep(time.Millisecond)
				next = all.leader()
			}
			began := time.Now()
			all.produce(1)
			if took := time.Since(began); took > 50*time.Millisecond {
				t.Errorf("leader %d after %d: acknowledged after %v", next.id, before.id, took)
			}
			all.await("the old leader", all.inSync)
		}
	})
}
