//go:build synctests

package nodes

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/test/harness/history"
)

const compactedTopic = "compacted"

// compactedRecords checks that every replica keeps the latest value of each key, even a replica that was offline for
// longer than the tombstone retention.
func compactedRecords(l *load) func() error {
	const producer, consumer = "producer-" + compactedTopic, "consumer-" + compactedTopic
	table := l.table
	l.createTopic(compactedTopic, 3, table.Configs())
	cl := l.client(0, kgo.ProducerBatchCompression(sim.Pick(l.RNG, kgo.NoCompression(), kgo.SnappyCompression())))
	// Request the producer ID before any fault is injected. franz-go holds a mutex during that request, and
	// testing/synctest does not advance time while a goroutine waits for a mutex.
	_, _, err := cl.ProducerID(l.ctx)
	l.must(err)
	l.repeat(producer, 500*time.Millisecond, func(_ context.Context, rng sim.RNG) {
		records := make([]*kgo.Record, 1+rng.IntN(8))
		for i := range records {
			records[i] = table.Record(rng.Int32N(partitions), rng.IntN)
		}
		for _, sent := range cl.ProduceSync(l.ctx, records...) {
			l.check(sent.Err)
			l.check(table.Acked(sent.Record))
		}
		l.recordSuccess(producer)
	})
	l.consume(consumer, l.client(1, kgo.ConsumeTopics(compactedTopic)), func(r *kgo.Record) error {
		table.Read(r)
		return nil
	}, func(context.Context) { l.recordSuccess(consumer) })
	l.reread(compactedTopic, func() func(*kgo.Record) error { return table.CheckRecord })
	if l.tier.enabled {
		l.contentInvariant.Store(new(condition(func(c *cluster) error { return c.checkNoStaleValue(table) })))
	}
	return func() error {
		// Wait an extra minute for compaction, because the log cleaner skips a log for that long after an error.
		l.awaitWithin(time.Minute+recoveryBound, func(c *cluster) error {
			return c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) (err error) {
				for i := 0; tp.Topic == compactedTopic && i < len(p.Replicas) && err == nil; i++ {
					err = c.machines[p.Replicas[i]-1].checkCompacted(tp, table)
				}
				return err
			})
		})
		return table.CheckReads()
	}
}

// checkNoStaleValue checks that the tier and the disk of a replica never combine to bring back a deleted key. They are
// compacted independently, so a later pass could hide such a state from the check at the end of the run.
func (c *cluster) checkNoStaleValue(table *history.Table) error {
	return c.eachPartition(func(tp kafka.TopicPartition, p *metadata.Partition) error {
		for i := 0; tp.Topic == compactedTopic && i < len(p.ISR); i++ {
			m := c.machines[p.ISR[i]-1]
			log, err := m.log(tp)
			if err != nil || log.Offline() != nil {
				continue
			}
			// A fault may make the replica unreadable for a while.
			if batches, err := m.readBatches(tp, 0); err == nil {
				if err := table.CheckNoStaleValue(tp.Partition, batches); err != nil {
					return fmt.Errorf("%w on %v, whose disk begins at offset %d", err, m, log.LocalLogStartOffset())
				}
			}
		}
		return nil
	})
}

// checkCompacted checks that a replica is compacted up to its log end offset, as max.compaction.lag.ms requires, and
// that it has the expected value for each key.
func (m *machine) checkCompacted(tp kafka.TopicPartition, table *history.Table) error {
	log, err := m.log(tp)
	if err != nil {
		return err
	}
	if log.FirstDirtyOffset() < log.LogEndOffset() {
		return fmt.Errorf("%v has compacted up to offset %d of %d", m, log.FirstDirtyOffset(), log.LogEndOffset())
	}
	if log.IsTiered() {
		if err := m.checkTierCompacted(tp); err != nil {
			return err
		}
	}
	batches, err := m.readBatches(tp, 0)
	if err == nil {
		_, err = table.CheckReplica(tp.Partition, batches)
	}
	return err
}

func (m *machine) checkTierCompacted(tp kafka.TopicPartition) error {
	r, err := m.replica(tp)
	if err != nil {
		return err
	}
	_, err = m.cluster.readCatalog(func(x *catalog) error {
		if cleaned, end := x.view(r).CleanedEnd, r.Log().LogEndOffset(); cleaned < end {
			return fmt.Errorf("the tier is compacted up to offset %d of %d", cleaned, end)
		}
		return nil
	})
	return err
}
