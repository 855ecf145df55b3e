package integration

import (
	"cmp"
	"context"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/moldautest"
)

// The partitioner stalls on the second record, so the first one is acknowledged before the client has stored the
// topic's partitions.
func TestCommitWhileTheClientIsStillLoadingTheTopic(t *testing.T) {
	b := moldautest.Start(t)
	b.CreateTopic("events", 1)
	commits := b.Inject(moldautest.Fault{Match: func(req kmsg.Request) bool {
		return req.(*kmsg.EndTxnRequest).Commit
	}}, "EndTxn")
	b.Inject(moldautest.Fault{Delay: 50 * time.Millisecond}, "Metadata")
	stall, resume := context.WithTimeout(t.Context(), time.Second)
	defer resume()
	first, second := &kgo.Record{Topic: "events"}, &kgo.Record{Topic: "events"}
	partitioner := kgo.BasicConsistentPartitioner(func(string) func(*kgo.Record, int) int {
		return func(r *kgo.Record, _ int) int {
			if r == second {
				<-stall.Done()
			}
			return 0
		}
	})
	producer, err := kgo.NewClient(kgo.SeedBrokers(b.Addrs()...), kgo.TransactionalID("writer"),
		kgo.RecordPartitioner(partitioner), kgo.ProducerLinger(0))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	acknowledged := make(chan error, 1)
	producer.Produce(t.Context(), first, func(_ *kgo.Record, err error) { acknowledged <- err })
	producer.Produce(t.Context(), second, nil)
	if err := cmp.Or(<-acknowledged, client.CommitTransaction(t.Context(), producer)); err != nil {
		t.Fatal(err)
	}
	if commits.Hits() == 0 {
		t.Error("the client has reported success without a request to commit")
	}
}
