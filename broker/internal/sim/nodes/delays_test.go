//go:build synctests

package nodes

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/delaytag"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/streams/localstore"
)

const (
	delayTopic   = "due.delayed"
	targetTopic  = "due"
	longestDelay = 15 * time.Second
)

var delaySeeds = sim.Seeds{End: 1}

// TestDelaySeeds runs few workloads, so that many seeds are cheap. Every other seed ends with a restore.
func TestDelaySeeds(t *testing.T) {
	for seed := delaySeeds.First; seed < delaySeeds.End; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { runDelaySeed(t, seed) })
		})
	}
}

func runDelaySeed(t *testing.T, seed uint64) {
	rng := sim.NewRNG(seed)
	l := randomLayout(rng)
	if seed%2 == 1 {
		l.tier = eagerTier
		l.tier.backups = true
	}
	choices := selectFaults(rng, l, *only)
	if len(choices) == 0 {
		return
	}
	old := startCluster(t, l)
	var survivor *memstore.Store
	old.runUnderLoad(rng, []workload{keptRecords, delayedRecords, backups}, func() {
		for range rounds {
			old.injectRound(rng, choices)
		}
		survivor = old.bucket.copy()
	})
	if !l.tier.backups {
		return
	}
	old.cancel()
	old.running.Wait()
	time.Sleep(sim.Pick(rng, 0, 72*time.Hour)) // Ordinary producer IDs expire after a day.
	l.tier.restorePoint = old.pickPoint(rng, survivor)
	c := newCluster(t, l)
	c.bucket.Store = survivor
	c.restoreDuringFaults(rng)
	point, _ := old.points.Load(l.tier.restorePoint)
	for _, s := range old.scheduled {
		s.isOptional = s.isOptional || !s.ackedAt.Before(point.(acknowledged).at)
		if !s.removedAt.Before(point.(acknowledged).at) {
			s.removedAt = time.Time{}
		}
		c.scheduled = append(c.scheduled, s)
	}
	c.must(c.verifyDeliveries())
	totals.restores.Add(1)
}

// preferDelayTopics returns the delay topic or its target if they exist, and otherwise the given topic.
func (s *injection) preferDelayTopics(topic string) string {
	if s.image().IsDelayTopic(delayTopic) {
		return sim.Pick(s.RNG, delayTopic, targetTopic)
	}
	return topic
}

// scheduled is the history of one delayed record, whose value is its index in cluster.scheduled.
type scheduled struct {
	// due is the earliest time at which the record may be delivered.
	due, ackedAt time.Time
	// removedAt is the time at which its cancellation or replacement was acknowledged, if there is one.
	removedAt  time.Time
	isOptional bool
}

// delayedRecords schedules, replaces and cancels records while the clocks jump. Even a read_uncommitted consumer must
// get each record once and never early, unless it was removed.
func delayedRecords(l *load) func() error {
	l.createTopic(targetTopic, 3, map[string]*string{
		"moldau.queue.enable": new("true"), "message.timestamp.type": new("LogAppendTime"),
	})
	l.createTopic(delayTopic, 3, map[string]*string{
		"moldau.delay.target":       new(targetTopic),
		"delete.retention.ms":       new(sim.Pick(l.RNG, "1000", "1000", "86400000")),
		"min.cleanable.dirty.ratio": new("0.01"),
	})
	cl := l.client(0, kgo.ProducerLinger(0))
	_, _, err := cl.ProducerID(l.ctx) // See load.produce.
	l.must(err)
	latest := map[string]int{}
	l.repeat("scheduler", 200*time.Millisecond, func(ctx context.Context, rng sim.RNG) {
		if rng.OneIn(30) {
			l.scheduleInTransaction(ctx, rng)
		}
		first := len(l.scheduled)
		var records []*kgo.Record
		var removed []int
		for range 1 + rng.IntN(6) {
			r := l.randomSchedule(rng)
			if i, ok := latest[string(r.Key)]; ok {
				removed = append(removed, i)
				delete(latest, string(r.Key))
			}
			if r.Key != nil && r.Value != nil {
				latest[string(r.Key)] = len(l.scheduled) - 1
			}
			records = append(records, r)
		}
		l.check(cl.ProduceSync(l.ctx, records...).FirstErr())
		for i := first; i < len(l.scheduled); i++ {
			l.scheduled[i].ackedAt = time.Now()
		}
		for _, i := range removed {
			l.scheduled[i].removedAt, l.scheduled[i].isOptional = time.Now(), true
		}
		l.recordSuccess("scheduler")
	})
	l.consume("recipient", l.client(1, kgo.ConsumeTopics(targetTopic)), func(*kgo.Record) error { return nil },
		func(context.Context) { l.recordSuccess("recipient") })
	l.repeat("clocks", 2*time.Second, func(_ context.Context, rng sim.RNG) {
		l.jumpClocks(rng)
		l.recordSuccess("clocks")
	})
	return l.verifyDeliveries
}

// scheduleInTransaction schedules records without keys in a transaction that it commits, aborts or abandons.
func (l *load) scheduleInTransaction(ctx context.Context, rng sim.RNG) {
	cl := l.client(0, kgo.TransactionalID("scheduler"), kgo.TransactionTimeout(time.Second), kgo.ProducerLinger(0))
	defer cl.Close()
	if _, _, err := cl.ProducerID(ctx); err != nil || cl.BeginTransaction() != nil {
		return
	}
	first := len(l.scheduled)
	var records []*kgo.Record
	for len(records) < 4 {
		if r := l.randomSchedule(rng); r.Value != nil {
			r.Key, records = nil, append(records, r)
		}
	}
	ends := cl.ProduceSync(ctx, records...).FirstErr() == nil && !rng.OneIn(8)
	commits := ends && rng.OneIn(2)
	hasEnded := ends && cl.EndTransaction(ctx, kgo.TransactionEndTry(commits)) == nil
	for i := first; i < len(l.scheduled); i++ {
		s := &l.scheduled[i]
		s.ackedAt, s.isOptional = time.Now(), !commits || !hasEnded
		if !commits {
			s.removedAt = time.Unix(0, 0)
		}
	}
}

// randomSchedule returns a cancellation, or a delayed record that it adds to the history. The keys in use change over
// time, so that many records are never removed.
func (c *cluster) randomSchedule(rng sim.RNG) *kgo.Record {
	key := len(c.scheduled)/2 + rng.IntN(sim.Pick(rng, 3, 100))
	r := &kgo.Record{Topic: delayTopic, Partition: int32(key % partitions), Key: []byte(strconv.Itoa(key))}
	if rng.OneIn(8) {
		return r
	}
	if rng.OneIn(4) {
		r.Key = nil
	}
	delay := rng.UpTo(sim.Pick(rng, 200*time.Millisecond, longestDelay))
	due := time.Now().Add(delay)
	r.Value = []byte(strconv.Itoa(len(c.scheduled)))
	r.Headers = []kgo.RecordHeader{sim.Pick(rng,
		kgo.RecordHeader{Key: "deliver-after", Value: []byte(delay.String())},
		kgo.RecordHeader{Key: "deliver-at", Value: []byte(due.Format(time.RFC3339Nano))})}
	c.scheduled = append(c.scheduled, scheduled{due: due})
	return r
}

// jumpClocks makes the clocks of any number of running brokers wrong for a while.
func (l *load) jumpClocks(rng sim.RNG) {
	jump := sim.Pick(rng, time.Second, time.Hour, 1000*24*time.Hour, -time.Second, -time.Hour)
	// One broker may also start with a wrong clock. It keeps that time until its next start.
	l.brokers[0].bootClockError.Store(int64(sim.Pick(rng, 0, jump)))
	for _, m := range sim.Sample(rng, 1+rng.IntN(len(l.brokers)), l.brokers) {
		m.mu.Lock()
		p := m.process
		m.mu.Unlock()
		if p.probe.Load() != nil {
			p.clockError.Add(int64(jump))
			defer p.clockError.Add(-int64(jump))
			totals.clockJumps.Add(1)
		}
	}
	pause(l.working, rng.UpTo(2*time.Second))
}

func (c *cluster) verifyDeliveries() error {
	c.awaitWithin(longestDelay+recoveryBound, (*cluster).nothingWaits)
	c.await(quiescent...)
	deliveries := make([][]string, len(c.scheduled))
	for p := range int32(partitions) {
		_, batches := c.readWholeLog(kafka.TopicPartition{Topic: targetTopic, Partition: p})
		for b, err := range record.Batches(batches) {
			c.must(err)
			for r, err := range b.Records(record.DefaultMaxDecompressed) {
				c.must(err)
				i, _ := strconv.Atoi(string(r.Value))
				deliveries[i] = append(deliveries[i], fmt.Sprintf("%v by producer %x in the batch with sequence %d",
					time.UnixMilli(b.MaxTimestamp()).UTC(), int64(b.ProducerID()), b.BaseSequence()))
				if early := c.scheduled[i].due.UnixMilli() - b.MaxTimestamp(); early > 0 {
					return fmt.Errorf("delayed record %d was delivered %d ms early", i, early)
				}
			}
		}
	}
	for i, s := range c.scheduled {
		switch n := len(deliveries[i]); {
		case n > 1:
			return fmt.Errorf("delayed record %d was delivered %d times: %q", i, n, deliveries[i])
		case n == 0 && !s.isOptional:
			return fmt.Errorf("delayed record %d is lost: %+v", i, s)
		case n == 1 && !s.removedAt.IsZero() && s.removedAt.Before(s.due):
			return fmt.Errorf("delayed record %d was delivered although it was removed in time: %+v", i, s)
		}
	}
	totals.scheduled.Add(int64(len(deliveries)))
	return nil
}

func (c *cluster) nothingWaits() error {
	idle := 0
	for _, m := range c.brokers {
		if parts, serves := m.components(); serves && parts.Delays.Lost.Load()+parts.Delays.Repeated.Load() > 0 {
			c.check(fmt.Errorf("%v reports that a delayed record is lost or repeated", m))
		}
		all, _ := callBroker(c, m, delaytag.Status, struct{}{})
		for _, s := range all {
			if s.Waiting > 0 || s.Unindexed > 0 {
				return fmt.Errorf("delayed records are still waiting: %+v", s)
			}
			idle++
		}
	}
	if idle != partitions {
		return fmt.Errorf("the delay topic has %d leaders", idle)
	}
	return nil
}

// indexDisk is a localstore.DB whose stores return to a random earlier commit when they are opened again. It even
// survives the replacement of the log directories, like an index on another disk.
type indexDisk struct {
	localstore.DB
	saved *sync.Map
}

func (m *machine) openIndexes(string, *slog.Logger) (localstore.DB, error) {
	if m.isIndexBroken.Load() {
		return nil, syscall.ENOSPC
	}
	db, err := localstore.Memory("", nil)
	return indexDisk{db, &m.indexes}, err
}

func (d indexDisk) Open(name string) (localstore.Store, error) {
	store, err := d.DB.Open(name)
	if err != nil {
		return nil, err
	}
	s := indexStore{store, func(entries map[string][]byte) { d.saved.Store(name, entries) }}
	if entries, ok := d.saved.Load(name); ok {
		for key, value := range entries.(map[string][]byte) {
			s.Set([]byte(key), value)
		}
	}
	return s, nil
}

type indexStore struct {
	localstore.Store
	save func(map[string][]byte)
}

func (s indexStore) Commit() error {
	if rand.N(40) == 0 {
		entries := map[string][]byte{}
		for key, value := range s.Scan(nil, []byte{0xff}) {
			entries[string(key)] = value
		}
		s.save(entries)
	}
	return nil
}
