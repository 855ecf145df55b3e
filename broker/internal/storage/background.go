package storage

import (
	"context"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/atomicptr"
)

// idleCheckInterval is how often the Manager closes files that were unused since the last check and performs pending
// deletions.
const idleCheckInterval = 30 * time.Second

// deletionCheckInterval is how often the Manager performs pending deletions while one is about to become due.
const deletionCheckInterval = time.Second

// flushCheckInterval is how often the Manager checks whether flush.ms requires a sync.
const flushCheckInterval = 100 * time.Millisecond

// task is a periodic background job.
type task struct {
	every time.Duration
	do    func()
	// idle reports whether the background task currently has no work, in which case no timer is set for it. This avoids
	// wake-ups on a node without traffic. A nil function means that the task is never idle.
	idle func() bool
	// runOnWake indicates that the task runs not only periodically but also whenever the log directory's background
	// goroutine is woken up.
	runOnWake bool
	next      time.Time
}

// Run performs background work until ctx is done. It applies retention, syncs logs for flush.ms, writes the
// checkpoints, expires idle producers and removes deleted files. Each log directory has its own goroutine, so a slow
// disk does not delay the others. Run does almost no work on a node without traffic.
func (m *Manager) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, d := range m.dirs {
		wg.Go(func() {
			m.runTasks(ctx, []task{
				{every: m.opts.RetentionCheckInterval, do: func() { d.deleteOldSegments(d.logs()) }},
				{every: m.opts.RecoveryPointInterval, do: d.checkpointRecoveryPoints},
				{every: m.opts.LogStartInterval, do: d.checkpointLogStarts},
				{every: m.opts.HighWatermarkInterval, do: d.checkpointHighWatermarks},
				{every: idleCheckInterval, do: d.reclaimSpace, runOnWake: true},
				{every: deletionCheckInterval, do: d.runPendingDeletions, idle: d.hasNoDeletionSoon},
				{every: idleCheckInterval, do: d.checkpointCleaned, runOnWake: true},
				{
					every: flushCheckInterval,
					do:    d.flushDueLogs,
					idle:  func() bool { return m.env.timedFlushes.Load() == 0 },
				},
				{every: probeInterval, do: d.probe, idle: func() bool { return atomicptr.Load(&d.exhaustion) == nil }},
			}, d.wake)
		})
	}
	m.runTasks(ctx, []task{
		{every: m.opts.ProducerExpiryInterval, do: m.expireProducers},
		{every: idleCheckInterval, do: m.env.handles.CloseIdle},
	}, nil)
	wg.Wait()
	return nil
}

// wakeUp makes the directory's background goroutine check for work immediately.
func (d *logDir) wakeUp() {
	select {
	case d.wake <- struct{}{}:
	default: // A wake-up is already pending.
	}
}

// runTasks runs each task when it is due, one at a time, until ctx is done.
func (m *Manager) runTasks(ctx context.Context, tasks []task, wake <-chan struct{}) {
	now := m.opts.Now()
	for i := range tasks {
		tasks[i].next = now.Add(tasks[i].every)
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		woken := false
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-wake:
			woken = true
		}
		now := m.opts.Now()
		next := now.Add(time.Hour)
		for i := range tasks {
			t := &tasks[i]
			isWokenEarly := woken && t.runOnWake
			if !now.Before(t.next) || isWokenEarly {
				t.do()
				t.next = now.Add(t.every)
			}
			if t.next.Before(next) && (t.idle == nil || !t.idle()) {
				next = t.next
			}
		}
		timer.Reset(max(next.Sub(m.opts.Now()), time.Millisecond))
	}
}

// deleteOldSegments applies retention to the given logs of the directory. It batches the syncs that the logs need.
func (d *logDir) deleteOldSegments(logs []*Log) {
	now := d.env.now()
	rolled := 0
	logs = slices.DeleteFunc(logs, func(l *Log) bool {
		began, err := l.rollExpired(now)
		if began {
			rolled++
		}
		return !d.checkRetentionError(l, err)
	})
	if d.disk.ShouldSyncAll(rolled) {
		// If many logs have rolled a new segment, make all the new files durable with one sync of the file system. If
		// only a few have, each log syncs its own partition directory.
		_ = d.disk.Sync() // The error can be ignored here, because vfs.Disk stores it and returns it from later syncs.
	}
	old := make(map[*Log]expiredSegments)
	for _, l := range logs {
		if found, err := l.advanceStartForRetention(now); d.checkRetentionError(l, err) && found.segments > 0 {
			old[l] = found
		}
	}
	if len(old) > 0 && d.startOffsetsChanged.Load() {
		d.checkpoint(d.writeLogStarts)
	}
	for l, found := range old {
		d.checkRetentionError(l, l.deleteExpired(found))
	}
}

// requestRetention makes the background goroutine apply retention to this log immediately.
func (l *Log) requestRetention() {
	l.retentionRequested.Store(true)
	l.dir.retentionRequested.Store(true)
	l.dir.wakeUp()
}

// reclaimSpace applies retention to the logs that are marked for an early check. It then removes the files whose
// scheduled deletion is due. On a full disk it applies retention to all logs, and removes all scheduled files
// immediately.
func (d *logDir) reclaimSpace() {
	if requested := d.retentionRequested.Swap(false); requested || d.isFull() {
		d.deleteOldSegments(slices.DeleteFunc(d.logs(), func(l *Log) bool {
			return !l.retentionRequested.Swap(false) && !d.isFull()
		}))
	}
	d.runPendingDeletions()
}

// checkRetentionError logs an unexpected retention error and reports whether err is nil.
func (d *logDir) checkRetentionError(l *Log, err error) bool {
	if err != nil && l.checkUsable() == nil && atomicptr.Load(&d.exhaustion) == nil {
		d.env.logger.Warn("Could not delete old segments", "partition", l.name, "error", err)
	}
	return err == nil
}

// checkpointRecoveryPoints writes the recovery point checkpoint if any recovery point has moved. It also syncs the logs
// that have been idle since the previous call, so that the next checkpoint covers them and they need no recovery after
// a crash. These syncs are cheap because the kernel has usually written the data already.
//
// Differs from Kafka: idle logs are synced in the background, so they need no recovery after a crash. Kafka syncs only
// at a segment roll and at shutdown, so after a crash it reads every active segment from the start.
func (d *logDir) checkpointRecoveryPoints() {
	if d.err() != nil || !d.recoveryPointsChanged.Load() {
		return
	}
	d.checkpoint(d.writeRecoveryPoints)
	if d.syncIdleLogs() {
		d.recoveryPointsChanged.Store(true)
	}
}

// syncIdleLogs requests a sync for each log that has unsynced records but has had no append since the previous call. It
// returns true if it skipped any log because that log is still being appended to.
func (d *logDir) syncIdleLogs() (more bool) {
	for _, l := range d.logs() {
		end := l.LogEndOffset()
		if end == l.RecoveryPoint() {
			continue
		}
		if l.lastSeenEnd.Swap(int64(end)) != int64(end) {
			more = true
			continue
		}
		if err := l.snapshotIdle(end); err != nil {
			d.env.logger.Warn("Could not write a producer snapshot", "partition", l.name, "error", err)
			continue
		}
		l.requestBackgroundSync(end)
	}
	return more
}

func (d *logDir) checkpointLogStarts() {
	if d.startOffsetsChanged.Load() {
		d.checkpoint(d.writeLogStarts)
	}
}

func (d *logDir) checkpointHighWatermarks() {
	if d.highWatermarksChanged.Load() {
		d.checkpoint(d.writeHighWatermarks)
	}
}

func (d *logDir) checkpointCleaned() {
	if d.cleanedChanged.Load() {
		d.checkpoint(d.writeCleanerOffsets)
	}
}

// checkpoint calls write to write one checkpoint file. After a transient error, such as a full disk, the next periodic
// checkpoint writes the file. Any other error takes the log directory offline.
func (d *logDir) checkpoint(write func() error) {
	if d.err() != nil {
		return
	}
	if err := d.ignoreTransient(write()); err != nil {
		d.fail(err)
	}
}

func (m *Manager) expireProducers() {
	nowMs := m.env.nowMs()
	for _, l := range m.Logs() {
		l.expireProducers(nowMs)
	}
}

// flushDueLogs requests a sync for each log whose flush.ms interval has elapsed.
func (d *logDir) flushDueLogs() {
	if d.env.timedFlushes.Load() == 0 {
		return
	}
	nowMs := d.env.nowMs()
	for _, l := range d.logs() {
		c := l.Config()
		end := l.LogEndOffset()
		if end > l.RecoveryPoint() && nowMs-l.lastFlush.Load() >= c.FlushMs && l.checkUsable() == nil {
			l.requestBackgroundSync(end)
		}
	}
}
