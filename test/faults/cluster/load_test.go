//go:build e2e

package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/test/harness/history"
)

const (
	partitionsPerTopic = 5
	// Each client writes a record every sendInterval, and an offset is committed every commitInterval.
	sendInterval   = 10 * time.Millisecond
	commitInterval = 100 * time.Millisecond
)

var topics = map[string]map[string]*string{
	"plain":  {"segment.ms": new("5000")},
	"synced": {"flush.messages": new("1")},
}

// load holds the producers and consumers that run against the cluster during a test. Only the test's goroutine may call
// its methods.
type load struct {
	c          *cluster
	partitions []history.Partition
	ledger     *history.Ledger
	commits    *history.Commits
	// groups counts the consumer groups that the test has committed offsets for. Each commit attempt uses a new group.
	groups       int
	trackers     []*tracker
	transactions *transactions
	table        *table
	// pause stops the producers and waits for them. The consumers keep running.
	pause func()
}

func startLoad(c *cluster) *load {
	l := &load{
		c:            c,
		ledger:       history.NewLedger(),
		commits:      history.NewCommits(),
		transactions: startTransactions(c),
		table:        startTable(c),
		pause:        func() {},
	}
	c.t.Cleanup(l.stop)
	for topic, configs := range topics {
		c.createTopic(topic, configs)
		for p := range int32(partitionsPerTopic) {
			l.partitions = append(l.partitions, history.Partition{Topic: topic, Partition: p})
		}
	}
	for _, library := range libraries {
		w := newTracker(c.t, library.name, l.ledger)
		w.window, w.client = library.window, library.start(c, w)
		l.trackers = append(l.trackers, w)
		// Send one record to each partition and wait for it. As in Kafka, a partition accepts any sequence number from
		// an unknown producer, so a second batch could otherwise be appended ahead of a rejected first batch.
		for _, p := range l.partitions {
			w.send(p)
		}
	}
	l.verify()
	l.resume()
	return l
}

func (c *cluster) createTopic(topic string, configs map[string]*string) {
	c.topics++
	c.eventually("a new topic", func(ctx context.Context) error {
		_, err := c.admin.CreateTopic(ctx, partitionsPerTopic, 3, configs, topic)
		if !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		return nil
	})
}

func (l *load) resume() {
	ctx, cancel := context.WithCancel(l.c.t.Context())
	var running sync.WaitGroup
	l.pause = func() {
		cancel()
		running.Wait()
	}
	every := func(interval time.Duration, do func(n int)) {
		running.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				do(n)
				time.Sleep(interval)
			}
		})
	}
	for _, w := range l.trackers {
		every(sendInterval, func(n int) { w.send(l.partitions[n%len(l.partitions)]) })
	}
	for _, a := range l.transactions.applications {
		every(transactionInterval, func(int) { l.transactions.step(a) })
	}
	every(tableInterval, l.table.step)
	every(commitInterval, func(int) { l.commit(ctx) })
}

// commit commits an offset for a new group each time. That way, a later commit cannot hide a lost commit, and a delayed
// commit cannot overwrite a newer one.
func (l *load) commit(ctx context.Context) {
	l.groups++
	g := history.GroupPartition{Group: fmt.Sprint("group-", l.groups), Partition: l.partitions[0]}
	offset := int64(l.groups)
	var offsets kadm.Offsets
	offsets.AddOffset(g.Topic, g.Partition.Partition, offset, -1)
	l.commits.Attempt(g, offset)
	if l.c.admin.CommitAllOffsets(ctx, g.Group, offsets) == nil {
		l.commits.Acked(g, offset)
	}
}

// awaitProgress waits until every producer has sent a new record to every partition and received its acknowledgement.
func (l *load) awaitProgress() {
	var marks []counts
	for _, w := range l.trackers {
		marks = append(marks, w.nextRecords())
	}
	for i, w := range l.trackers {
		l.c.eventually("new acknowledgements for "+w.name, func(context.Context) error { return w.ackedUpTo(marks[i]) })
	}
	l.transactions.awaitProgress()
}

// expectedEndOffsets returns the expected end offsets, assuming that every sent record is stored exactly once.
func (l *load) expectedEndOffsets() counts {
	ends := counts{}
	for _, w := range l.trackers {
		for p, n := range w.sentSoFar() {
			ends[p] += n
		}
	}
	return ends
}

// verify waits until all records are acknowledged and consumed, and then checks them. The load must be paused.
func (l *load) verify() {
	for _, w := range l.trackers {
		l.c.eventually("all acknowledgements for "+w.name, func(context.Context) error {
			return w.ackedUpTo(w.sentSoFar())
		})
	}
	for _, w := range l.trackers {
		l.c.eventually("the consumer of "+w.name, func(context.Context) error {
			return w.verify(l.expectedEndOffsets())
		})
	}
	l.c.eventually("committed offsets", l.verifyCommits)
	l.transactions.verify()
}

func (l *load) verifyCommits(ctx context.Context) error {
	acked := l.commits.Snapshot()
	var groups []string
	for g := range acked {
		groups = append(groups, g.Group)
	}
	fetched := l.c.admin.FetchManyOffsets(ctx, groups...)
	for g := range acked {
		o, found := fetched[g.Group].Fetched.Lookup(g.Topic, g.Partition.Partition)
		if err := errors.Join(fetched[g.Group].Err, o.Err); err != nil {
			return err
		}
		if !found {
			o.At = -1
		}
		must.OK(l.c.t, l.commits.Check(g, o.At, acked))
	}
	return nil
}

// readAgain reads all topics from the start, to check that no fault damaged records that were verified earlier. The
// load must be paused.
func (l *load) readAgain() {
	w := newTracker(l.c.t, "the final reader", l.ledger)
	defer consume(l.c.connect(kgo.ConsumeTopics(topicNames()...)), w).close()
	l.c.eventually(w.name, func(context.Context) error { return w.verify(l.expectedEndOffsets()) })
}

func (l *load) stop() {
	l.pause()
	l.transactions.stop()
	l.table.stop()
	for _, w := range l.trackers {
		w.client.close()
	}
	l.trackers = nil
}
