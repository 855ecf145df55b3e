package storage

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// Close syncs all logs and writes the checkpoints. In every log directory where this succeeds, it writes a
// clean-shutdown marker with the given broker epoch, which is checkpoint.NoBrokerEpoch if the broker has none. Run must
// have returned before Close is called. If ctx is done first, no marker is written and the next startup recovers the
// logs.
func (m *Manager) Close(ctx context.Context, epoch kafka.BrokerEpoch) error {
	m.creating.Lock()
	defer m.creating.Unlock()
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return nil
	}
	m.closed = true
	m.mu.Unlock()
	errs := make([]error, len(m.dirs))
	var wg sync.WaitGroup
	for i, d := range m.dirs {
		wg.Go(func() { errs[i] = m.closeDir(ctx, d, epoch) })
	}
	wg.Wait()
	for _, l := range m.Logs() {
		if l.dir.err() == nil {
			l.closed.Store(true)
		}
		// Release the file handles of any unfinished compaction. Because the log is closed, no files are renamed or
		// removed.
		_ = l.finishSwap()
	}
	m.env.handles.CloseAll()
	return errors.Join(append(errs, m.unlock())...)
}

func (m *Manager) closeDir(ctx context.Context, d *logDir, epoch kafka.BrokerEpoch) error {
	if d.err() != nil {
		d.flusher.wait()
		return nil
	}
	err := m.closeLogs(ctx, d)
	d.flusher.wait()
	if err == nil || vfs.IsTransient(err) {
		err = errors.Join(err, d.writeRecoveryPoints(), d.writeLogStarts(), d.writeHighWatermarks(),
			d.writeCleanerOffsets(), d.err())
	}
	if slices.ContainsFunc(m.logsIn(d), func(l *Log) bool { return l.damage != nil }) {
		return err // Write no clean-shutdown marker, because it would also declare the damaged log intact.
	}
	if err == nil {
		err = checkpoint.WriteCleanShutdown(m.env.fs, d.path, epoch)
	}
	if vfs.IsTransient(err) {
		m.env.logger.Warn("Could not complete a clean shutdown. The logs will be recovered at the next startup.",
			"dir", d.path, "error", err)
		return nil
	}
	return err
}

// closersPerDir is the number of logs per log directory that are synced concurrently at shutdown.
const closersPerDir = 8

// closeLogs stops appends and syncs all logs of a directory. A transient error means that only some of the logs failed.
func (m *Manager) closeLogs(ctx context.Context, d *logDir) error {
	dirty, incomplete := m.sealLogs(ctx, d)
	if incomplete != nil && !vfs.IsTransient(incomplete) {
		return incomplete
	}
	if d.disk.ShouldSyncAll(len(dirty)) {
		epochs := make(map[*leaderepoch.Cache]kafka.Offset, len(dirty))
		for _, l := range dirty {
			epochs[l.epochs] = l.LogEndOffset()
		}
		// Sync the whole file system once, so that syncing each log afterwards is cheap. A transient error is ignored,
		// because the per-log syncs make the data durable anyway.
		if err := d.ignoreTransient(errors.Join(d.flushEpochs(epochs), d.disk.Sync())); err != nil {
			d.fail(err)
			return err
		}
	}
	err := forEachLog(ctx, dirty, closersPerDir, (*Log).syncSealed)
	return errors.Join(incomplete, err)
}

// sealLogs stops appends to all logs of a log directory, finalizes their files, and returns the logs that need a sync.
func (m *Manager) sealLogs(ctx context.Context, d *logDir) (dirty []*Log, err error) {
	logs := m.logsIn(d)
	var mu sync.Mutex
	err = forEachLog(ctx, logs, m.opts.RecoveryThreads, func(l *Log) error {
		changed, err := l.seal()
		if changed {
			mu.Lock()
			dirty = append(dirty, l)
			mu.Unlock()
		}
		return err
	})
	return dirty, err
}

// forEachLog calls do for each log, on up to threads goroutines. It stops early if ctx is done or do returns a
// permanent error. A transient error is returned after all logs have been visited.
func forEachLog(ctx context.Context, logs []*Log, threads int, do func(*Log) error) error {
	var next atomic.Int64
	var transient atomicptr.Of[error]
	g, ctx := errgroup.WithContext(ctx)
	for range min(threads, len(logs)) {
		g.Go(func() error {
			for i := next.Add(1) - 1; i < int64(len(logs)); i = next.Add(1) - 1 {
				if err := ctx.Err(); err != nil {
					return err
				}
				err := do(logs[i])
				if vfs.IsTransient(err) {
					atomicptr.Store(&transient, &err)
				} else if err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if err := atomicptr.Load(&transient); err != nil {
		return *err
	}
	return nil
}

// seal stops appends and finalizes the log's files. It reports whether the log needs a sync.
func (l *Log) seal() (dirty bool, err error) {
	if l.damage != nil {
		return false, nil
	}
	unfinished := l.finishTruncation()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed.Swap(true) || unfinished != nil {
		return false, unfinished
	}
	end := l.LogEndOffset()
	taken, err := l.snapshotLocked(end)
	if err != nil {
		return true, err
	}
	changed, err := l.activeSegment().SealTail(l.limitsLocked())
	if taken || changed {
		l.dirEntries.Changed(l.dir.disk)
	}
	return taken || changed || end > l.RecoveryPoint() || end == l.idleSnapshot, err
}

// syncSealed syncs all files of a log whose appends were stopped for shutdown. It must succeed before the
// clean-shutdown marker is written.
func (l *Log) syncSealed() error {
	p := l.syncPoint(math.MaxInt64)
	err := l.syncFiles(l.RecoveryPoint(), p.end)
	if err == nil {
		l.advanceRecoveryPoint(p)
	} else if !vfs.IsTransient(err) {
		l.dir.fail(err)
	}
	return err
}

// snapshotIdle writes a producer snapshot for an idle log, so that recovery after a crash does not need to read the
// active segment. It removes the snapshot that the previous call wrote. It does nothing if the log end offset differs
// from the given offset.
func (l *Log) snapshotIdle(offset kafka.Offset) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.checkReadyLocked(); err != nil || l.LogEndOffset() != offset {
		return err
	}
	fsys := l.dir.env.fs
	before := l.idleSnapshot
	if taken, err := l.producers.TakeSnapshot(fsys, l.Dir(), offset); err != nil || !taken {
		return l.dir.ignoreTransient(err)
	}
	l.dirEntries.Changed(l.dir.disk)
	l.idleSnapshot = offset
	for _, s := range l.segmentList() {
		if before == s.BaseOffset() {
			// Keep the previous producer snapshot, because it is at the base offset of a segment, where recovery may
			// start to replay.
			return nil
		}
	}
	if before == kafka.UnknownOffset {
		return nil
	}
	return l.producers.RemoveSnapshot(noDirSyncFS{fsys}, l.Dir(), before)
}

// snapshotThresholdBytes is the log size above which writing a producer snapshot at shutdown is cheaper than reading
// the log at startup.
const snapshotThresholdBytes = 1 << 20

// snapshotLocked writes a producer snapshot at the log end offset during a clean shutdown. It skips a small log without
// producers, because the next startup treats a missing snapshot as an empty producer state. A large log always gets a
// snapshot. Without one, recovery after a later crash would scan the whole log to rebuild the producer state.
func (l *Log) snapshotLocked(end kafka.Offset) (taken bool, err error) {
	if _, ok := l.producers.LatestSnapshotOffset(); !ok && l.producers.IsEmpty() && l.Size() < snapshotThresholdBytes {
		l.producers.SetMapEndOffset(end)
		return false, nil
	}
	return l.producers.TakeSnapshot(l.dir.env.fs, l.Dir(), end)
}
