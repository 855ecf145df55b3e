//go:build e2e

package platform

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
)

const applicationUser = "app"

// These groups move with the applications.
const movingGroup, movingQueue = "billing", "jobs"

var (
	consumedTopics = []string{plainTopic, tieredTopic, disklessTopic}
	producedTopics = append([]string{compactedTopic, tieredCompactedTopic}, consumedTopics...)
)

func (s *site) localGroup() string { return "report-" + s.name }
func (s *site) localQueue() string { return "jobs-" + s.name }

func (s *site) createShareGroup(name string) {
	s.command("configs set group %s share.auto.offset.reset=earliest share.isolation.level=read_committed", name)
}

// applications are clients of one cluster.
type applications struct {
	site   *site
	ledger *ledger
	// term is the one in which the applications were started. They may outlive it.
	term                         int
	stopProducers, stopConsumers func()
}

func (a *applications) stop() {
	a.stopProducers()
	a.stopConsumers()
}

// runAll starts goroutines, and returns a function that ends them. That function can be called more than once.
func (r *recovery) runAll(loops ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	var running sync.WaitGroup
	for _, loop := range loops {
		running.Go(func() { loop(ctx) })
	}
	stop = func() {
		cancel()
		running.Wait()
	}
	r.t.Cleanup(stop)
	return stop
}

func (r *recovery) startApplications(s *site) *applications {
	a := &applications{site: s, ledger: r.ledger, term: r.ledger.term}
	a.stopProducers = r.runAll(a.produce, a.transact)
	a.stopConsumers = r.runAll(a.consumer(movingGroup), a.worker(movingQueue))
	return a
}

func (r *recovery) startReaders(s *site) {
	a := &applications{site: s, ledger: r.ledger, stopProducers: func() {}}
	a.stopConsumers = r.runAll(a.consumer(s.localGroup()), a.worker(s.localQueue()))
	s.readers = a
}

func (a *applications) connect(options ...kgo.Opt) *kgo.Client {
	return a.site.connectAs(applicationUser, append(options, kgo.ProducerLinger(0),
		kgo.RetryBackoffFn(func(int) time.Duration { return 200 * time.Millisecond }))...)
}

// closeClient does not wait long for a cluster that is down.
func closeClient(cl *kgo.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	_ = cl.Flush(ctx) // The records that fail stay in doubt.
	_ = cl.LeaveGroupContext(ctx)
	cl.Close()
}

// send produces a record, and calls done with the ledger's lock.
func (a *applications) send(ctx context.Context, cl *kgo.Client, r *kgo.Record, e *entry, done func(error)) {
	cl.Produce(ctx, r, func(r *kgo.Record, err error) {
		a.ledger.locked(func() {
			if err == nil && e.term <= a.term {
				e.place(a.term, r)
			}
			done(err)
		})
	})
}

// produce writes records without transactions. In compacted topics, it changes or erases half of its keys once.
func (a *applications) produce(ctx context.Context) {
	cl := a.connect(kgo.MaxBufferedRecords(200))
	defer closeClient(cl)
	replaceable := make(chan *entry, 100)
	for pause.For(ctx, 50*time.Millisecond) == nil {
		topic, replaces := producedTopics[rand.IntN(len(producedTopics))], (*entry)(nil)
		// The delay lets the two records of a key fall on different sides of a fault.
		if len(replaceable) > 20 {
			replaces = <-replaceable
			topic = replaces.topic
		}
		r, e := a.ledger.newRecord(topic, new(outcome), replaces, replaces != nil && rand.IntN(2) == 0)
		a.send(ctx, cl, r, e, func(err error) {
			if err != nil {
				return
			}
			*e.outcome = committed
			if isCompacted(topic) && replaces == nil && rand.IntN(2) == 0 && len(replaceable) < cap(replaceable) {
				replaceable <- e
			}
		})
	}
}

// transact runs transactions over several topics. It starts a new producer after each failure.
func (a *applications) transact(ctx context.Context) {
	for pause.For(ctx, 100*time.Millisecond) == nil {
		cl := a.connect(kgo.TransactionalID("payments"), kgo.TransactionTimeout(8*time.Second))
		closeOnStop := context.AfterFunc(ctx, cl.Close)
		for a.runTransaction(ctx, cl) {
		}
		if closeOnStop() {
			cl.Close()
		}
	}
}

// runTransaction reports whether the producer can go on. A transaction is open for most of the time.
func (a *applications) runTransaction(ctx context.Context, cl *kgo.Client) bool {
	if cl.BeginTransaction() != nil {
		return false
	}
	o, results := new(aborted), make(chan error, 1+rand.IntN(4))
	for range cap(results) {
		r, e := a.ledger.newRecord(producedTopics[rand.IntN(len(producedTopics))], o, nil, false)
		a.send(ctx, cl, r, e, func(err error) { results <- err })
	}
	isWritten := true
	for range cap(results) {
		isWritten = <-results == nil && isWritten
	}
	if pause.For(ctx, rand.N(500*time.Millisecond)) != nil || !isWritten {
		return false
	} else if rand.IntN(5) == 0 {
		return cl.EndTransaction(ctx, kgo.TryAbort) == nil
	}
	a.ledger.locked(func() { *o = inDoubt })
	if client.CommitTransaction(ctx, cl) != nil {
		return false
	}
	a.ledger.locked(func() { *o = committed })
	return true
}

// member returns the loop of a group's member. It calls processed after each poll, with the records that it has got.
func (a *applications) member(
	group string, processed func(context.Context, *kgo.Client, []*kgo.Record), options ...kgo.Opt,
) func(context.Context) {
	a.ledger.locked(func() {
		if a.ledger.delivered[group] == nil {
			a.ledger.delivered[group] = map[string]bool{}
		}
	})
	return func(ctx context.Context) {
		// The member's context ends the requests of Close to a cluster that is down.
		clientCtx, cancel := context.WithCancel(context.Background())
		cl := a.connect(append(options, kgo.ConsumeTopics(consumedTopics...), kgo.WithContext(clientCtx))...)
		for pause.For(ctx, 200*time.Millisecond) == nil {
			records := cl.PollFetches(ctx).Records()
			for _, r := range records {
				a.ledger.deliver(group, r)
			}
			processed(ctx, cl, records)
		}
		defer time.AfterFunc(2*time.Second, cancel).Stop()
		defer cancel()
		cl.Close()
	}
}

// consumer returns the loop of a member of a consumer group.
func (a *applications) consumer(group string) func(context.Context) {
	return a.member(group, func(ctx context.Context, cl *kgo.Client, records []*kgo.Record) {
		if cl.CommitRecords(ctx, records...) != nil || group != movingGroup {
			return
		}
		a.ledger.locked(func() {
			for _, r := range records {
				if a.term == a.ledger.term {
					a.ledger.commits = append(a.ledger.commits, commit{partitionOf(r), r.Offset + 1, time.Now()})
				}
			}
		})
	}, kgo.ConsumerGroup(group), kgo.DisableAutoCommit(), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second), kgo.RebalanceTimeout(6*time.Second))
}

// worker returns the loop of a member of a share group. Each poll accepts the records of the previous one.
func (a *applications) worker(group string) func(context.Context) {
	return a.member(group, func(context.Context, *kgo.Client, []*kgo.Record) {}, kgo.ShareGroup(group))
}
