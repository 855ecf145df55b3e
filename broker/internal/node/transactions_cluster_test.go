package node

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

// Transactions of protocol versions 1 and 2 span three nodes, and open transactions survive the failure of their
// coordinator.
func TestTransactionsSurviveCoordinatorFailure(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c := newTestCluster(t, 3, staticVoters, "transaction.state.log.num.partitions=1",
		"transaction.state.log.replication.factor=3")
	c.start(0, 1, 2)
	c.createTopic(c.client(), "t", 3, nil)
	quick := kgo.MetadataMinAge(10 * time.Millisecond)
	producers := map[string]*kgo.Client{}
	for id, versions := range map[string]*kversion.Versions{"v1": kversion.V3_5_0(), "v2": kversion.Stable()} {
		producers[id] = c.client(kgo.TransactionalID(id), kgo.MaxVersions(versions),
			kgo.TransactionTimeout(5*time.Minute),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1), kgo.RequestRetries(1000),
			kgo.RetryTimeout(3*time.Minute), quick)
	}
	var want []string
	for round, end := range []kgo.TransactionEndTry{
		kgo.TryCommit, kgo.TryAbort, kgo.TryCommit, kgo.TryAbort, kgo.TryCommit,
	} {
		for id, p := range producers {
			must.OK(t, p.BeginTransaction())
			var records []*kgo.Record
			for partition := range int32(3) {
				value := fmt.Sprint(id, " ", round, partition)
				records = append(records, &kgo.Record{Topic: "t", Partition: partition, Value: []byte(value)})
				if end == kgo.TryCommit {
					want = append(want, value)
				}
			}
			must.OK(t, p.ProduceSync(ctx, records...).FirstErr())
		}
		if round == 2 {
			index := c.leaderOf(kafka.TransactionStateTopic)
			c.nodes[index].stopAbruptly()
			c.nodes[index] = nil
		}
		for _, p := range producers {
			must.OK(t, p.EndTransaction(ctx, end))
		}
	}
	var got []string
	for reader := c.client(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		quick); len(got) < len(want); {
		reader.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		must.OK(t, ctx.Err())
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("read %q, want the committed records %q", got, want)
	}
}
