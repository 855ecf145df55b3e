//go:build synctests

package nodes

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/broker/internal/remote/backup"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/objstore/restorepoint"
	"moldau.dev/moldau/test/harness/history"
)

// acknowledged is what the clients had been promised when a backup began. Its restore point must have all of it.
type acknowledged struct {
	ends         map[history.Partition]int64
	transactions history.Committed
	at           time.Time
}

// backups requests restore points from random brokers, if the layout asks for that.
func backups(l *load) func() error {
	if !l.tier.backups {
		return func() error { return nil }
	}
	retrying := false
	l.repeat("backups", 4*time.Second, func(_ context.Context, rng sim.RNG) {
		before := acknowledged{l.ledger.AckedEndOffsets(), l.transactions.Committed(), time.Now()}
		maps.Copy(before.ends, l.table.AckedEndOffsets())
		m := sim.Pick(rng, l.brokers...)
		// Make one broker take each step late, so that transactions can commit and delayed records can be delivered
		// between the cuts of the brokers. Do not delay a retry, because a slow backup often fails when a topic is
		// created or deleted meanwhile.
		if late := sim.Pick(rng, l.brokers...); late != m && !retrying {
			// The delay ends after the cut. During the uploads, it would be a fault that outlasts the recovery.
			late.backupStepDelay.Store(int64(rng.UpTo(500 * time.Millisecond)))
			undo := sync.OnceFunc(func() { late.backupStepDelay.Store(0) })
			time.AfterFunc(5*time.Second, undo)
			defer undo()
		}
		retrying = true
		id, err := callBroker(l.cluster, m, storetag.StartBackup, struct{}{})
		if err != nil {
			return
		}
		l.points.Store(id, before)
		for pause(l.working, 500*time.Millisecond) {
			status, err := callBroker(l.cluster, m, storetag.DescribeBackups, struct{}{})
			if err != nil {
				return
			}
			if status.Running == nil {
				if slices.ContainsFunc(status.Points, func(p storetag.RestorePoint) bool { return p.ID == id }) {
					retrying = false
					totals.restorePoints.Add(1)
					l.recordSuccess("backups")
				}
				return
			}
		}
	})
	return func() error { return nil }
}

// delayBackupStep implements broker.Config.Intercept. A slow link would not do, because it also delays the commits that
// must not fall between two cuts.
func (m *machine) delayBackupStep(ctx context.Context, r *broker.ClientRequest) (none broker.Interception) {
	if delay := time.Duration(m.backupStepDelay.Load()); delay > 0 && r.Key == kmsg.DescribeCluster {
		req, _ := r.Decode()
		if _, isStep := rpc.ArgsOf(backup.Step, req); isStep {
			pause(ctx, delay)
		}
	}
	return none
}

// restoredWorkloads can continue on the topics of a restored cluster.
var restoredWorkloads = []workload{keptRecords, trimmedRecords, compactedRecords, transactions, backups}

// TestRestoreSeeds takes restore points during faults, and loses all disks at a random moment. A new cluster restores
// one of the points during further faults, and then runs the workloads again.
func TestRestoreSeeds(t *testing.T) {
	for seed := seeds.First; seed < seeds.End; seed++ {
		if tier := randomTier(seed); tier.enabled {
			tier.late, tier.backups = false, true
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) { loseAndRestore(t, sim.NewRNG(seed), tier) })
			})
		}
	}
}

func loseAndRestore(t *testing.T, rng sim.RNG, tier tierLayout) {
	l := randomLayout(rng)
	l.tier = tier
	choices := selectFaults(rng, l, *only)
	if len(choices) == 0 {
		return
	}
	old := startCluster(t, l)
	// The old cluster continues after the copy of its store, only so that its history can be verified and completed.
	var survivor *memstore.Store
	old.runUnderLoad(rng, append(slices.Clone(restoredWorkloads), groupMembers, transientTopics), func() {
		old.injectRound(rng, choices)
		copied := make(chan *memstore.Store, 1)
		time.AfterFunc(rng.UpTo(4*sessionTimeout), func() { copied <- old.bucket.copy() })
		old.injectRound(rng, choices)
		survivor = <-copied
	})
	old.cancel()
	old.running.Wait()

	l.tier.restorePoint = old.pickPoint(rng, survivor)
	c := newCluster(t, l)
	c.bucket.Store = survivor
	c.logEvent("restore %s", l.tier.restorePoint)
	c.restoreDuringFaults(rng)
	c.verifyRestored(old)
	c.runUnderLoad(rng, restoredWorkloads, func() { c.injectRound(rng, choices) })
	totals.restores.Add(1)
}

// copy returns a store with the current objects.
func (b *bucket) copy() *memstore.Store {
	store := memstore.New()
	for _, key := range b.Keys() {
		if data, ok := b.Get(key); ok {
			store.Put(key, data)
		}
	}
	return store
}

// pickPoint returns a complete restore point whose start the workload has seen. It prefers the newer ones.
func (c *cluster) pickPoint(rng sim.RNG, store *memstore.Store) string {
	catalog := restorepoint.NewCatalog(store)
	if err := catalog.Refresh(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	points := slices.DeleteFunc(catalog.Describe(), func(p storetag.RestorePoint) bool {
		_, known := c.points.Load(p.ID)
		return !known
	})
	return points[rng.IntN(1+rng.IntN(len(points)))].ID
}

// restoreDuringFaults starts the nodes. A slow store stretches the restore, so that the faults hit all of its stages.
func (c *cluster) restoreDuringFaults(rng sim.RNG) {
	choices := selectFaults(rng, c.layout,
		"kill,restart storm,pause,partition,resets,blackout,kill at a store request,pause at a store request")
	latency := rng.UpTo(200 * time.Millisecond)
	undo := c.bucket.add(storeFault{
		hook: func(ctx context.Context, _ *machine, _ memstore.Op, _ memstore.Phase) { pause(ctx, latency) },
	})
	c.boot(c.machines...)
	time.Sleep(time.Second + rng.UpTo(time.Second))
	c.injectTogether(rng, sim.Sample(rng, rng.IntN(3), choices))
	undo()
	c.await(recovered...)
}

// verifyRestored checks that the cluster has a consistent prefix of the old cluster's history, and adopts that prefix.
func (c *cluster) verifyRestored(old *cluster) {
	stored, _ := old.points.Load(c.tier.restorePoint)
	before := stored.(acknowledged)
	c.await(quiescent...)
	c.ledger = old.ledger.Prefix(c.endOffsets(keptTopic, trimmedTopic))
	for p, end := range c.endOffsets(keptTopic, trimmedTopic, compactedTopic) {
		if end < before.ends[p] {
			c.must(fmt.Errorf("records are lost: %v ends at offset %d, and had %d before the backup",
				p, end, before.ends[p]))
		}
	}
	c.table, c.transactions = old.table.Prefix(c.endOffsets(compactedTopic)), old.transactions
	for p := range int32(partitions) {
		_, err := c.readBack(history.Partition{Topic: keptTopic, Partition: p}, 0)
		c.must(err)
		_, batches := c.readWholeLog(kafka.TopicPartition{Topic: compactedTopic, Partition: p})
		_, err = c.table.CheckReplica(p, batches)
		c.must(err)
	}
	var outcome history.Outcome
	c.await(func(*cluster) (err error) {
		ctx, cancel := context.WithTimeout(c.ctx, 3*sessionTimeout)
		defer cancel()
		outcome, err = c.transactions.ReadOutcome(ctx,
			func(opts ...kgo.Opt) *kgo.Client { return c.client(0, opts...) })
		return err
	})
	c.must(c.transactions.RollBack(outcome, before.transactions))
	c.await((*cluster).offsetsWithinLogs)
}

// brokerWith returns a broker that has a replica of a partition.
func (c *cluster) brokerWith(topic string, partition int32) *machine {
	return c.machines[c.image().Partition(kafka.TopicPartition{Topic: topic, Partition: partition}).Replicas[0]-1]
}

// readWholeLog returns the log start offset and the batches of one replica. It retries, because a preferred leader
// election can make the metadata of the tier unavailable even in an idle cluster.
func (c *cluster) readWholeLog(tp kafka.TopicPartition) (start kafka.Offset, batches []byte) {
	c.await(func(*cluster) error {
		m := c.brokerWith(tp.Topic, tp.Partition)
		log, err := m.log(tp)
		if err == nil {
			start = log.LogStartOffset()
			batches, err = m.readBatches(tp, start)
		}
		return err
	})
	return start, batches
}

func (c *cluster) endOffsets(topics ...string) map[history.Partition]int64 {
	ends := map[history.Partition]int64{}
	for _, topic := range topics {
		for p := range int32(partitions) {
			log, err := c.brokerWith(topic, p).log(kafka.TopicPartition{Topic: topic, Partition: p})
			c.must(err)
			ends[history.Partition{Topic: topic, Partition: p}] = int64(log.LogEndOffset())
		}
	}
	return ends
}

// offsetsWithinLogs checks that the group of groupMembers has no committed offset beyond the records.
func (c *cluster) offsetsWithinLogs() error {
	offsets, err := c.admin.FetchOffsets(c.ctx, "members")
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil
	}
	for p, end := range c.endOffsets(keptTopic) {
		if o, ok := offsets.Lookup(p.Topic, p.Partition); ok && o.At > end {
			return fmt.Errorf("the committed offset %d of %v is beyond the end offset %d", o.At, p, end)
		}
	}
	return err
}
