package storage

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
)

// LogStartOffset is the first offset that can be read.
func (l *Log) LogStartOffset() kafka.Offset { return kafka.Offset(l.logStart.Load()) }

// LogEndOffset is the offset that the next record gets.
func (l *Log) LogEndOffset() kafka.Offset { return kafka.Offset(l.logEnd.Load()) }

// HighWatermark is the offset below which every record is committed.
func (l *Log) HighWatermark() kafka.Offset { return kafka.Offset(l.highWatermark.Load()) }

// LastStableOffset is the offset below which no transaction is undecided.
func (l *Log) LastStableOffset() kafka.Offset {
	high := l.HighWatermark()
	if first, ok := l.unstable.Load().FirstOffset(high); ok {
		return min(high, max(first, l.LogStartOffset()))
	}
	return high
}

// RecoveryPoint is the offset below which every record is on disk.
func (l *Log) RecoveryPoint() kafka.Offset { return kafka.Offset(l.recovery.Load()) }

// DurableEnd is the end of the records that may be acknowledged as far as this disk is
// concerned. flush.messages bounds how many of them a power failure can take: once
// that many are not on disk, it stands at what is, until the sync that is under way
// then is done. OnDurableEnd tells of that.
func (l *Log) DurableEnd() kafka.Offset {
	// In this order: a sync meanwhile gives an end that is too low rather than too high.
	synced, end := l.RecoveryPoint(), l.LogEndOffset()
	if int64(end-synced) >= l.flushMessages() || l.Offline() != nil {
		return synced
	}
	return end
}

// syncIfDue asks for a sync if flush.messages does, which must be looked at whenever
// the log grows or the setting changes: DurableEnd counts on it.
func (l *Log) syncIfDue() {
	if end := l.LogEndOffset(); int64(end-l.RecoveryPoint()) >= l.flushMessages() {
		l.requestSync(end)
	}
}

// SetHighWatermark raises the high watermark to offset, at most to the log end
// offset, and gives what it is then. It never lowers it: only a truncation does.
func (l *Log) SetHighWatermark(offset kafka.Offset) kafka.Offset {
	for {
		// The end is loaded first: it may only grow meanwhile, or a truncation
		// lowers both under the lock and corrects what is stored here.
		truncations := l.truncations.Load()
		target := min(int64(offset), l.logEnd.Load())
		old := l.highWatermark.Load()
		if target <= old {
			return kafka.Offset(old)
		}
		if truncations&1 != 0 {
			return l.setHighWatermarkLocking(offset)
		}
		if !l.highWatermark.CompareAndSwap(old, target) {
			continue
		}
		l.dir.highWatermarksChanged.Store(true)
		if l.truncations.Load() != truncations {
			return l.setHighWatermarkLocking(offset)
		}
		return kafka.Offset(target)
	}
}

// setHighWatermarkLocking is the way beside a truncation.
func (l *Log) setHighWatermarkLocking(offset kafka.Offset) kafka.Offset {
	l.mu.Lock()
	defer l.mu.Unlock()
	end := l.logEnd.Load()
	l.highWatermark.Store(min(max(l.highWatermark.Load(), int64(offset)), end))
	return l.HighWatermark()
}

// updateUnstableLocked publishes the transactions that LastStableOffset looks at, after
// one has begun or ended.
func (l *Log) updateUnstableLocked() {
	l.producers.OnHighWatermark(l.HighWatermark())
	l.unstable.Store(l.producers.Unstable())
}

// restoreUnstableLocked is updateUnstableLocked for producers that were loaded. An abort counts only when
// it is committed: it may be that of a deposed leader, which has taken a committed transaction for hanging.
func (l *Log) restoreUnstableLocked() error {
	if high, end := l.HighWatermark(), l.LogEndOffset(); high < end {
		aborted, err := l.abortedTxns(high, end)
		if _, corrupt := errors.AsType[*segment.CorruptError](err); err != nil && !corrupt { // Readers and the cleaner meet that themselves.
			return err
		}
		l.producers.NoteUnreplicated(aborted)
	}
	l.updateUnstableLocked()
	return nil
}

// IncrementLogStartOffset moves the log start offset up to offset, at most to
// the high watermark (OFFSET_OUT_OF_RANGE beyond); a lower one changes nothing.
// Segments that lie below it are deleted by the background.
func (l *Log) IncrementLogStartOffset(offset kafka.Offset) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	before := l.LogStartOffset()
	if err := l.incrementLogStartLocked(offset); err != nil || l.LogStartOffset() == before {
		return err
	}
	if list := l.list(); len(list) > 1 && list[1].BaseOffset() <= offset || l.dir.full() {
		l.askRetention()
	}
	return nil
}

func (l *Log) incrementLogStartLocked(offset kafka.Offset) error {
	if high := l.HighWatermark(); offset > high {
		return kafka.Errorf(kerr.OffsetOutOfRange, "cannot move the log start offset of %v to %d: the high watermark is %d", l.tp, offset, high)
	}
	if offset <= l.LogStartOffset() {
		return nil
	}
	l.logStart.Store(int64(offset))
	l.epochs.TruncateFromStart(offset)
	l.dir.startOffsetsChanged.Store(true)
	l.dir.recoveryPointsChanged.Store(true) // With them the epochs are written, the second place that tells the start.
	l.checkLocked()
	return nil
}

// EndOffsetForEpoch answers where the largest epoch that is not above the given
// one ended, or NoLeaderEpoch and UnknownOffset (KIP-279).
func (l *Log) EndOffsetForEpoch(epoch kafka.LeaderEpoch) (kafka.LeaderEpoch, kafka.Offset) {
	return l.epochs.EndOffsetFor(epoch, l.LogEndOffset())
}

// EpochForOffset is the epoch of the leader that appended the record at offset.
func (l *Log) EpochForOffset(offset kafka.Offset) (kafka.LeaderEpoch, bool) {
	return l.epochs.EpochForOffset(offset)
}

// Lead begins the leader epoch of this node at the log end offset, which it gives. From
// then on nobody appends for an older epoch. The epoch's file follows with the first
// sync; an epoch without records needs none.
func (l *Log) Lead(epoch kafka.LeaderEpoch) (start kafka.Offset, err error) {
	if err := l.ready(); err != nil {
		return kafka.UnknownOffset, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.writableLocked(epoch); err != nil {
		return kafka.UnknownOffset, err
	}
	l.leaderEpoch = epoch
	start = l.LogEndOffset()
	l.epochs.Assign(epoch, start)
	l.syncIfDue() // A crash may have left records that are not on disk.
	return start, nil
}

// Follow says that another node leads in the epoch, or none: nobody appends for an
// older one from then on. An epoch that this node has led without a record never was, as
// far as the log is concerned: others may have records of older ones at these offsets.
func (l *Log) Follow(epoch kafka.LeaderEpoch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaderEpoch = max(l.leaderEpoch, epoch)
	l.epochs.TruncateFromEnd(l.LogEndOffset())
}

// Epochs returns the leader epochs that the log knows, in rising order. The last one may have no record yet.
func (l *Log) Epochs() []leaderepoch.Entry { return l.epochs.Entries() }

// LastEpoch is the leader epoch of the last record, kafka.NoLeaderEpoch if there is none.
func (l *Log) LastEpoch() kafka.LeaderEpoch {
	epoch, _ := l.EpochForOffset(l.LogEndOffset() - 1)
	return epoch
}

// writableLocked returns the error for appends in the name of that epoch's leader;
// kafka.NoLeaderEpoch is any.
func (l *Log) writableLocked(epoch kafka.LeaderEpoch) error {
	if epoch != kafka.NoLeaderEpoch && epoch < l.leaderEpoch {
		return kafka.Errorf(kerr.NotLeaderForPartition, "leader epoch %d of %v is over: it is %d", epoch, l.tp, l.leaderEpoch)
	}
	return l.readyLocked()
}
