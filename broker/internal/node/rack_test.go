package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// A consumer must fetch from the follower in its rack, including records that are produced later. When that follower
// fails, the consumer must fetch from the leader again. franz-go switches back only after its
// RecheckPreferredReplicaInterval.
func TestConsumerFetchesFromFollowerInItsRack(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, "replica.selector.class="+config.RackAwareReplicaSelector)
	for i := range c.configs {
		c.configs[i].Overrides = append(c.configs[i].Overrides, fmt.Sprint("broker.rack=rack-", i+1))
	}
	c.start(0, 1, 2)
	c.createTopic(c.client(), "events", 1, nil)
	leader := c.leaderOf("events")
	near := (leader + 1) % 3
	if near == c.awaitActiveController() {
		// Choose a follower that is not the active controller, because this test is not about controller failover.
		near = (leader + 2) % 3
	}
	producer := c.client(kgo.DefaultProduceTopic("events"))
	consumer := c.client(kgo.ConsumeTopics("events"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.Rack(fmt.Sprint("rack-", near+1)),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.RecheckPreferredReplicaInterval(time.Second))
	bytesOut := func(index int) int64 {
		byName, _ := c.nodes[index].broker.replicas.TopicStats()
		return byName["events"].BytesOut.Load()
	}
	consume := func() {
		t.Helper()
		for i := range 10 {
			if err := producer.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint(i))).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		for n := 0; n < 10; {
			fetches := consumer.PollFetches(t.Context())
			if err := fetches.Err(); err != nil {
				t.Fatal(err)
			}
			n += fetches.NumRecords()
		}
	}
	must.Eventually(t, "the ISR is complete", func() bool {
		return len(c.nodes[leader].meta.metadata.Image().Partition(kafka.TopicPartition{Topic: "events"}).ISR) == 3
	})
	consume()
	consume()
	if atLeader, atFollower := bytesOut(leader), bytesOut(near); atLeader != 0 || atFollower == 0 {
		t.Fatalf("the consumer got %d bytes from the leader, %d from the follower in its rack", atLeader, atFollower)
	}
	gone := c.nodes[near]
	c.nodes[near] = nil
	gone.stopAbruptly()
	consume()
}
