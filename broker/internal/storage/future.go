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

// Future is the copy of a log in another log directory that is to take its place (KIP-113), in a
// directory topic-partition.<32 hex digits>-future. It follows that log as a follower does its leader:
// by their leader epochs it finds what was truncated, also before a start.
//
// The two change places in three steps, each durable before the next:
//
//	step                                    a start after it
//	the copy gets the last records          goes on with the move
//	the log's directory is renamed to -delete  finds the copy alone, and takes the last step
//	the copy's gets the partition's name    finds nothing to do
//
// So there are never two logs of a partition, and one of the two always has everything.
//
// One goroutine calls the methods; the Manager may cancel the move at any time.
//
// Differs from Kafka: it renames the copy first, and does not start after a crash between the two
// renames.
type Future struct {
	manager *Manager
	log     *Log
	// current is the log that is copied; nil from a start until the partition is resumed.
	current *Log
	// ended says that the move was cancelled or is done; it is set under mu.
	ended atomic.Bool

	mu     sync.Mutex // Held while the copy is changed; above Manager.creating.
	buffer []byte
}

var errMoveEnded = errors.New("the move has ended")

// Log returns the copy. Nobody else changes it before Promote.
func (f *Future) Log() *Log { return f.log }

// Lag is how many offsets the copy lacks.
func (f *Future) Lag() int64 { return int64(max(f.current.LogEndOffset()-f.log.LogEndOffset(), 0)) }

// Err gives why the move cannot go on, nil if it can.
func (f *Future) Err() error {
	if f.ended.Load() {
		return errMoveEnded
	}
	if f.log.Full() {
		return kafka.Errorf(kerr.KafkaStorageError, "the disk of log directory %s is full", f.log.dir.path)
	}
	return cmp.Or(f.current.usable(), f.log.usable())
}

// copyBytes is how much is copied at once.
const copyBytes = 1 << 20

// Copy brings the copy a step closer to the log, and gives the bytes that it took. caughtUp says that
// it has all that the log had when the step began.
func (f *Future) Copy() (size int, caughtUp bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.copyLocked()
}

func (f *Future) copyLocked() (size int, caughtUp bool, err error) {
	if err := cmp.Or(f.Err(), f.current.ready()); err != nil {
		return 0, false, err
	}
	if c := f.current.Config(); c != f.log.Config() {
		f.log.UpdateConfig(c)
	}
	// What is read counts only if no truncation comes in between.
	truncations := f.current.truncations.Load()
	start, end := f.current.LogStartOffset(), f.current.LogEndOffset()
	from := f.sameUpTo(start, end)
	slice, err := f.current.Read(from, copyBytes, end, true)
	if err == nil {
		f.buffer, err = slice.ReadAll(f.buffer[:0])
		slice.Release()
	}
	switch {
	case truncations&1 != 0, f.current.truncations.Load() != truncations, errors.Is(err, kerr.OffsetOutOfRange):
		return 0, false, nil
	case err != nil:
		return 0, false, f.current.readError(err)
	}
	if err := f.prepare(start, from, &slice); err != nil {
		return 0, false, err
	}
	if _, err := f.log.AppendAsFollower(f.buffer, kafka.NoLeaderEpoch); err != nil {
		return 0, false, err
	}
	if from < end && f.log.LogEndOffset() <= from {
		return 0, false, kafka.Errorf(kerr.CorruptMessage, "the log of %v has no records from offset %d up to its end, %d", f.log.tp, from, end)
	}
	f.log.SetHighWatermark(max(f.current.HighWatermark(), start))
	return slice.Size, f.log.LogEndOffset() == end, f.log.IncrementLogStartOffset(start)
}

// sameUpTo returns the end of what the copy has of the log's records from start to end. Two logs
// whose records at an offset are of one leader epoch are the same up to there (KIP-101).
func (f *Future) sameUpTo(start, end kafka.Offset) kafka.Offset {
	if f.log.LogStartOffset() > start {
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

// prepare has the copy end where the batches that were read at from begin.
func (f *Future) prepare(start, from kafka.Offset, read *Slice) error {
	if from == start {
		if read.Size > 0 {
			start = min(start, read.BaseOffset) // The log may start within a batch.
		}
		if f.log.Size() == 0 && f.log.LogStartOffset() == start && f.log.LogEndOffset() == start {
			return nil
		}
		return f.log.TruncateFullyAndStartAt(start)
	}
	if err := f.log.TruncateTo(from); err != nil || read.SegmentBase != from {
		return err
	}
	return f.log.Roll() // The same segments, for retention to delete the same records.
}

// Sync makes both logs durable as far as they are, with what the checkpoints say of the copy.
func (f *Future) Sync(ctx context.Context) error {
	if err := f.flush(ctx); err != nil {
		return err
	}
	f.log.dir.checkpointHighWatermarks()
	return f.Err()
}

// flush leaves nothing for the flushers to do, so that nobody waits for the old log either.
func (f *Future) flush(ctx context.Context) error {
	for _, l := range []*Log{f.current, f.log} {
		if err := l.Flush(ctx, l.LogEndOffset()); err != nil {
			return err
		}
	}
	return f.log.SyncLogStart()
}

// promoteTimeout bounds how long Promote waits for syncs, and with it those who want to write.
const promoteTimeout = 5 * time.Second

// Promote copies the rest and makes the copy the partition's log. Nobody may write to the old one
// meanwhile, nor afterwards; it can be read for file.delete.delay.ms. After an error the old one is
// still the partition's.
func (f *Future) Promote(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.completeLocked(ctx); err != nil {
		return err
	}
	old, d := f.current, f.current.dir
	path := filepath.Join(d.path, transitName(old.tp, deleteSuffix))
	if err := old.renameInUse(path); err != nil {
		return old.ioError("move", err)
	}
	if d.insist(d.syncNames); d.err() != nil {
		return d.offline() // Which name the directory has, only a start can tell.
	}
	f.takePlace()
	closeOld := sync.OnceFunc(old.close)
	d.doom(old.Config().FileDeleteDelayMs, func() error {
		closeOld()
		old.discardFiles()
		return d.removeFolder(path)
	})
	return nil
}

// completeLocked makes the copy as good as the log, in memory and on disk.
func (f *Future) completeLocked(ctx context.Context) error {
	for caughtUp := false; !caughtUp; {
		var err error
		if _, caughtUp, err = f.copyLocked(); err != nil {
			return err
		}
	}
	if err := f.log.inherit(f.current); err != nil {
		return f.log.ioError("move", err)
	}
	ctx, cancel := context.WithTimeout(ctx, promoteTimeout)
	defer cancel()
	if err := f.flush(ctx); err != nil {
		return err
	}
	return cmp.Or(f.log.ioError("move", f.log.syncNames()), f.Err())
}

// inherit takes over what a log with the same records knows beside them.
func (l *Log) inherit(from *Log) error {
	from.mu.Lock()
	defer from.mu.Unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leaderEpoch = from.leaderEpoch
	l.producers.CopyFrom(from.producers)
	l.updateUnstableLocked()
	taken, err := l.snapshotLocked(l.LogEndOffset())
	if taken {
		l.names.Changed(l.dir.disk)
	}
	return err
}

// takePlace is the last step, from which there is no way back: if it fails, the partition is in
// a log directory that is offline. The caller holds mu.
func (f *Future) takePlace() {
	m, l, d := f.manager, f.log, f.log.dir
	d.insist(func() error { return l.renameInUse(filepath.Join(d.path, l.name)) })
	d.insist(d.syncNames)
	m.creating.Lock()
	defer m.creating.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	if old := f.current; old != nil {
		if led, ok := old.epochs.LatestEntry(); ok {
			l.epochs.Assign(led.Epoch, led.StartOffset) // It may have no record yet.
		}
		old.leaveDir()
		old.dir.count--
	}
	f.endLocked()
	l.future.Store(false)
	m.logs[l.tp] = l
	d.count++
	m.env.logger.Info("Moved a partition to another log directory", "partition", l.name, "dir", l.Dir(), "logEndOffset", int64(l.LogEndOffset()))
}

// renameInUse is rename for a log that the background looks after, which must not miss its files.
// Its records are on disk, but a sync of some that were truncated may still be under way.
func (l *Log) renameInUse(path string) error {
	l.dir.renaming.Lock()
	defer l.dir.renaming.Unlock()
	l.finishing.Lock()
	defer l.finishing.Unlock()
	l.dir.checkpointing.Lock()
	defer l.dir.checkpointing.Unlock()
	defer l.dir.names.Changed(l.dir.disk)
	return l.rename(path)
}

// insist does what cannot be left undone. It gives a shortage a second to pass; then, as after any
// other error, the directory goes offline.
func (d *logDir) insist(do func() error) {
	err := do()
	for waited := time.Duration(0); d.heals(err) && waited < time.Second; waited += healInterval {
		d.env.handles.Relieve()
		time.Sleep(healInterval)
		err = do()
	}
	if err != nil {
		d.fail(fmt.Errorf("end the move of a partition: %w", err))
	}
}

// Survives takes note of an error of the other methods, and reports whether to try again. If not, the
// copy is deleted, unless it is the log that has failed: then it may be all that is left.
//
// Differs from Kafka: a move that fills its destination is given up, and the space is back at once.
// There the log directory goes offline, with all its partitions.
func (f *Future) Survives(err error) bool {
	logger := f.manager.env.logger.With("partition", f.log.name, "from", f.current.dir.path, "to", f.log.dir.path, "error", err)
	switch {
	case f.ended.Load():
	case f.current.usable() != nil:
		logger.Error("The move of a partition has stopped, since its log is offline", "hint", "repair the disk and restart: the move goes on")
	case f.Err() != nil, errors.Is(err, kerr.CorruptMessage), errors.Is(err, kerr.OffsetOutOfRange):
		logger.Error("The move of a partition is given up: it stays where it is", "hint", "mend what the error names, or choose another log directory, and move it again")
		f.cancel()
	default:
		logger.Warn("The move of a partition was interrupted, trying again")
		return true
	}
	return false
}

// cancel deletes the copy, unless it is the log by now. A start must not find it again: without the
// log beside it, it would be taken for complete.
func (f *Future) cancel() {
	if d := f.log.dir; f.remove(f.manager.delete) == nil && d.err() == nil { // Else the directory has told why.
		d.insist(d.syncNames)
	}
}

// remove ends the move and has the copy taken away.
func (f *Future) remove(takeAway func(*Log) error) error {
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
	return takeAway(f.log)
}

// endLocked is called under mu and the Manager's.
func (f *Future) endLocked() {
	f.ended.Store(true)
	f.buffer = nil
	f.manager.forgetFuturesLocked(f.log.tp, func(other *Future) bool { return other == f })
}
