package storage

import (
	"context"
	"slices"
	"sync"
	"time"
)

// idleCheckInterval is how often files that nobody used since the last time are
// closed, and deletions that are due are done.
const idleCheckInterval = 30 * time.Second

// flushCheckInterval is how often flush.ms is looked after.
const flushCheckInterval = 100 * time.Millisecond

// task is something that is done again and again.
type task struct {
	every time.Duration
	do    func()
	// idle reports whether it can wait until something else is done; nil if it never can. So
	// nodes without work sleep.
	idle func() bool
	// urgent says that it is also done when somebody calls wakeUp.
	urgent bool
	next   time.Time
}

// Run does the background work until ctx ends: it deletes old segments, syncs
// for flush.ms, writes the checkpoints, forgets silent producers, and removes
// files that were deleted. Each log directory has its own goroutine, so that a slow
// disk holds up nobody else. A node without traffic does next to nothing here.
func (m *Manager) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	for _, d := range m.dirs {
		wg.Go(func() {
			m.repeat(ctx, []task{
				{every: m.opts.RetentionCheckInterval, do: func() { d.deleteOldSegments(d.logs()) }},
				{every: m.opts.RecoveryPointInterval, do: d.checkpointRecoveryPoints},
				{every: m.opts.LogStartInterval, do: d.checkpointLogStarts},
				{every: m.opts.HighWatermarkInterval, do: d.checkpointHighWatermarks},
				{every: idleCheckInterval, do: d.makeRoom, urgent: true},
				{every: idleCheckInterval, do: d.checkpointCleaned, urgent: true},
				{every: flushCheckInterval, do: d.flushTimed, idle: func() bool { return m.env.timedFlushes.Load() == 0 }},
				{every: probeInterval, do: d.probe, idle: func() bool { return d.shortage.Load() == nil }},
			}, d.wake)
		})
	}
	m.repeat(ctx, []task{
		{every: m.opts.ProducerExpiryInterval, do: m.expireProducers},
		{every: idleCheckInterval, do: m.env.handles.CloseIdle},
	}, nil)
	wg.Wait()
	return nil
}

// wakeUp has the background look now whether there is something to do.
func (d *logDir) wakeUp() {
	select {
	case d.wake <- struct{}{}:
	default: // It is about to.
	}
}

// repeat does the tasks, one at a time, until ctx ends.
func (m *Manager) repeat(ctx context.Context, tasks []task, wake <-chan struct{}) {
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
			if !now.Before(t.next) || woken && t.urgent {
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

// deleteOldSegments applies retention to some of the directory's logs, with few syncs for
// many of them.
func (d *logDir) deleteOldSegments(logs []*Log) {
	now := d.env.now()
	rolled := 0
	logs = slices.DeleteFunc(logs, func(l *Log) bool {
		began, err := l.rollExpired(now)
		if began {
			rolled++
		}
		return !d.retained(l, err)
	})
	if d.disk.PreferWhole(rolled) { // Else each log syncs its own new segment's name.
		_ = d.disk.Sync() // The disk remembers the error.
	}
	old := make(map[*Log]expired)
	for _, l := range logs {
		if found, err := l.expire(now); d.retained(l, err) && found.segments > 0 {
			old[l] = found
		}
	}
	if len(old) > 0 && d.startOffsetsChanged.Load() {
		d.checkpoint(d.writeLogStarts)
	}
	for l, found := range old {
		d.retained(l, l.deleteExpired(found))
	}
}

// askRetention has the background look for old segments of this log now.
func (l *Log) askRetention() {
	l.retentionAsked.Store(true)
	l.dir.retentionAsked.Store(true)
	l.dir.wakeUp()
}

// makeRoom deletes what somebody has asked to be deleted, and what is due. On a full disk
// that is all that may go.
func (d *logDir) makeRoom() {
	if asked := d.retentionAsked.Swap(false); asked || d.full() {
		d.deleteOldSegments(slices.DeleteFunc(d.logs(), func(l *Log) bool { return !l.retentionAsked.Swap(false) && !d.full() }))
	}
	d.removeDoomed()
}

// retained tells of an error of retention, and whether there was none.
func (d *logDir) retained(l *Log, err error) bool {
	if err != nil && l.usable() == nil && d.shortage.Load() == nil {
		d.env.logger.Warn("Could not delete old segments", "partition", l.name, "error", err)
	}
	return err == nil
}

// checkpointRecoveryPoints writes the recovery points that have moved. Logs that
// nobody appended to since the last time are synced, and written the next time: the kernel
// has written most of them by now, and after a crash they need no recovery.
//
// Differs from Kafka: it syncs at a roll and a shutdown only, so that a restart
// after a crash reads every active segment from its start.
func (d *logDir) checkpointRecoveryPoints() {
	if d.err() != nil || !d.recoveryPointsChanged.Load() {
		return
	}
	d.checkpoint(d.writeRecoveryPoints)
	if d.settle() {
		d.recoveryPointsChanged.Store(true)
	}
}

// settle asks for the syncs of logs that have become idle. more says that some others are
// still being appended to.
func (d *logDir) settle() (more bool) {
	for _, l := range d.logs() {
		end := l.LogEndOffset()
		if end == l.RecoveryPoint() {
			continue
		}
		if l.settledEnd.Swap(int64(end)) != int64(end) {
			more = true
			continue
		}
		if err := l.snapshotSettled(end); err != nil {
			d.env.logger.Warn("Could not write a producer snapshot", "partition", l.name, "error", err)
			continue
		}
		l.syncLater(end)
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
		d.checkpoint(d.writeCleaned)
	}
}

// checkpoint writes one of the files, again the next time if the error heals.
func (d *logDir) checkpoint(write func() error) {
	if d.err() != nil {
		return
	}
	if err := d.postpone(write()); err != nil {
		d.fail(err)
	}
}

func (m *Manager) expireProducers() {
	nowMs := m.env.nowMs()
	for _, l := range m.Logs() {
		l.expireProducers(nowMs)
	}
}

// flushTimed asks for the syncs that flush.ms is due for.
func (d *logDir) flushTimed() {
	if d.env.timedFlushes.Load() == 0 {
		return
	}
	nowMs := d.env.nowMs()
	for _, l := range d.logs() {
		c := l.Config()
		if end := l.LogEndOffset(); end > l.RecoveryPoint() && nowMs-l.lastFlush.Load() >= c.FlushMs && l.usable() == nil {
			l.syncLater(end)
		}
	}
}
