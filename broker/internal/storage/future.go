package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
)

// Future is a copy of a log in another log directory that will replace the log (KIP-113). The copy is stored in a
// directory named topic-partition.<32 hex digits>-future. It replicates the log as a follower replicates its leader,
// and uses leader epochs to detect truncations, including those from before a restart.
//
// The copy replaces the log in three steps. Each step is durable before the next one begins:
//
//	Step                                         Recovery after a crash following this step
//	1. Copy the last records.                    The move continues.
//	2. Rename the log's directory to -delete.    Only the copy is found, and step 3 is performed.
//	3. Rename the copy to the partition's name.  Nothing is left to do.
//
// So a partition never has two current logs, and one of the two directories always has all records.
//
// The methods must be called from a single goroutine. The Manager may cancel the move at any time.
//
// Differs from Kafka: a move between log directories renames the original before the copy, so it survives a crash at
// any step. Kafka renames the copy first, and fails to start after a crash between the two renames.
type Future struct {
	manager *Manager
	log     *Log
	// current is the source log of the move between log directories. After a restart it is nil until Manager.Resume is
	// called for the partition.
	current *Log
	// ended indicates that the move to another log directory was canceled or has completed. It is set while mu is held.
	ended atomic.Bool

	mu     sync.Mutex // mu is held while the future log is modified. It is acquired before Manager.creating.
	buffer []byte
}

var (
	errMoveEnded = errors.New("the move has ended")
	errReplacing = kafka.Errorf(kerr.KafkaStorageError, "a repair is replacing the records of the log")
)

// Log returns the future log. The caller must not modify it before Promote.
func (f *Future) Log() *Log { return f.log }

// Lag returns the number of offsets by which the future log is behind the source log.
func (f *Future) Lag() int64 { return int64(max(f.current.LogEndOffset()-f.log.LogEndOffset(), 0)) }

// Err returns the error that prevents the move between log directories from continuing, or nil.
func (f *Future) Err() error {
	if f.ended.Load() {
		return errMoveEnded
	}
	if f.log.IsDiskFull() {
		return kafka.Errorf(kerr.KafkaStorageError, "the disk of log directory %s is full", f.log.dir.path)
	}
	return cmp.Or(f.current.checkUsable(), f.log.checkUsable())
}

// copyBytes is the number of bytes that one call of Future.Copy reads from the source log.
const copyBytes = 1 << 20

// Copy copies the next chunk of records to the future log and returns its size in bytes. caughtUp indicates that the
// future log has all records that the source log had when the call began.
func (f *Future) Copy() (size int, caughtUp bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.copyLocked()
}

func (f *Future) copyLocked() (size int, caughtUp bool, err error) {
	if err := cmp.Or(f.Err(), f.current.ensureWritable()); err != nil {
		return 0, false, err
	}
	if f.current.replacing.Load() {
		return 0, false, errReplacing
	}
	if c := f.current.Config(); c != f.log.Config() {
		f.log.UpdateConfig(c)
	}
	// Record the source log's truncation counter, so that the batches read below can be discarded if that log is
	// truncated concurrently.
	truncations := f.current.truncations.Load()
	start, end := f.current.LocalLogStartOffset(), f.current.LogEndOffset()
	from := f.commonPrefixEnd(start, end)
	slice, err := f.current.ReadVerified(from, copyBytes, end, true)
	if err == nil {
		f.buffer, err = slice.ReadAll(f.buffer[:0])
		slice.Release()
	}
	switch {
	case truncations&1 != 0, f.current.truncations.Load() != truncations, errors.Is(err, kerr.OffsetOutOfRange),
		errors.Is(err, ErrOffloaded):
		return 0, false, nil
	case err != nil:
		return 0, false, f.current.readError(err)
	}
	if err := f.prepareAppend(start, from, &slice); err != nil {
		return 0, false, err
	}
	if _, err := f.log.AppendAsFollower(f.buffer, kafka.NoLeaderEpoch); err != nil {
		return 0, false, err
	}
	if from < end && f.log.LogEndOffset() <= from {
		return 0, false, kafka.Errorf(kerr.CorruptMessage,
			"the log of %v has no records between offset %d and its end offset %d", f.log.tp, from, end)
	}
	f.log.SetHighWatermark(max(f.current.HighWatermark(), start))
	err = f.log.IncrementLogStartOffset(min(start, f.current.LogStartOffset()))
	return slice.Size, f.log.LogEndOffset() == end, err
}

// discardRecords durably empties the future log, unless the move has ended. Any goroutine may call it.
func (f *Future) discardRecords() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ended.Load() {
		return nil
	}
	return f.log.TruncateFullyAndStartAt(f.current.LogStartOffset())
}

// commonPrefixEnd returns the offset in [start, end] up to which the future log matches the source log. If two logs
// have the same leader epoch at an offset, they are identical up to that offset (KIP-101).
func (f *Future) commonPrefixEnd(start, end kafka.Offset) kafka.Offset {
	if f.log.LocalLogStartOffset() > start || f.log.LogStartOffset() > f.current.LogStartOffset() {
		return start
	}
	for at := min(f.log.LogEndOffset(), end); at > start; {
		ours, _ := f.log.EpochForOffset(at - 1)
		if theirs, _ := f.current.EpochForOffset(at - 1); ours == theirs {
			return at
		}
		began := start
		for _, e := range slices.Concat(f.log.epochs.Entries(), f.current.epochs.Entries()) {
			if e.StartOffset < at {
				began = max(began, e.StartOffset)
			}
		}
		at = began
	}
	return start
}

// prepareAppend truncates or rolls the future log so that the batches read at offset from can be appended to it.
func (f *Future) prepareAppend(start, from kafka.Offset, read *Slice) error {
	if from == start && f.current.HasOffloaded() {
		o, err := f.current.offloadedPart()
		if err != nil || o.End != start {
			return cmp.Or(err, ErrLogChanged)
		}
		return f.log.RestartAfter(o, kafka.NoLeaderEpoch)
	}
	if from == start {
		if read.Size > 0 {
			// Start the future log at the base offset of the first batch, because the source's log start offset may be
			// in the middle of that batch.
			start = min(start, read.BaseOffset)
		}
		if f.log.Size() == 0 && f.log.LogStartOffset() == start && f.log.LogEndOffset() == start {
			return nil
		}
		return f.log.TruncateFullyAndStartAt(start)
	}
	if err := f.log.TruncateTo(from); err != nil || read.SegmentBase != from {
		return err
	}
	// Use the same segment boundaries as the source log, so that retention deletes the same records.
	return f.log.Roll()
}

// Sync syncs both logs up to their current end, and checkpoints the log start offset and the high watermark of the
// future log.
func (f *Future) Sync(ctx context.Context) error {
	if err := f.flush(ctx); err != nil {
		return err
	}
	f.log.dir.checkpointHighWatermarks()
	return f.Err()
}

// flush syncs the source log and the future log, so that no sync of the source log is pending when the future log
// replaces it.
func (f *Future) flush(ctx context.Context) error {
	for _, l := range []*Log{f.current, f.log} {
		if err := l.Flush(ctx, l.LogEndOffset()); err != nil {
			return err
		}
	}
	return f.log.SyncLogStart()
}

// promoteTimeout limits how long Promote waits for syncs, and therefore how long it blocks writers.
const promoteTimeout = 5 * time.Second

// Promote copies the remaining records and makes the future log the partition's log. The caller must not write to the
// old log during or after the call. The old log remains readable for file.delete.delay.ms. If Promote fails, the old
// log remains the partition's log.
func (f *Future) Promote(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.catchUpLocked(ctx); err != nil {
		return err
	}
	old, d := f.current, f.current.dir
	path := filepath.Join(d.path, suffixedDirName(old.tp, deleteSuffix))
	if err := old.renameInUse(path); err != nil {
		return old.ioError("move", err)
	}
	d.retryOrFail(d.syncDirEntries)
	if d.err() != nil {
		// The source log directory failed, so the rename of the old log may or may not be durable. The next startup
		// handles both cases.
		return d.checkOnline()
	}
	f.replaceCurrent()
	closeOld := sync.OnceFunc(old.close)
	d.scheduleDeletion(old.Config().FileDeleteDelayMs, func() error {
		closeOld()
		old.discardFiles()
		return d.removePartitionDir(path)
	})
	return nil
}

// catchUpLocked brings the future log fully up to date with the source log, in memory and on disk.
func (f *Future) catchUpLocked(ctx context.Context) error {
	for caughtUp := false; !caughtUp; {
		var err error
		if _, caughtUp, err = f.copyLocked(); err != nil {
			return err
		}
	}
	if err := f.log.copyStateFrom(f.current); err != nil {
		return f.log.ioError("move", err)
	}
	ctx, cancel := context.WithTimeout(ctx, promoteTimeout)
	defer cancel()
	if err := f.flush(ctx); err != nil {
		return err
	}
	return cmp.Or(f.log.ioError("move", f.log.syncDirEntries()), f.Err())
}

// copyStateFrom copies the leader epoch and the producer state from a log that has the same records.
func (l *Log) copyStateFrom(from *Log) error {
	from.mu.Lock()
	defer from.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaderEpoch = from.leaderEpoch
	l.epochs.SetFloating(from.epochs.Floating())
	l.producers.CopyFrom(from.producers)
	l.updateUnstableLocked()
	taken, err := l.snapshotLocked(l.LogEndOffset())
	if taken {
		l.dirEntries.Changed(l.dir.disk)
	}
	return err
}

// replaceCurrent is the last step of moving a log to another log directory. It renames the future log and registers it
// as the partition's log. This step cannot be undone, so a failure takes the destination directory offline. The caller
// must hold f.mu.
func (f *Future) replaceCurrent() {
	m := f.manager
	l := f.log
	d := f.log.dir
	d.retryOrFail(func() error { return l.renameInUse(filepath.Join(d.path, l.name)) })
	d.retryOrFail(d.syncDirEntries)
	m.creating.Lock()
	defer m.creating.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if old := f.current; old != nil {
		if led, ok := old.epochs.LatestEntry(); ok {
			// Copy the latest leader epoch from the replaced log. If that epoch has no records yet, copying the batches
			// did not transfer it.
			l.epochs.Assign(led.Epoch, led.StartOffset)
		}
		old.markDeleted()
		old.dir.count--
	}
	f.endLocked()
	l.future.Store(false)
	m.logs[l.tp] = l
	d.count++
	m.env.logger.Info("Moved a partition to another log directory",
		"partition", l.name, "dir", l.Dir(), "logEndOffset", int64(l.LogEndOffset()))
}

// renameInUse renames the partition directory of an open log to path. It holds the locks that exclude syncs, segment
// file operations and checkpoints, because they access files by path. A sync may still be running even though all
// records are on disk, if it began before a truncation.
func (l *Log) renameInUse(path string) error {
	l.dir.renaming.Lock()
	defer l.dir.renaming.Unlock()
	l.fileOpsMu.Lock()
	defer l.fileOpsMu.Unlock()
	l.dir.checkpointing.Lock()
	defer l.dir.checkpointing.Unlock()
	defer l.dir.dirEntries.Changed(l.dir.disk)
	return l.rename(path)
}

// retryOrFail runs an operation that must not be skipped. It retries transient errors for up to one second. If the
// operation still fails, the directory goes offline.
func (d *logDir) retryOrFail(do func() error) {
	err := do()
	for waited := time.Duration(0); d.recordIfTransient(err) && waited < time.Second; waited += transientRetryInterval {
		d.env.handles.CloseHalf()
		time.Sleep(transientRetryInterval)
		err = do()
	}
	if err != nil {
		d.fail(fmt.Errorf("complete the move of a partition: %w", err))
	}
}

// HandleError logs an error from another method of f and reports whether the caller should retry. If the move cannot
// continue, the future log is deleted. It is kept if the source log has failed, because it may then be the only copy.
//
// Differs from Kafka: a move between log directories that fills the destination disk is canceled, and its space is
// released immediately. Kafka takes the log directory offline with all its partitions.
func (f *Future) HandleError(err error) bool {
	logger := f.manager.env.logger.With("partition", f.log.name, "from", f.current.dir.path, "to", f.log.dir.path,
		"error", err)
	switch {
	case f.ended.Load():
	case f.current.checkUsable() != nil:
		logger.Error("Stopped moving a partition because its log is offline",
			"hint", "repair the disk and restart the broker to resume the move")
	case f.Err() != nil, errors.Is(err, kerr.CorruptMessage), errors.Is(err, kerr.OffsetOutOfRange):
		logger.Error("Canceled the move of a partition. It stays in its current log directory.",
			"hint", "fix the reported error or choose another log directory, then start the move again")
		f.cancel()
	default:
		logger.Warn("The move of a partition was interrupted and will be retried")
		return true
	}
	return false
}

// cancel durably deletes the future log unless it has been promoted. The deletion must be durable because recovery
// treats a future log without a source log as complete.
func (f *Future) cancel() {
	d := f.log.dir
	if f.remove(f.manager.delete) == nil && d.err() == nil {
		// Make the deletion of the future log durable. A failure takes the log directory offline and is logged there.
		d.retryOrFail(d.syncDirEntries)
	}
}

// remove ends the move between log directories and calls dispose to delete or rename the future log.
func (f *Future) remove(dispose func(*Log) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ended.Load() {
		return nil
	}
	m := f.manager
	m.creating.Lock()
	defer m.creating.Unlock()
	m.mu.Lock()
	f.endLocked()
	m.mu.Unlock()
	return dispose(f.log)
}

// endLocked marks the move between log directories as ended and removes it from the Manager. The caller must hold f.mu
// and Manager.mu.
func (f *Future) endLocked() {
	f.ended.Store(true)
	f.buffer = nil
	f.manager.forgetFuturesLocked(f.log.tp, func(other *Future) bool { return other == f })
}
