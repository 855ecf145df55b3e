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
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// Close makes everything durable, writes the checkpoints, and leaves the marker
// of a clean shutdown with the broker's epoch in every directory where all of
// that succeeded; checkpoint.NoBrokerEpoch if the broker has none. Run must have
// returned. When ctx ends first, no marker is left and the next start recovers.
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
		_ = l.finishSwap() // It only lets go of files now.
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
	if err == nil || vfs.Heals(err) {
		err = errors.Join(err, d.writeRecoveryPoints(), d.writeLogStarts(), d.writeHighWatermarks(), d.writeCleaned(), d.err())
	}
	if slices.ContainsFunc(m.logsIn(d), func(l *Log) bool { return l.damage != nil }) {
		return err // The marker would vouch for that log, too.
	}
	if err == nil {
		err = checkpoint.WriteCleanShutdown(m.env.fs, d.path, epoch)
	}
	if vfs.Heals(err) {
		m.env.logger.Warn("Not all could be written for a clean shutdown: the next start recovers the logs", "dir", d.path, "error", err)
		return nil
	}
	return err
}

// closersPerDir is how many logs of a directory are synced at the same time when
// they are closed.
const closersPerDir = 8

// closeLogs stops appends and makes all records of a directory durable. An error that heals
// concerns some of the logs only.
func (m *Manager) closeLogs(ctx context.Context, d *logDir) error {
	dirty, incomplete := m.sealLogs(ctx, d)
	if incomplete != nil && !vfs.Heals(incomplete) {
		return incomplete
	}
	if d.disk.PreferWhole(len(dirty)) {
		epochs := make(map[*leaderepoch.Cache]kafka.Offset, len(dirty))
		for _, l := range dirty {
			epochs[l.epochs] = l.LogEndOffset()
		}
		// What is left to do for each log below is little then, or all of it after an error.
		if err := d.postpone(errors.Join(d.flushEpochs(epochs), d.disk.Sync())); err != nil {
			d.fail(err)
			return err
		}
	}
	err := each(ctx, dirty, closersPerDir, (*Log).syncSealed)
	return errors.Join(incomplete, err)
}

// sealLogs seals all logs of a directory and gives those that are to be synced.
func (m *Manager) sealLogs(ctx context.Context, d *logDir) (dirty []*Log, err error) {
	logs := m.logsIn(d)
	var mu sync.Mutex // Guards dirty.
	err = each(ctx, logs, m.opts.RecoveryThreads, func(l *Log) error {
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

// each calls do for all logs, for some at a time, until ctx ends or there is an error that
// does not heal.
func each(ctx context.Context, logs []*Log, threads int, do func(*Log) error) error {
	var next atomic.Int64
	var healing atomic.Pointer[error]
	g, ctx := errgroup.WithContext(ctx)
	for range min(threads, len(logs)) {
		g.Go(func() error {
			for i := next.Add(1) - 1; i < int64(len(logs)); i = next.Add(1) - 1 {
				if err := ctx.Err(); err != nil {
					return err
				}
				err := do(logs[i])
				if vfs.Heals(err) {
					healing.Store(&err)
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
	if err := healing.Load(); err != nil {
		return *err
	}
	return nil
}

// seal ends appends and completes the log's files. dirty says that there is
// something to sync.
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
	changed, err := l.active().SealTail(l.limitsLocked())
	if taken || changed {
		l.names.Changed(l.dir.disk)
	}
	return taken || changed || end > l.RecoveryPoint() || end == l.settledSnapshot, err
}

// syncSealed makes a sealed log durable, with all that a clean shutdown vouches
// for.
func (l *Log) syncSealed() error {
	p := l.syncPoint(math.MaxInt64)
	err := l.syncFiles(l.RecoveryPoint(), p.end)
	if err == nil {
		l.synced(p)
	} else if !vfs.Heals(err) {
		l.dir.fail(err)
	}
	return err
}

// snapshotSettled takes a snapshot of the producers at offset, if the log still
// ends there, in place of the one that was taken when it was idle before: with
// it, a start after a crash need not read the segment.
func (l *Log) snapshotSettled(offset kafka.Offset) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.readyLocked(); err != nil || l.LogEndOffset() != offset {
		return err
	}
	fsys := l.dir.env.fs
	before := l.settledSnapshot
	if taken, err := l.producers.TakeSnapshot(fsys, l.Dir(), offset); err != nil || !taken {
		return l.dir.postpone(err)
	}
	l.names.Changed(l.dir.disk)
	l.settledSnapshot = offset
	for _, s := range l.list() {
		if before == s.BaseOffset() {
			return nil // Also the snapshot of a roll, which stays.
		}
	}
	if before == kafka.UnknownOffset {
		return nil
	}
	return l.producers.RemoveSnapshot(unsynced{fsys}, l.Dir(), before)
}

// snapshotWorthBytes is the size of a log from which on writing a file at a stop
// costs less than reading the log at a start.
const snapshotWorthBytes = 1 << 20

// snapshotLocked writes the producers' state at the log's end for a clean
// shutdown, after which a log without any snapshot is one without producers. A
// large one gets a snapshot even so: without it the next start after a crash
// would look for producers in all of it.
func (l *Log) snapshotLocked(end kafka.Offset) (taken bool, err error) {
	if _, ok := l.producers.LatestSnapshotOffset(); !ok && l.producers.IsEmpty() && l.Size() < snapshotWorthBytes {
		l.producers.SetMapEndOffset(end)
		return false, nil
	}
	return l.producers.TakeSnapshot(l.dir.env.fs, l.Dir(), end)
}
