package storage

import (
	"cmp"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// A truncation has two phases. The first phase atomically updates the in-memory state. After it, the log has its new
// end offset, and records above that offset are no longer read, awaited or considered durable.
//
// The second phase changes the files in several idempotent steps, any of which may fail or be interrupted by a crash.
// Appends are rejected until the last step is durable, and the next operation on the log resumes the truncation. After
// a crash, the log has no gaps and ends somewhere between the new and the old end offset, so the truncation can simply
// be requested again.

// errTruncating is returned by appends while a truncation is unfinished.
var errTruncating = kafka.Errorf(kerr.KafkaStorageError, "a truncation of the log is not finished")

// TruncateTo removes all records at and above offset, including the whole batch that contains offset. A follower calls
// it when the leader's epochs show that its log has diverged. The high watermark is capped at the new log end offset.
// An offset at or above the log end offset has no effect, and an offset below the log start offset empties the log. The
// truncation is durable when TruncateTo returns nil. It fails with ErrDamaged while the segment that contains offset
// awaits the repair of earlier records.
func (l *Log) TruncateTo(offset kafka.Offset) error {
	return l.TruncateAsFollower(offset, kafka.NoLeaderEpoch)
}

// TruncateAsFollower is like TruncateTo, but returns NOT_LEADER_OR_FOLLOWER if the log has seen an epoch newer than
// currentLeaderEpoch, because this node may have become the leader.
func (l *Log) TruncateAsFollower(offset kafka.Offset, currentLeaderEpoch kafka.LeaderEpoch) error {
	return l.truncate(currentLeaderEpoch, func() error { return l.beginTruncationLocked(offset) })
}

// TruncateFullyAndStartAt removes all records and restarts the log at offset. A follower calls it when its log ends
// below the leader's log start offset.
func (l *Log) TruncateFullyAndStartAt(offset kafka.Offset) error {
	return l.RestartAsFollower(offset, kafka.NoLeaderEpoch)
}

// RestartAsFollower is like TruncateFullyAndStartAt, but returns NOT_LEADER_OR_FOLLOWER if the log has seen an epoch
// newer than currentLeaderEpoch.
func (l *Log) RestartAsFollower(offset kafka.Offset, currentLeaderEpoch kafka.LeaderEpoch) error {
	return l.truncate(currentLeaderEpoch, func() error { return l.beginFullTruncationLocked(offset) })
}

func (l *Log) truncate(epoch kafka.LeaderEpoch, beginLocked func() error) error {
	if err := l.ensureWritable(); err != nil {
		return err
	}
	l.mu.Lock()
	err := l.checkWritableLocked(epoch)
	if err == nil {
		err = beginLocked()
	}
	l.mu.Unlock()
	if _, corrupt := errors.AsType[*segment.CorruptError](err); corrupt {
		return l.readError(err) // The log is unchanged, so the truncation can be repeated after a repair.
	}
	if err != nil {
		return l.ioError("truncate", err)
	}
	return l.ensureWritable()
}

// ensureWritable returns an error if the log cannot be written to. It first finishes any interrupted truncation, which
// blocks on syncs.
func (l *Log) ensureWritable() error {
	if !l.isTruncating() {
		return l.checkUsable()
	}
	return l.ioError("truncate", l.finishTruncation())
}

// checkReadyLocked returns an error if the log cannot be written to, including while a truncation is unfinished. The
// caller must hold l.mu and should have called ensureWritable before locking.
func (l *Log) checkReadyLocked() error {
	if l.isTruncating() {
		return errTruncating
	}
	return l.checkUsable()
}

// isTruncating reports whether a truncation is unfinished.
func (l *Log) isTruncating() bool { return l.truncations.Load()&1 != 0 }

func (l *Log) beginTruncationLocked(offset kafka.Offset) error {
	list := l.segmentList()
	if offset >= l.LogEndOffset() {
		return nil
	}
	switch {
	case offset < l.LocalLogStartOffset(), offset == list[0].BaseOffset() && !l.HasOffloaded():
		// The log cannot end among its offloaded records, because it has no producer state for that offset.
		return l.beginFullTruncationLocked(min(offset, l.LogStartOffset()))
	}
	keep := floorSegmentIndex(list, offset) + 1
	if err := l.checkRetainedDamage(list[keep-1], offset); err != nil {
		return err
	}
	end, err := list[keep-1].Truncate(offset)
	if err != nil {
		return err
	}
	end = max(end, l.LogStartOffset())
	l.truncations.Add(1)
	l.highWatermark.Store(min(l.highWatermark.Load(), int64(end)))
	l.recovery.Store(min(l.recovery.Load(), int64(end)))
	l.cleaned.Store(min(l.cleaned.Load(), int64(end)))
	l.logEnd.Store(int64(end))
	l.truncated = list[keep:]
	atomicptr.Store(&l.segments, new(slices.Clone(list[:keep])))
	l.epochs.TruncateFromEnd(end)
	l.invalidateProducersLocked()
	l.failTruncatedWaiters(end)
	l.assertInvariantsLocked()
	return nil
}

// checkRetainedDamage returns an error if known damage below offset prevents the truncation of a segment. A truncation
// rebuilds the producer state from the batches that remain, so it waits for their repair. If there will be none, the
// batches must at least be separable, because a failure in the second phase takes the log directory offline.
func (l *Log) checkRetainedDamage(s *segment.Segment, offset kafka.Offset) error {
	d := s.Damage()
	switch {
	case d == nil || len(d.Ranges) == 0 || d.Ranges[0].Start >= offset:
		return nil
	case !d.Unrepairable:
		return l.damagedReadError(s, d.Ranges[0].Start)
	default:
		return s.ForEachBatch(s.BaseOffset(), func(b record.Batch) (bool, error) {
			return b.NextOffset() < offset, nil
		})
	}
}

func (l *Log) beginFullTruncationLocked(offset kafka.Offset) error {
	next := segment.New(l.path, offset, l.dir.env.nowMs())
	next.MarkNoTxnIndex()
	l.truncations.Add(1)
	l.truncated = l.segmentList()
	atomicptr.Store(&l.segments, &[]*segment.Segment{next})
	// Reset the recovery point, because a crash during the full truncation may leave any of the old segments missing.
	l.recovery.Store(0)
	l.cleaned.Store(0)
	l.logStart.Store(int64(offset))
	l.highWatermark.Store(int64(offset))
	l.logEnd.Store(int64(offset))
	atomicptr.Store(&l.unstable, nil)
	l.epochs.Clear()
	l.invalidateProducersLocked()
	l.failTruncatedWaiters(offset)
	return nil
}

// invalidateProducersLocked marks the producer state as stale after a truncation, so that it is reloaded. If there are
// no producers, no reload is needed.
func (l *Log) invalidateProducersLocked() {
	if !l.producers.IsEmpty() {
		l.producers.SetMapEndOffset(kafka.UnknownOffset)
	}
}

// finishTruncation performs the remaining on-disk steps of a truncation, if one is unfinished. It also returns an error
// if the log is offline or closed.
func (l *Log) finishTruncation() error {
	if err := l.checkUsable(); err != nil || !l.isTruncating() {
		return err
	}
	l.fileOpsMu.Lock()
	defer l.fileOpsMu.Unlock()
	l.mu.Lock() // Wait for a concurrent caller to complete the in-memory phase of the truncation.
	begun := l.isTruncating()
	l.mu.Unlock()
	if !begun {
		return l.checkUsable()
	}
	// Lower the checkpoints first. Otherwise recovery would report the truncated records as missing.
	if err := l.dir.lowerRecoveryPoint(l); err != nil {
		return err
	}
	if err := l.dir.lowerCleanerOffset(l); err != nil {
		return err
	}
	if err := cmp.Or(l.finishSwapLocked(), l.checkUsable()); err != nil {
		return err
	}
	if err := l.removePending(); err != nil {
		// Remove the files of segments that retention has already deleted, because the truncated log may create
		// segments with the same names.
		return err
	}
	if err := l.removeTruncated(); err != nil {
		return err
	}
	// Sync the removals before truncating the last segment. Otherwise a crash could leave a gap after it.
	if err := l.syncDirEntries(); err != nil {
		return err
	}
	l.mu.Lock()
	err := l.truncateFilesLocked()
	l.mu.Unlock()
	if err != nil {
		return err
	}
	// Sync the truncation, so that a crash cannot restore records that overlap new ones.
	if err := l.activeSegment().Sync(); err != nil {
		return err
	}
	if err := l.activeSegment().SyncIndexes(); err != nil {
		return err
	}
	if err := l.syncDirEntries(); err != nil {
		return err
	}
	// Lower the checkpointed log start offset only after the old segment files are durably truncated. Otherwise
	// previously deleted records could become readable again after a crash.
	if err := l.dir.lowerLogStart(l); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endTruncationLocked()
	return l.checkUsable()
}

// removeTruncated removes the files of the truncated segments, newest first.
func (l *Log) removeTruncated() error {
	for n := len(l.truncated); n > 0; n = len(l.truncated) {
		if err := l.truncated[n-1].Remove(); err != nil {
			return err
		}
		l.truncated = l.truncated[:n-1]
		l.dirEntries.Changed(l.dir.disk)
	}
	return nil
}

// truncateFilesLocked truncates the active segment's files to the log end offset and reloads the producer state up to
// that offset.
func (l *Log) truncateFilesLocked() error {
	if err := l.checkUsable(); err != nil {
		return err
	}
	if err := l.activeSegment().TruncateFiles(l.limitsLocked()); err != nil {
		return err
	}
	end := l.LogEndOffset()
	from, err := l.producers.Load(noDirSyncFS{l.dir.disk}, l.Dir(), l.LogStartOffset(), end, l.dir.env.nowMs())
	if err != nil {
		return err
	}
	if err := l.replayInto(l.producers, from, end); err != nil {
		return err
	}
	l.dirEntries.Changed(l.dir.disk)
	return l.restoreUnstableLocked()
}

func (l *Log) endTruncationLocked() {
	if l.Size() == 0 {
		// The truncated log is empty and so has no unsynced records. Move the recovery point to the log end offset.
		l.recovery.Store(l.logEnd.Load())
	}
	l.truncated = nil
	l.truncations.Add(1)
	l.dir.highWatermarksChanged.Store(true)
	l.dir.startOffsetsChanged.Store(true)
	l.dir.recoveryPointsChanged.Store(true)
	l.assertInvariantsLocked()
}

// restartLocked empties a log that is being opened, so that it starts and ends at offset.
func (l *Log) restartLocked(offset kafka.Offset) error {
	if err := l.beginFullTruncationLocked(offset); err != nil {
		return err
	}
	if err := l.removeTruncated(); err != nil {
		return err
	}
	if err := l.truncateFilesLocked(); err != nil {
		return err
	}
	l.endTruncationLocked()
	return nil
}

// noDirSyncFS wraps a file system and skips directory syncs. It is used when the caller syncs the directory later or
// needs no sync.
type noDirSyncFS struct{ vfs.FS }

// SyncDir skips the directory sync and returns nil.
func (noDirSyncFS) SyncDir(string) error { return nil }
