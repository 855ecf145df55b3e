package replica

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/record"
)

// The leader of a mirrored partition gets its batches from package mirror, and refuses all others (ADR 24). Every
// change of the topic's state begins a new leader epoch, so the state is constant within an epoch.

// epochRulesOf returns the rules that the mirror state in an image sets for a partition.
func epochRulesOf(image *metadata.Image, tp kafka.TopicPartition) *epochRules {
	t := image.MirroredTopic(tp.Topic)
	if t.State == "" {
		return &kafkaRules
	}
	rules := &epochRules{
		lead:               leadMirrored,
		writeErr:           t.CheckWritable(tp.Topic),
		truncatesCommitted: true,
		needsAllReplicas:   t.State == mirrortag.Truncating,
		// A failback truncates a log only after its local transactions have ended.
		dropsLateMarkers: t.State.IsReadOnly() && t.State != mirrortag.Unreadable && !t.IsUntouched,
	}
	if t.State == mirrortag.Stopping {
		rules.writeErr = kerr.NotLeaderForPartition // The partition is about to become writable, so clients retry.
	}
	if !t.EndsLocalTransactions() {
		rules.markerErr = rules.writeErr
	}
	return rules
}

// leadMirrored implements epochRules.lead for a topic that is or was mirrored.
func leadMirrored(log *storage.Log, epoch kafka.LeaderEpoch, image *metadata.Image) (kafka.Offset, error) {
	tp := log.TopicPartition()
	t := image.MirroredTopic(tp.Topic)
	if t.AppendsLocally() {
		start, err := log.Lead(epoch)
		if err != nil || t.OwnEpoch == 0 {
			return start, err
		}
		ambiguousIDs, _ := image.AmbiguousProducerIDs()
		return start, log.EndMirroring(epoch, t.OwnEpoch, t.SinceMs, ambiguousIDs)
	}
	if t.State == mirrortag.Truncating {
		if ends := image.MirrorDetails(tp.Topic).TruncateTo; int(tp.Partition) < len(ends) {
			log.Follow(epoch)
			if err := log.TruncateCommitted(ends[tp.Partition], epoch); err != nil {
				return kafka.UnknownOffset, err
			}
		}
	}
	return log.LeadMirror(epoch)
}

// AppendMirrored appends complete batches of the source unchanged. epoch must be a leader epoch of this node in the
// state Mirroring, and must be above the epochs of the batches. The errors are those of storage.Log.AppendAsFollower.
//
// It refuses the references of diskless topics, with which a source could expose the records of other local topics.
func (r *Replica) AppendMirrored(batches []byte, epoch kafka.LeaderEpoch) error {
	for b, err := range record.Batches(batches) {
		if err != nil {
			return err
		}
		if b.IsReference() {
			return fmt.Errorf("the source has sent a diskless reference instead of the records at offset %d: "+
				"check that all its brokers support diskless topics", b.BaseOffset())
		}
	}
	return r.writeMirrored(epoch, func() error {
		start := r.Log().LogStartOffset()
		if err := r.alignEmptyLog(batches, epoch); err != nil {
			return err
		}
		return r.writeLog(func(l *storage.Log) error {
			info, err := l.AppendAsFollower(batches, epoch)
			if err != nil {
				return err
			}
			r.recordAppend(len(batches), info.FirstOffset, info.LastOffset, false)
			r.clientBytes.Add(int64(len(batches)))
			if l.LogStartOffset() >= start {
				return nil
			}
			// The first batch begins with records that the source has deleted. Consumers must not see them.
			l.SetHighWatermark(start)
			return l.IncrementLogStartOffset(start)
		})
	})
}

// SkipMirrored empties the log and continues it at the source's log start offset, which is beyond its end. It fails
// while a backup or an Iceberg table needs the records. epoch is as for AppendMirrored.
func (r *Replica) SkipMirrored(start kafka.Offset, epoch kafka.LeaderEpoch) error {
	return r.writeMirrored(epoch, func() error {
		if r.deletionLimit() < r.Log().LastStableOffset() {
			return errors.New("the source has deleted records that a backup or an Iceberg table has not read here yet")
		}
		return r.writeLog(func(l *storage.Log) error { return l.RestartAsFollower(start, epoch) })
	})
}

// FollowSourceStart raises the log start offset towards the source's, as far as that is possible now.
func (r *Replica) FollowSourceStart(start kafka.Offset, epoch kafka.LeaderEpoch) error {
	if start <= r.Log().LogStartOffset() {
		return nil
	}
	return r.AdvanceLogStart(epoch, min(start, r.deletionLimit()))
}

// ExceedsRetention reports whether retention.ms or retention.bytes would delete a segment if the partition were
// writable. If in doubt, it reports true.
func (r *Replica) ExceedsRetention(now time.Time) bool {
	log := r.Log()
	c, start := log.Config(), log.LogStartOffset()
	if !c.Cleanup.Delete || start >= log.HighWatermark() {
		return false
	}
	var size, timestampMs int64
	var err error
	if log.HasOffloaded() {
		timestampMs, err = r.TimestampAt(start)
	} else {
		size, timestampMs, err = log.OldestSegment()
	}
	if c.RetentionBytes >= 0 && r.TotalSize()-size >= c.RetentionBytes {
		return true
	}
	return c.RetentionMs >= 0 && (err != nil || timestampMs < now.UnixMilli()-c.RetentionMs)
}

// deletionLimit returns the offset below which records may be deleted.
func (r *Replica) deletionLimit() kafka.Offset {
	return min(r.Log().HighWatermark(), r.Log().Limit(storage.Retention))
}

func (r *Replica) writeMirrored(epoch kafka.LeaderEpoch, write func() error) error {
	if _, err := r.checkAppend(epoch, AcksAll); err != nil {
		return err
	}
	if err := write(); err != nil {
		r.onAppendError()
		return err
	}
	r.moveHighWatermark()
	r.wakeFetches()
	return nil
}

// CheckReplicated returns an error unless every replica that can be elected cleanly has exactly this leader's log. A
// follower proves that by a fetch in the given leader epoch.
//
// A truncation needs all replicas. The leader epochs do not always tell a replica that returns later to discard its
// records, and it could win an election because its log is the longest.
func (r *Replica) CheckReplicated(epoch kafka.LeaderEpoch) error {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if err := cmp.Or(r.core.CheckLeader(), r.core.CheckEpoch(epoch)); err != nil {
		return err
	}
	if r.rules().needsAllReplicas {
		for _, id := range r.core.Registration().Replicas {
			if !r.core.InISR(id) {
				return fmt.Errorf("broker %d must truncate its replica too; start it or decommission it", id)
			}
		}
	}
	if err := r.core.CheckEnoughReplicas(r.Log().Config().MinInSyncReplicas); err != nil {
		return err
	}
	end := r.Log().LogEndOffset()
	least, ok := r.core.HighWatermark(end, r.limits(), r.manager.now())
	if !ok || min(least, r.Log().HighWatermark()) < end {
		return kafka.Errorf(kerr.OffsetNotAvailable, "the in-sync replicas have not confirmed the leader's log yet")
	}
	return nil
}
