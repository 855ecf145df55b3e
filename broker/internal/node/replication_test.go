package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

// The leader of a partition with three replicas stops abruptly while a client produces, and restarts later. No
// acknowledged record is lost, and all replicas end at the same offset.
func TestLeaderFailureLosesNoAcknowledgedRecord(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters, "broker.session.timeout.ms=2000", "broker.heartbeat.interval.ms=300")
	c.useDisk()
	c.start(0, 1, 2)
	c.createTopic(c.client(), "events", 1, map[string]*string{"min.insync.replicas": new("2")})

	producer := c.client(kgo.DefaultProduceTopic("events"), kgo.RecordDeliveryTimeout(time.Minute))
	var mu sync.Mutex
	acked := map[string]bool{}
	ctx, cancel := context.WithCancel(t.Context())
	var producing sync.WaitGroup
	producing.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			value := fmt.Sprint("record ", i)
			if err := producer.ProduceSync(t.Context(), kgo.StringRecord(value)).FirstErr(); err != nil {
				t.Errorf("%s: %v", value, err)
				return
			}
			mu.Lock()
			acked[value] = true
			mu.Unlock()
		}
	})
	written := func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(acked)
	}
	more := func() {
		t.Helper()
		before := written()
		must.Eventually(t, "100 more records are acknowledged", func() bool { return written() >= before+100 })
	}
	more()

	leader := c.leaderOf("events")
	gone := c.nodes[leader]
	c.nodes[leader] = nil
	gone.stopAbruptly()
	more()
	// Poll for the new leader, because the broker that serves the Metadata request may learn of the election late.
	must.Eventually(t, "another node is the leader", func() bool {
		next := c.leaderOf("events")
		return next >= 0 && next != leader
	})
	c.start(leader)
	must.Eventually(t, "the old leader is back in the ISR", func() bool {
		return len(c.nodes[leader].meta.metadata.Image().Partition(eventsPartition).ISR) == 3
	})
	more()
	cancel()
	producing.Wait()

	consumer := c.client(kgo.ConsumeTopics("events"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for seen := map[string]bool{}; len(seen) < len(acked); {
		fetches := consumer.PollFetches(t.Context())
		if err := fetches.Err(); err != nil {
			t.Fatalf("after %d of %d records: %v", len(seen), len(acked), err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if acked[string(r.Value)] {
				seen[string(r.Value)] = true
			}
		})
	}
	must.Eventually(t, "all replicas have the same end offset", func() bool {
		ends := map[int64]bool{}
		for _, n := range c.nodes {
			if log, ok := n.broker.logs.Log(eventsPartition); ok {
				ends[int64(log.LogEndOffset())], ends[int64(log.HighWatermark())] = true, true
			}
		}
		return len(ends) == 1
	})
}

var eventsPartition = kafka.TopicPartition{Topic: "events"}

// leaderOf returns the index of the node that leads the topic's first partition.
func (c *testCluster) leaderOf(topic string) (index int) {
	c.t.Helper()
	topics, err := kadm.NewClient(c.client()).ListTopics(c.t.Context(), topic)
	if err != nil || topics[topic].Err != nil {
		c.t.Fatal(err, topics[topic].Err)
	}
	return int(topics[topic].Partitions[0].Leader) - 1
}
