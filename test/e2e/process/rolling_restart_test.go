//go:build e2e

package process

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/test/harness/history"
)

const (
	rollingTopic      = "rolling"
	rollingPartitions = 6
	rollingProducers  = 3
)

// The nodes are restarted one at a time while producers with default settings write to all partitions. The producers
// must see no errors, and no record may be lost or duplicated.
func TestRollingRestartCausesNoErrorsOrDataLoss(t *testing.T) {
	c := startCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	admin := kadm.NewClient(c.client())
	_, err := admin.CreateTopic(ctx, rollingPartitions, clusterSize,
		map[string]*string{"min.insync.replicas": kadm.StringPtr("2")}, rollingTopic)
	if err != nil {
		t.Fatal(err)
	}
	ledger := history.NewLedger()
	producing, stop := context.WithCancel(ctx)
	defer stop()
	done := make(chan *kgo.Client, rollingProducers)
	for i := range rollingProducers {
		cl := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
		go func() {
			defer func() { done <- cl }()
			ledger.Produce(producing, cl, history.SteadyProducer{
				Name:       fmt.Sprint("producer-", i),
				Topic:      rollingTopic,
				Partitions: rollingPartitions,
				Interval:   2 * time.Millisecond,
				Fail:       func(err error) { t.Error(err) },
			})
		}()
	}
	for i, p := range c.nodes {
		if err := p.Stop(ctx); err != nil {
			t.Fatalf("%v\n%s", err, p.Output())
		}
		c.launch(i)
		await(t, c.nodes[i])
		awaitInSync(ctx, t, admin)
	}
	stop()
	for range rollingProducers {
		if err := (<-done).Flush(ctx); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d records were acknowledged", ledger.AckedRecords())
	if err := ledger.ReadAll(ctx, c.client()); err != nil {
		t.Error(err)
	}
	c.stop(ctx)
}

// awaitInSync waits until every partition has all of its replicas in sync.
func awaitInSync(ctx context.Context, t *testing.T, admin *kadm.Client) {
	t.Helper()
	for {
		topics, err := admin.ListTopics(ctx, rollingTopic)
		inSync := err == nil && len(topics[rollingTopic].Partitions) == rollingPartitions
		for _, p := range topics[rollingTopic].Partitions {
			inSync = inSync && len(p.ISR) == clusterSize
		}
		if inSync {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("the replicas are not in sync: %+v, %v", topics, err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
