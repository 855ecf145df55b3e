package storage

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
)

// LogStartOffset returns the first offset of the log. See also LocalLogStartOffset.
func (l *Log) LogStartOffset() kafka.Offset { return kafka.Offset(l.logStart.Load()) }

// LogEndOffset returns the offset that the next appended record will have.
func (l *Log) LogEndOffset() kafka.Offset { return kafka.Offset(l.logEnd.Load()) }

// HighWatermark returns the offset below which every record is committed.
func (l *Log) HighWatermark() kafka.Offset { return kafka.Offset(l.highWatermark.Load()) }

// LastStableOffset returns the offset below which every transaction is committed or aborted.
func (l *Log) LastStableOffset() kafka.Offset {
	high := l.HighWatermark()
	if first, ok := atomicptr.Load(&l.unstable).FirstOffset(high); ok {
		return min(high, max(first, l.LogStartOffset()))
	}
	return high
}

// RecoveryPoint returns the offset below which every record is on disk.
func (l *Log) RecoveryPoint() kafka.Offset { return kafka.Offset(l.recovery.Load()) }

// DurableEnd returns the offset below which records are durable enough to be acknowledged. It is the log end offset as
// long as fewer than flush.messages records are unsynced. Otherwise it is the recovery point, until the pending sync
// completes. Use OnChange to be notified when it advances.
func (l *Log) DurableEnd() kafka.Offset {
	// Read the recovery point before the log end offset. With this order, a concurrent sync can only make the returned
	// offset too low, which is safe.
	synced, end := l.RecoveryPoint(), l.LogEndOffset()
	if int64(end-synced) >= l.flushMessages() || l.Offline() != nil {
		return synced
	}
	return end
}

// syncIfDue requests a sync if at least flush.messages records are unsynced. It must be called whenever the log grows
// or the setting changes, or DurableEnd would stop advancing.
func (l *Log) syncIfDue() {
	if end := l.LogEndOffset(); int64(end-l.RecoveryPoint()) >= l.flushMessages() {
		l.requestSync(end)
	}
}

// SetHighWatermark raises the high watermark to offset, capped at the log end offset, and returns the resulting high
// watermark. It never lowers the high watermark. Only a truncation does that.
func (l *Log) SetHighWatermark(offset kafka.Offset) kafka.Offset {
	for {
		// A concurrent truncation may lower the log end offset after it is read here, so the high watermark could end
		// up beyond it. If the truncation counter shows such a truncation, the high watermark is corrected under the
		// log's lock.
		truncations := l.truncations.Load()
		target := min(int64(offset), l.logEnd.Load())
		old := l.highWatermark.Load()
		if target <= old {
			return kafka.Offset(old)
		}
		if truncations&1 != 0 {
			return l.setHighWatermarkSlow(offset)
		}
		if !l.highWatermark.CompareAndSwap(old, target) {
			continue
		}
		setFlag(&l.dir.highWatermarksChanged)
		if l.truncations.Load() != truncations {
			return l.setHighWatermarkSlow(offset)
		}
		return kafka.Offset(target)
	}
}

// setHighWatermarkSlow is the slow path of SetHighWatermark, used when a truncation runs concurrently.
func (l *Log) setHighWatermarkSlow(offset kafka.Offset) kafka.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	end := l.logEnd.Load()
	l.highWatermark.Store(min(max(l.highWatermark.Load(), int64(offset)), end))
	return l.HighWatermark()
}

// updateUnstableLocked refreshes the list of open and not yet replicated transactions, which LastStableOffset reads
// without a lock. It is called after a transaction has begun or ended.
func (l *Log) updateUnstableLocked() {
	l.producers.OnHighWatermark(l.HighWatermark())
	atomicptr.Store(&l.unstable, l.producers.Unstable())
}

// restoreUnstableLocked recomputes which transactions limit the last stable offset. It is called after the producer
// state is loaded.
//
// An aborted transaction still limits that offset until its marker is below the high watermark, because the marker may
// be truncated. For example, a former leader may have aborted a hanging transaction that the new leader has committed.
func (l *Log) restoreUnstableLocked() error {
	if high, end := l.HighWatermark(), l.LogEndOffset(); high < end {
		aborted, err := l.abortedTxns(high, end)
		_, corrupt := errors.AsType[*segment.CorruptError](err)
		if err != nil && !corrupt {
			// A corrupt transaction index is ignored here. Fetches and the log cleaner report it when they read it.
			return err
		}
		l.producers.TrackUnreplicated(aborted)
	}
	l.updateUnstableLocked()
	return nil
}

// IncrementLogStartOffset raises the log start offset to offset. A lower offset has no effect, and an offset above the
// high watermark returns OFFSET_OUT_OF_RANGE. Segments below the new log start offset are deleted in the background.
func (l *Log) IncrementLogStartOffset(offset kafka.Offset) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkUsable(); err != nil {
		return err
	}
	before := l.LogStartOffset()
	if err := l.incrementLogStartLocked(offset); err != nil || l.LogStartOffset() == before {
		return err
	}
	list := l.segmentList()
	hasObsoleteSegment := len(list) > 1 && list[1].BaseOffset() <= offset
	if hasObsoleteSegment || l.dir.isFull() {
		l.requestRetention()
	}
	return nil
}

func (l *Log) incrementLogStartLocked(offset kafka.Offset) error {
	if high := l.HighWatermark(); offset > high {
		return kafka.Errorf(kerr.OffsetOutOfRange,
			"cannot move the log start offset of %v to %d: the high watermark is %d", l.tp, offset, high)
	}
	if offset <= l.LogStartOffset() {
		return nil
	}
	l.logStart.Store(int64(offset))
	l.epochs.TruncateFromStart(offset)
	l.dir.startOffsetsChanged.Store(true)
	// Request a recovery point checkpoint, because that also writes the updated leader-epoch-checkpoint file. If the
	// log start offset checkpoint is corrupt, recovery falls back to the start offset of the first leader epoch.
	l.dir.recoveryPointsChanged.Store(true)
	l.assertInvariantsLocked()
	return nil
}

// EndOffsetForEpoch returns the largest known leader epoch that is not above epoch, and its end offset (KIP-279). If
// there is none, it returns kafka.NoLeaderEpoch and kafka.UnknownOffset.
func (l *Log) EndOffsetForEpoch(epoch kafka.LeaderEpoch) (kafka.LeaderEpoch, kafka.Offset) {
	return l.epochs.EndOffsetFor(epoch, l.LogEndOffset())
}

// EpochForOffset returns the leader epoch in which the record at offset was appended.
func (l *Log) EpochForOffset(offset kafka.Offset) (kafka.LeaderEpoch, bool) {
	return l.epochs.EpochForOffset(offset)
}

// Lead starts a leader epoch of this node at the log end offset, and returns that offset. From then on, appends for
// older epochs are rejected. The epoch checkpoint is written by the next sync, because an epoch without records does
// not need to be durable.
func (l *Log) Lead(epoch kafka.LeaderEpoch) (start kafka.Offset, err error) { return l.lead(epoch, 0) }

// lead implements Lead. floating is the argument of leaderepoch.Cache.SetFloating.
func (l *Log) lead(epoch, floating kafka.LeaderEpoch) (start kafka.Offset, err error) {
	if err := l.ensureWritable(); err != nil {
		return kafka.UnknownOffset, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkWritableLocked(epoch); err != nil {
		return kafka.UnknownOffset, err
	}
	l.leaderEpoch = epoch
	start = l.LogEndOffset()
	l.epochs.Assign(epoch, start)
	l.epochs.SetFloating(floating)
	// Sync if flush.messages requires it, because records that survived a process crash may be only in the page cache.
	l.syncIfDue()
	return start, nil
}

// Follow records that this node is not the leader in the given epoch. From then on, appends for older epochs are
// rejected. Follow also removes any epoch without records from the end of the leader epoch cache, because the new
// leader may have records of older epochs at those offsets.
func (l *Log) Follow(epoch kafka.LeaderEpoch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaderEpoch = max(l.leaderEpoch, epoch)
	l.epochs.SetFloating(0)
	l.epochs.TruncateFromEnd(l.LogEndOffset())
}

// Epochs returns the log's leader epochs in ascending order. The last epoch may have no records yet.
func (l *Log) Epochs() []leaderepoch.Entry { return l.epochs.Entries() }

// LastEpoch returns the leader epoch of the last record, or kafka.NoLeaderEpoch if the log is empty.
func (l *Log) LastEpoch() kafka.LeaderEpoch {
	epoch, _ := l.EpochForOffset(l.LogEndOffset() - 1)
	return epoch
}

// checkWritableLocked returns an error if the log cannot be written to on behalf of the leader of the given epoch.
// kafka.NoLeaderEpoch skips the epoch check.
func (l *Log) checkWritableLocked(epoch kafka.LeaderEpoch) error {
	if epoch != kafka.NoLeaderEpoch && epoch < l.leaderEpoch {
		return kafka.Errorf(kerr.NotLeaderForPartition, "leader epoch %d of %v is stale: the current epoch is %d",
			epoch, l.tp, l.leaderEpoch)
	}
	return l.checkReadyLocked()
}
