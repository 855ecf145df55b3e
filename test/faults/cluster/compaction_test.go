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

	"moldau.dev/moldau/test/harness/history"
)

const (
	tableTopic    = "table"
	tableInterval = 100 * time.Millisecond
)

// table is a compacted topic whose tombstones last shorter than faults do, with a producer and a consumer.
type table struct {
	*history.Table
	c      *cluster
	client *kgo.Client
	ended  chan struct{}
}

func startTable(c *cluster) *table {
	t := &table{Table: history.NewTable(tableTopic, time.Second), c: c, ended: make(chan struct{})}
	c.createTopic(tableTopic, t.Configs())
	t.client = c.connect(kgo.ConsumeTopics(tableTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	go func() {
		defer close(t.ended)
		for fetches := (kgo.Fetches{}); !fetches.IsClientClosed(); fetches = t.client.PollFetches(context.Background()) {
			fetches.EachRecord(t.Read)
		}
	}()
	return t
}

// step sends some records, unless the last ones are still on their way.
func (t *table) step(n int) {
	if t.client.BufferedProduceRecords() > 0 {
		return
	}
	for range 10 {
		t.client.Produce(context.Background(), t.Record(int32(n%partitionsPerTopic), rand.IntN), func(r *kgo.Record, err error) {
			if err == nil {
				err = t.Acked(r)
			}
			if err != nil && !errors.Is(err, kgo.ErrClientClosed) {
				t.c.t.Error(err)
			}
		})
	}
}

// judge compares, in a pause, what was read and the files of every replica with the model.
func (t *table) judge(replicas assignment) (removed int) {
	t.c.eventually("all acknowledgements of "+tableTopic, t.client.Flush)
	must(t.c.t, t.CheckReads())
	for id := range int32(partitionsPerTopic) {
		p := history.Partition{Topic: tableTopic, Partition: id}
		for _, node := range replicas[p] {
			t.c.eventually(fmt.Sprintf("the latest values of %v on node %d", p, node), func(context.Context) error {
				batches, err := t.c.nodes[node-1].segments(p) // The cleaner may be changing them.
				gone, wrong := t.CheckReplica(id, batches)
				removed = max(removed, gone)
				return errors.Join(err, wrong)
			})
		}
	}
	return removed
}

// awaitCleaning shows that there was something to judge.
func (t *table) awaitCleaning() {
	t.c.eventually("compaction", func(context.Context) error {
		if t.judge(t.c.awaitInSync()) == 0 {
			return errors.New("all records are there")
		}
		return nil
	})
}

func (t *table) stop() {
	t.client.Close()
	<-t.ended
}

// same compares the batches of two replicas. Those of a compacted topic need only mean the same.
func (c *cluster) same(ctx context.Context, topic string, leader, follower []byte) error {
	if bytes.Equal(leader, follower) {
		return nil
	}
	described, err := c.admin.DescribeTopicConfigs(ctx, topic)
	for _, d := range described {
		if slices.ContainsFunc(d.Configs, func(c kadm.Config) bool { return c.Key == "cleanup.policy" && c.MaybeValue() == "compact" }) {
			return history.SameCompacted(leader, follower)
		}
	}
	return errors.Join(fmt.Errorf("%d bytes are not the leader's %d", len(follower), len(leader)), err)
}
