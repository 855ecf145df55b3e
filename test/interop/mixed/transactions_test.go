//go:build e2e

package mixed

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"moldau.dev/moldau/internal/kafka"
)

// An Apache Kafka broker and a Moldau broker each coordinate transactions that write to partitions on the other broker.
// Both versions of the transaction protocol are tested. Apache Kafka then becomes the coordinator of the transactions
// that Moldau left open.
func TestTransactionsSpanKafkaAndMoldauBrokers(t *testing.T) {
	c := newCluster(t, static, map[string]string{
		"transaction.state.log.num.partitions":     "2",
		"transaction.state.log.replication.factor": "2",
	},
		"broker,controller", "broker")
	c.formatAndStart(c.nodes[0])
	c.start(byMoldau, c.nodes[1])
	admin := kadm.NewClient(c.client())
	_, err := admin.CreateTopic(c.ctx, 2, 2, nil, "t")
	check(t, err, "create a topic")
	producers := map[string]*kgo.Client{}
	for i, versions := range []*kversion.Versions{
		kversion.V3_5_0(), kversion.V3_5_0(), kversion.Stable(), kversion.Stable(),
	} {
		// Use consecutive transactional IDs, which hash to different partitions of __transaction_state.
		id := fmt.Sprint(i)
		producers[id] = c.client(kgo.TransactionalID(id), kgo.MaxVersions(versions),
			kgo.TransactionTimeout(10*time.Minute), kgo.RequestRetries(1000), kgo.RetryTimeout(5*time.Minute),
			kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1),
			kgo.MetadataMinAge(100*time.Millisecond))
	}
	var want, got []string
	for round, end := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		for id, p := range producers {
			value := fmt.Append(nil, id, "/", round)
			check(t, p.BeginTransaction(), "begin")
			check(t, p.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Value: value}, &kgo.Record{
				Topic:     "t",
				Partition: 1,
				Value:     value,
			}).FirstErr(), "produce")
			if end == kgo.TryCommit {
				want = append(want, string(value), string(value))
			}
		}
		if round == 2 {
			for _, dir := range []string{
				"t-0", "t-1", kafka.TransactionStateTopic + "-0", kafka.TransactionStateTopic + "-1",
			} {
				if len(c.readBatches(c.nodes[1], dir)) == 0 {
					t.Errorf("Moldau has no batches in %s", dir)
				}
			}
			c.stop(c.nodes[1])
		}
		for _, p := range producers {
			check(t, p.EndTransaction(c.ctx, end), "end")
		}
	}
	for reader := c.client(kgo.ConsumeTopics("t"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted())); len(got) < len(want); {
		reader.PollFetches(c.ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		check(t, c.ctx.Err(), "read")
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("got records %q, want %q", got, want)
	}
}
