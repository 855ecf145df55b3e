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

// load is all that clients do to a cluster. Its methods belong to the goroutine of the test.
type load struct {
	c            *cluster
	partitions   []history.Partition
	ledger       *history.Ledger
	commits      *history.Commits
	groups       int // How many have tried to commit.
	witnesses    []*witness
	transactions *transactions
	table        *table
	// pause returns when nothing is sent any more; consumers go on.
	pause func()
}

func startLoad(c *cluster) *load {
	l := &load{c: c, ledger: history.NewLedger(), commits: history.NewCommits(), transactions: startTransactions(c), table: startTable(c), pause: func() {}}
	c.t.Cleanup(l.stop)
	for topic, configs := range topics {
		c.createTopic(topic, configs)
		for p := range int32(partitionsPerTopic) {
			l.partitions = append(l.partitions, history.Partition{Topic: topic, Partition: p})
		}
	}
	for _, library := range libraries {
		w := newWitness(c.t, library.name, l.ledger)
		w.window, w.client = library.window, library.start(c, w)
		l.witnesses = append(l.witnesses, w)
		// A partition takes any sequence number from a producer that it does not know, as in Kafka: if a
		// first batch is turned away, the second must not be on its way yet.
		for _, p := range l.partitions {
			w.send(p)
		}
	}
	l.judge()
	l.resume()
	return l
}

func (c *cluster) createTopic(topic string, configs map[string]*string) {
	c.topics++
	c.eventually("a new topic", func(ctx context.Context) error {
		if _, err := c.admin.CreateTopic(ctx, partitionsPerTopic, 3, configs, topic); !errors.Is(err, kerr.TopicAlreadyExists) {
			return err
		}
		return nil
	})
}

func (l *load) resume() {
	ctx, cancel := context.WithCancel(l.c.t.Context())
	var running sync.WaitGroup
	l.pause = func() { cancel(); running.Wait() }
	every := func(interval time.Duration, do func(n int)) {
		running.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				do(n)
				time.Sleep(interval)
			}
		})
	}
	for _, w := range l.witnesses {
		every(sendInterval, func(n int) { w.send(l.partitions[n%len(l.partitions)]) })
	}
	for _, a := range l.transactions.applications {
		every(transactionInterval, func(int) { l.transactions.step(a) })
	}
	every(tableInterval, l.table.step)
	every(commitInterval, func(int) { l.commit(ctx) })
}

// commit commits for a new group each time: no later commit hides that it was lost, and none that
// was given up and arrives late overwrites it.
func (l *load) commit(ctx context.Context) {
	l.groups++
	g, offset := history.GroupPartition{Group: fmt.Sprint("group-", l.groups), Partition: l.partitions[0]}, int64(l.groups)
	var offsets kadm.Offsets
	offsets.AddOffset(g.Topic, g.Partition.Partition, offset, -1)
	l.commits.Attempt(g, offset)
	if l.c.admin.CommitAllOffsets(ctx, g.Group, offsets) == nil {
		l.commits.Acked(g, offset)
	}
}

// awaitProgress waits until each producer has, in each partition, a record acknowledged that is not yet sent.
func (l *load) awaitProgress() {
	var marks []counts
	for _, w := range l.witnesses {
		marks = append(marks, w.sentSoFar())
	}
	for i, w := range l.witnesses {
		for p := range marks[i] {
			marks[i][p]++
		}
		l.c.eventually("new acknowledgements to "+w.name, func(context.Context) error { return w.ackedUpTo(marks[i]) })
	}
	l.transactions.awaitProgress()
}

// ends gives where the partitions end if all that was sent is there once.
func (l *load) ends() counts {
	ends := counts{}
	for _, w := range l.witnesses {
		for p, n := range w.sentSoFar() {
			ends[p] += n
		}
	}
	return ends
}

// judge waits, in a pause, until everything is acknowledged and read, and compares.
func (l *load) judge() {
	for _, w := range l.witnesses {
		l.c.eventually("all acknowledgements to "+w.name, func(context.Context) error { return w.ackedUpTo(w.sentSoFar()) })
	}
	for _, w := range l.witnesses {
		l.c.eventually("the consumer of "+w.name, func(context.Context) error { return w.judge(l.ends()) })
	}
	l.c.eventually("committed offsets", l.judgeCommits)
	l.transactions.judge()
}

func (l *load) judgeCommits(ctx context.Context) error {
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
		must(l.c.t, l.commits.Check(g, o.At, acked))
	}
	return nil
}

// readAgain shows, in a pause, that no fault has harmed what was judged before it.
func (l *load) readAgain() {
	w := newWitness(l.c.t, "the last reader", l.ledger)
	defer consume(l.c.connect(kgo.ConsumeTopics(topicNames()...)), w).close()
	l.c.eventually(w.name, func(context.Context) error { return w.judge(l.ends()) })
}

func (l *load) stop() {
	l.pause()
	l.transactions.stop()
	l.table.stop()
	for _, w := range l.witnesses {
		w.client.close()
	}
	l.witnesses = nil
}
