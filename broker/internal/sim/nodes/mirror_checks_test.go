//go:build synctests

package nodes

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/test/harness/history"
)

// logCopy is the content of one replica.
type logCopy struct {
	start, committed, end kafka.Offset
	batches               []byte
	epochs                []leaderepoch.Entry
}

func (m *machine) copyLog(tp kafka.TopicPartition) (logCopy, error) {
	log, err := m.log(tp)
	if err != nil {
		return logCopy{}, err
	}
	l := logCopy{start: log.LogStartOffset(), committed: log.HighWatermark(), end: log.LogEndOffset()}
	l.epochs = log.Epochs()
	l.batches, err = m.readBatches(tp, l.start)
	return l, cmp.Or(err, log.Offline())
}

func (c *cluster) copyLeaderLog(tp kafka.TopicPartition) (logCopy, error) {
	if m := c.leader(tp.Topic, tp.Partition); m != nil {
		return m.copyLog(tp)
	}
	return logCopy{}, fmt.Errorf("there is no leader in %s", c.name)
}

// between returns the batches that have offsets in [from, to), by their base offsets.
func (l logCopy) between(from, to kafka.Offset) map[kafka.Offset]record.Batch {
	all := map[kafka.Offset]record.Batch{}
	for b := range record.Batches(l.batches) {
		if max(b.BaseOffset(), from) < min(b.NextOffset(), to) {
			all[b.BaseOffset()] = b
		}
	}
	return all
}

// compareOverlap compares a mirror's log with the committed batches of the source, where both have the offsets.
func compareOverlap(topic string, source, mirror logCopy) error {
	from, to := max(source.start, mirror.start), min(source.committed, mirror.end)
	originals := source.between(from, to)
	for offset, got := range mirror.between(from, to) {
		want := originals[offset]
		switch {
		case bytes.Equal(got, want), isCompacted(topic) && (want == nil || differByCompaction(got, want)):
		case want == nil:
			return fmt.Errorf("the source lacks the batch %v", got)
		case isCompacted(topic) && beginSameEpoch(got, want):
		default:
			return fmt.Errorf("the batch %v is %v in the source", got, want)
		}
	}
	return compareFailovers(source, mirror, from, to)
}

// beginSameEpoch reports whether one of two batches at the same offset is the placeholder that a mirror writes for the
// other. A fetch does not return placeholders, so a mirror knows only their first offset and their epoch. After a
// failover, that mirror is the source. The other batch may still have its records, because the mirror may have fetched
// from a replica whose compaction was further ahead.
func beginSameEpoch(a, b record.Batch) bool {
	isOfMirror := func(b record.Batch) bool { return segment.IsPlaceholder(b) && b.LastOffsetDelta() == 0 }
	hasPlaceholder := isOfMirror(a) || isOfMirror(b)
	return hasPlaceholder && a.LeaderEpoch() == b.LeaderEpoch()
}

// compareFailovers checks that each epoch after a failover begins at the same offset in both logs, where both have the
// offsets around it. A later failback relies on that.
func compareFailovers(source, mirror logCopy, from, to kafka.Offset) error {
	if want, got := source.failovers(from, to), mirror.failovers(from, to); !slices.Equal(got, want) {
		return fmt.Errorf("the failovers are at the offsets %v, and at %v in the source", got, want)
	}
	return nil
}

// failovers returns the offsets in (from, to) at which the leader epoch rises by more than elections would raise it.
func (l logCopy) failovers(from, to kafka.Offset) (offsets []kafka.Offset) {
	for i := 1; i < len(l.epochs); i++ {
		e := l.epochs[i]
		if from < e.StartOffset && e.StartOffset < to && e.Epoch-l.epochs[i-1].Epoch >= kafka.RestoreEpochGap {
			offsets = append(offsets, e.StartOffset)
		}
	}
	return offsets
}

// differByCompaction reports whether two batches agree in the fields that compaction keeps.
func differByCompaction(a, b record.Batch) bool {
	return a.LastOffset() == b.LastOffset() && a.LeaderEpoch() == b.LeaderEpoch() &&
		(a.Count() == 0 || b.Count() == 0 || a.ProducerID() == b.ProducerID() && a.BaseSequence() == b.BaseSequence())
}

func (c *cluster) eachUserPartition(check func(kafka.TopicPartition) error) error {
	return c.eachPartition(func(tp kafka.TopicPartition, _ *metadata.Partition) error {
		if kafka.IsInternal(tp.Topic) {
			return nil
		}
		return check(tp)
	})
}

// watchPrefix makes checkPrefixOf the contentInvariant.
func (c *cluster) watchPrefix(source *cluster) {
	c.contentInvariant.Store(new(condition(func(*cluster) error { return c.checkPrefixOf(source) })))
}

// checkPrefixOf checks that each replica is a prefix of the source's log. It skips the logs that a fault has made
// unreadable.
func (c *cluster) checkPrefixOf(source *cluster) error {
	// While a node is missing, the simulation may take a former leader for the current one.
	knowsLeaders := source.allServing() == nil && source.allInSync() == nil
	return c.eachUserPartition(func(tp kafka.TopicPartition) error {
		if !c.image().MirroredTopic(tp.Topic).State.IsReadOnly() {
			return nil // A promotion appends abort markers.
		}
		want, err := source.copyLeaderLog(tp)
		if err != nil {
			return nil
		}
		for _, m := range c.brokers {
			got, err := m.copyLog(tp)
			if err != nil {
				continue
			}
			if knowsLeaders && got.end > want.end {
				return fmt.Errorf("not a prefix: %v ends at offset %d, and the source at %d", m, got.end, want.end)
			}
			if err := compareOverlap(tp.Topic, want, got); err != nil {
				return fmt.Errorf("not a prefix: on %v %w", m, err)
			}
		}
		return nil
	})
}

// isCopiedTo checks that the leaders of the mirror have the same logs as those of this cluster.
func (c *cluster) isCopiedTo(mirror *cluster) error {
	return c.eachUserPartition(func(tp kafka.TopicPartition) error {
		want, sourceErr := c.copyLeaderLog(tp)
		got, mirrorErr := mirror.copyLeaderLog(tp)
		switch err := cmp.Or(sourceErr, mirrorErr); {
		case err != nil:
			return err
		case got.start < want.start || got.committed != want.end:
			return fmt.Errorf("the source has [%d, %d), and the mirror [%d, %d)",
				want.start, want.end, got.start, got.committed)
		case isCompacted(tp.Topic):
			return history.CompareCompacted(want.batches, got.batches)
		}
		return compareOverlap(tp.Topic, want, got)
	})
}

// readCommitted reads all partitions from random replicas. It waits until no transaction is open.
func (c *cluster) readCommitted(rng sim.RNG) (all []*kgo.Record) {
	c.await(func(*cluster) error {
		all = nil
		return c.eachUserPartition(func(tp kafka.TopicPartition) error {
			records, err := c.readPartition(rng, tp)
			all = append(all, records...)
			return err
		})
	})
	return all
}

func (c *cluster) readPartition(rng sim.RNG, tp kafka.TopicPartition) (all []*kgo.Record, _ error) {
	log, err := c.copyLeaderLog(tp)
	at := kgo.ProcessFetchPartitionOpts{
		Topic: tp.Topic, Partition: tp.Partition, Offset: int64(log.start), IsolationLevel: kgo.ReadCommitted(),
	}
	for began := time.Now(); err == nil && at.Offset < int64(log.end); {
		m, fetched := c.fetchFromReplica(c.ctx, rng, c.operator, at)
		if fetched == nil || time.Since(began) > recoveryBound {
			return nil, fmt.Errorf("cannot fetch offset %d from %v", at.Offset, m)
		}
		result, next := kgo.ProcessFetchPartition(at, fetched, kgo.DefaultDecompressor(), nil)
		all, at.Offset, err = append(all, result.Records...), next, result.Err
	}
	return all, err
}

// noOpenTransactions checks the last stable offset of each replica.
func (c *cluster) noOpenTransactions() error {
	return c.eachUserPartition(func(tp kafka.TopicPartition) error {
		for _, m := range c.brokers {
			if log, err := m.log(tp); err == nil && log.LastStableOffset() < log.HighWatermark() {
				return fmt.Errorf("stuck last stable offset: %d on %v", log.LastStableOffset(), m)
			}
		}
		return nil
	})
}

// groupOffsets returns the committed offsets of mirroredGroup that are not 0.
func (c *cluster) groupOffsets() map[kafka.TopicPartition]int64 {
	offsets := map[kafka.TopicPartition]int64{}
	c.await(func(*cluster) error {
		fetched, err := c.admin.FetchOffsets(c.ctx, mirroredGroup)
		if errors.Is(err, kerr.GroupIDNotFound) {
			return nil
		}
		for _, o := range fetched.Sorted() {
			offsets[kafka.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = o.At
		}
		return cmp.Or(err, fetched.Error())
	})
	maps.DeleteFunc(offsets, func(_ kafka.TopicPartition, at int64) bool { return at <= 0 })
	return offsets
}

// verifyHistory checks the records and the group offsets of an idle cluster.
func (c *cluster) verifyHistory(rng sim.RNG, h *mirrorHistory) {
	c.logEvent("verify")
	c.await(quiescent...)
	c.await((*cluster).noOpenTransactions)
	records, offsets := c.readCommitted(rng), c.groupOffsets()
	c.must(h.check(records))
	for _, r := range records {
		id := identify(r)
		if _, ok := h.consumed.Load(id); !ok && id.offset < offsets[id.partition] {
			c.must(fmt.Errorf("the group skips %v: it has committed offset %d", id, offsets[id.partition]))
		}
	}
}
