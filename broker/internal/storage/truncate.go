package storage

import (
	"cmp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// A truncation has two parts. It begins in memory, all at once or not at all: from then on
// the log ends where it will, and nothing above is read, waited for or vouched for. Then it
// is finished on disk, step by step, and any step may fail, or the node. Until the last one
// is durable nothing is appended, and whoever uses the log next goes on with it: each step
// can be repeated. After a crash the log ends somewhere between the old end and the new one,
// without a gap, as if the truncation had not been asked for yet.

// errTruncating answers those who would append meanwhile.
var errTruncating = kafka.Errorf(kerr.KafkaStorageError, "a truncation of the log is not finished")

// TruncateTo drops all records at and above offset, and with them a batch that
// offset lies in: a follower does so when its leader's epochs show that its own
// tail was never committed. The high watermark goes no higher than the new end.
// An offset at or above the end changes nothing; one below the log start offset
// empties the log. It is durable when it returns nil.
func (l *Log) TruncateTo(offset kafka.Offset) error {
	return l.TruncateAsFollower(offset, kafka.NoLeaderEpoch)
}

// TruncateAsFollower is TruncateTo in the name of that epoch's leader:
// NOT_LEADER_OR_FOLLOWER if the log has seen a newer one, as this node may lead by now.
func (l *Log) TruncateAsFollower(offset kafka.Offset, currentLeaderEpoch kafka.LeaderEpoch) error {
	return l.truncate(currentLeaderEpoch, func() error { return l.beginTruncationLocked(offset) })
}

// TruncateFullyAndStartAt drops everything and begins anew at offset: a follower
// does so when its leader has no record that follows its own.
func (l *Log) TruncateFullyAndStartAt(offset kafka.Offset) error {
	return l.RestartAsFollower(offset, kafka.NoLeaderEpoch)
}

// RestartAsFollower is TruncateFullyAndStartAt in the name of that epoch's leader.
func (l *Log) RestartAsFollower(offset kafka.Offset, currentLeaderEpoch kafka.LeaderEpoch) error {
	return l.truncate(currentLeaderEpoch, func() error { return l.beginAnewLocked(offset) })
}

func (l *Log) truncate(epoch kafka.LeaderEpoch, beginLocked func() error) error {
	if err := l.ready(); err != nil {
		return err
	}
	l.mu.Lock()
	err := l.writableLocked(epoch)
	if err == nil {
		err = beginLocked()
	}
	l.mu.Unlock()
	if err != nil {
		return l.ioError("truncate", err)
	}
	return l.ready()
}

// ready returns the error for a log that cannot be written to. It finishes a truncation that
// an error has interrupted, and then blocks for syncs.
func (l *Log) ready() error {
	if !l.truncating() {
		return l.usable()
	}
	return l.ioError("truncate", l.finishTruncation())
}

// readyLocked is ready for those who hold the lock, and called ready before.
func (l *Log) readyLocked() error {
	if l.truncating() {
		return errTruncating
	}
	return l.usable()
}

// truncating reports whether there is a truncation to be finished.
func (l *Log) truncating() bool { return l.truncations.Load()&1 != 0 }

func (l *Log) beginTruncationLocked(offset kafka.Offset) error {
	list := l.list()
	if offset >= l.LogEndOffset() {
		return nil
	}
	if offset <= list[0].BaseOffset() || offset < l.LogStartOffset() {
		return l.beginAnewLocked(offset)
	}
	keep := floor(list, offset) + 1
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
	l.segments.Store(new(slices.Clone(list[:keep])))
	l.epochs.TruncateFromEnd(end)
	l.forgetProducersLocked()
	l.failWaiters(end)
	l.checkLocked()
	return nil
}

func (l *Log) beginAnewLocked(offset kafka.Offset) error {
	next := segment.New(l.path, offset, l.dir.env.nowMs())
	next.NoTxnIndex()
	l.truncations.Add(1)
	l.truncated = l.list()
	l.segments.Store(&[]*segment.Segment{next})
	l.recovery.Store(0) // Of the old records any may be gone.
	l.cleaned.Store(0)
	l.logStart.Store(int64(offset))
	l.highWatermark.Store(int64(offset))
	l.logEnd.Store(int64(offset))
	l.unstable.Store(nil)
	l.epochs.Clear()
	l.forgetProducersLocked()
	l.failWaiters(offset)
	return nil
}

// forgetProducersLocked says that the producers' state is of records that are gone, unless
// it is that there are none.
func (l *Log) forgetProducersLocked() {
	if !l.producers.IsEmpty() {
		l.producers.SetMapEndOffset(kafka.UnknownOffset)
	}
}

// finishTruncation does on disk what is left to do of a truncation, if there is one. It also
// gives the error of a log that cannot be used any more.
func (l *Log) finishTruncation() error {
	if err := l.usable(); err != nil || !l.truncating() {
		return err
	}
	l.finishing.Lock()
	defer l.finishing.Unlock()
	l.mu.Lock() // Who holds it may be halfway through the beginning.
	begun := l.truncating()
	l.mu.Unlock()
	if !begun {
		return l.usable()
	}
	// First of all nothing must vouch for what is about to go, or a start would miss it.
	if err := l.dir.lowerRecoveryPoint(l); err != nil {
		return err
	}
	if err := l.dir.lowerCleaned(l); err != nil {
		return err
	}
	if err := cmp.Or(l.finishSwapLocked(), l.usable()); err != nil {
		return err
	}
	if err := l.removeLeaving(); err != nil { // The log may go on with segments of these names.
		return err
	}
	if err := l.removeTruncated(); err != nil {
		return err
	}
	// Before the last segment is cut, or a crash could leave a gap behind it.
	if err := l.syncNames(); err != nil {
		return err
	}
	l.mu.Lock()
	err := l.cutFilesLocked()
	l.mu.Unlock()
	if err != nil {
		return err
	}
	// A crash must not bring back records that would overlap with new ones.
	if err := l.active().Sync(); err != nil {
		return err
	}
	if err := l.active().SyncIndexes(); err != nil {
		return err
	}
	if err := l.syncNames(); err != nil {
		return err
	}
	// Only now, or a crash would bring back records that were deleted below it.
	if err := l.dir.lowerLogStart(l); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.endTruncationLocked()
	return l.usable()
}

// removeTruncated removes the segments that are out of the list, the last ones first.
func (l *Log) removeTruncated() error {
	for n := len(l.truncated); n > 0; n = len(l.truncated) {
		if err := l.truncated[n-1].Remove(); err != nil {
			return err
		}
		l.truncated = l.truncated[:n-1]
		l.names.Changed(l.dir.disk)
	}
	return nil
}

// cutFilesLocked makes the active segment's files, and the producers' state, end where the
// log does.
func (l *Log) cutFilesLocked() error {
	if err := l.usable(); err != nil {
		return err
	}
	if err := l.active().CutFiles(l.limitsLocked()); err != nil {
		return err
	}
	end := l.LogEndOffset()
	from, err := l.producers.Load(unsynced{l.dir.disk}, l.Dir(), l.LogStartOffset(), end, l.dir.env.nowMs())
	if err != nil {
		return err
	}
	if err := l.replayProducers(from, end); err != nil {
		return err
	}
	l.names.Changed(l.dir.disk)
	return l.restoreUnstableLocked()
}

func (l *Log) endTruncationLocked() {
	if l.Size() == 0 {
		l.recovery.Store(l.logEnd.Load()) // Nothing is on disk, and there is nothing.
	}
	l.truncated = nil
	l.truncations.Add(1)
	l.dir.highWatermarksChanged.Store(true)
	l.dir.startOffsetsChanged.Store(true)
	l.dir.recoveryPointsChanged.Store(true)
	l.checkLocked()
}

// restartLocked empties a log that is being opened, which then starts and ends at offset.
func (l *Log) restartLocked(offset kafka.Offset) error {
	if err := l.beginAnewLocked(offset); err != nil {
		return err
	}
	if err := l.removeTruncated(); err != nil {
		return err
	}
	if err := l.cutFilesLocked(); err != nil {
		return err
	}
	l.endTruncationLocked()
	return nil
}

// replayProducers reads the records from from to end into the producers' state.
func (l *Log) replayProducers(from, end kafka.Offset) error {
	list := l.list()
	for _, s := range list[floor(list, from):] {
		if s.BaseOffset() >= end {
			break
		}
		err := s.Batches(max(from, s.BaseOffset()), func(b record.Batch) (bool, error) {
			if b.BaseOffset() >= end {
				return false, nil
			}
			if b.HasProducerID() {
				if _, err := l.producers.Replay(b); err != nil {
					return false, &segment.CorruptError{File: s.Path(), Err: err}
				}
			}
			return true, nil
		})
		if err != nil {
			return err
		}
	}
	l.producers.SetMapEndOffset(end)
	return nil
}

// unsynced is a file system whose directories are synced by somebody else, or need
// not be.
type unsynced struct{ vfs.FS }

// SyncDir does nothing.
func (unsynced) SyncDir(string) error { return nil }
