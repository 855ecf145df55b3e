//go:build e2e

package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/history"
)

const (
	tableTopic    = "table"
	tableInterval = 100 * time.Millisecond
)

// table is the workload for a compacted topic, with one producer and one consumer. The topic's delete.retention.ms is
// shorter than the duration of an injected fault.
type table struct {
	*history.Table
	c      *cluster
	client *kgo.Client
	ended  chan struct{}
}

func startTable(c *cluster) *table {
	t := &table{Table: history.NewTable(tableTopic, time.Second), c: c, ended: make(chan struct{})}
	c.createTopic(tableTopic, t.Configs())
	t.client = c.connect(kgo.ConsumeTopics(tableTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.UnknownTopicRetries(-1))
	go func() {
		defer close(t.ended)
		for fetches := (kgo.Fetches{}); !fetches.IsClientClosed(); fetches = t.client.PollFetches(
			context.Background()) {
			fetches.EachRecord(t.Read)
		}
	}()
	return t
}

// step produces a few records, unless earlier records are still in flight.
func (t *table) step(n int) {
	if t.client.BufferedProduceRecords() > 0 {
		return
	}
	for range 10 {
		t.client.Produce(context.Background(), t.Record(int32(n%partitionsPerTopic), rand.IntN),
			func(r *kgo.Record, err error) {
				if err == nil {
					err = t.Acked(r)
				}
				if err != nil && !errors.Is(err, kgo.ErrClientClosed) {
					t.c.t.Error(err)
				}
			})
	}
}

// verify compares the consumed records and every replica's files with the acknowledged records. The load must be
// paused.
func (t *table) verify(replicas assignment) (removed int) {
	t.c.eventually("all acknowledgements of "+tableTopic, t.client.Flush)
	must.OK(t.c.t, t.CheckReads())
	for id := range int32(partitionsPerTopic) {
		p := history.Partition{Topic: tableTopic, Partition: id}
		for _, node := range replicas[p] {
			t.c.eventually(fmt.Sprintf("the latest values of %v on node %d", p, node), func(context.Context) error {
				// Retry reading the replica's segment files on errors, because the log cleaner may be rewriting them.
				batches, err := t.c.nodes[node-1].segments(p)
				gone, checkErr := t.CheckReplica(id, batches)
				removed = max(removed, gone)
				return errors.Join(err, checkErr)
			})
		}
	}
	return removed
}

// awaitCleaning waits until log compaction has removed records, which proves that the test checked a compacted log.
func (t *table) awaitCleaning() {
	t.c.eventually("compaction", func(context.Context) error {
		if t.verify(t.c.awaitInSync()) == 0 {
			return errors.New("no record has been removed yet")
		}
		return nil
	})
}

func (t *table) stop() {
	t.client.Close()
	<-t.ended
}

// compareBatches compares the batches of two replicas. Replicas of a compacted topic only need to be logically
// equivalent.
func (c *cluster) compareBatches(ctx context.Context, topic string, leader, follower []byte) error {
	if bytes.Equal(leader, follower) {
		return nil
	}
	described, err := c.admin.DescribeTopicConfigs(ctx, topic)
	for _, d := range described {
		if slices.ContainsFunc(d.Configs, func(c kadm.Config) bool {
			return c.Key == "cleanup.policy" && c.MaybeValue() == "compact"
		}) {
			return history.CompareCompacted(leader, follower)
		}
	}
	return errors.Join(
		fmt.Errorf("the follower's %d bytes differ from the leader's %d bytes", len(follower), len(leader)), err)
}
