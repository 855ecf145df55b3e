//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/history"
)

const (
	paymentsTopic = "payments"
	// balancesTopic is the compacted topic that the transactions write to.
	balancesTopic = "balances"

	transactionInterval = 50 * time.Millisecond
	transactionTimeout  = 2 * sessionTimeout
)

// transactions runs one transactional producer per protocol version, and a read_committed consumer.
type transactions struct {
	*history.Transactions
	c            *cluster
	applications []*application
	reader       *kgo.Client
	reading      sync.WaitGroup
}

type application struct {
	history.Transactor
	commits atomic.Int64
}

func startTransactions(c *cluster) *transactions {
	c.createTopic(paymentsTopic, nil)
	c.createTopic(balancesTopic, map[string]*string{
		"cleanup.policy":            new("compact"),
		"segment.ms":                new("3000"),
		"min.cleanable.dirty.ratio": new("0.01"),
	})
	t := &transactions{Transactions: history.NewTransactions(paymentsTopic, balancesTopic), c: c}
	for _, version := range []int{1, 2} {
		t.applications = append(t.applications, &application{Transactor: history.Transactor{
			History:    t.Transactions,
			Name:       fmt.Sprint("transactor-v", version),
			Version:    version,
			Partitions: partitionsPerTopic,
			Timeout:    transactionTimeout,
			Random:     rand.New(rand.NewPCG(*seed, uint64(version))),
			Connect:    c.connect,
		}})
	}
	t.reader = c.connect(kgo.ConsumeTopics(t.Topics()...), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	t.reading.Go(func() {
		for fetches := (kgo.Fetches{}); !fetches.IsClientClosed(); fetches = t.reader.PollFetches(
			context.Background()) {
			fetches.EachRecord(func(r *kgo.Record) { t.check(t.Read(r)) })
		}
	})
	return t
}

func (t *transactions) check(anomaly error) {
	if anomaly != nil {
		t.c.t.Error(anomaly)
	}
}

func (t *transactions) step(a *application) {
	ctx, cancel := context.WithTimeout(t.c.t.Context(), 2*transactionTimeout)
	defer cancel()
	committed, anomaly := a.Step(ctx)
	t.check(anomaly)
	if committed {
		a.commits.Add(1)
	}
}

func (t *transactions) awaitProgress() {
	for _, a := range t.applications {
		before := a.commits.Load()
		t.c.eventually("a commit of "+a.Name, func(context.Context) error {
			if a.commits.Load() == before {
				return fmt.Errorf("the number of commits is still %d", before)
			}
			return nil
		})
	}
}

// verify waits until all abandoned transactions have timed out and then checks their outcomes. The load must be paused.
func (t *transactions) verify() {
	var outcome history.Outcome
	t.c.eventually("the end of all transactions", func(ctx context.Context) (err error) {
		outcome, err = t.ReadOutcome(ctx, t.c.connect)
		return err
	})
	must.OK(t.c.t, t.Check(outcome))
}

func (t *transactions) stop() {
	t.reader.Close()
	t.reading.Wait()
}
