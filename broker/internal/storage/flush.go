package storage

import (
	"cmp"
	"context"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// groupCommit gathers who waits for a sync of one log. A log has at most one
// sync under way: what is appended meanwhile is for the next one, which then
// serves all of it.
type groupCommit struct {
	mu      sync.Mutex // Guards the fields below; below Log.mu.
	target  kafka.Offset
	queued  bool // The log is in its directory's queue, or a flusher works on it.
	waiters []syncWaiter
	// asked is how many have asked for the next sync, served how many had for the last
	// one, and gathering says that the next one was put off once, so that as many can
	// come together again.
	asked, served int
	gathering     bool
	onDurableEnd  func()
	// truncated are those whose records are gone.
	truncated []syncWaiter
	next      *Log // In the queue; guarded by flusher.mu.
}

type syncWaiter struct {
	offset kafka.Offset
	done   func(error)
}

// flushersPerDir is how many syncs a slow directory has under way at most. File
// systems commit the syncs of several files together, so that four take little longer
// than one.
//
// A fast directory has one at a time. What costs there is each sync, not the wait for
// it, and the more are under way, the fewer clients each of them serves: with 64 clients
// on 8 logs and 0.3 ms a sync, one flusher acknowledged 30,000 records a second for
// 26 µs of CPU time each, four flushers 20,000 for 39 µs.
const flushersPerDir = 4

// slowSync is how long the syncs of a slow directory take.
const slowSync = time.Millisecond

// transientRetryInterval is how long a flusher waits when the system is short of something.
const transientRetryInterval = 10 * time.Millisecond

// flusher syncs the logs of one directory that asked for it, on as many
// goroutines as there is work for; without any it has none.
type flusher struct {
	mu sync.Mutex // Guards the fields below; leaf lock.
	// urgent are the logs that somebody waits for, later those that the background sends.
	urgent, later logQueue
	running       int
	// together says that many logs are being synced with one sync of the disk. That may
	// take long: who is urgent goes on beside it, the others are for the next one.
	together bool
	// took is about how long a sync takes.
	took time.Duration
	wg   sync.WaitGroup
}

// logQueue is a list of logs, each of which is in one at most.
type logQueue struct {
	first, last *Log
	length      int
}

func (q *logQueue) push(l *Log) {
	l.commit.next = nil
	if q.last == nil {
		q.first = l
	} else {
		q.last.commit.next = l
	}
	q.last = l
	q.length++
}

// pop returns nil if there is none.
func (q *logQueue) pop() *Log {
	l := q.first
	if l == nil {
		return nil
	}
	if q.first = l.commit.next; q.first == nil {
		q.last = nil
	}
	l.commit.next = nil
	q.length--
	return l
}

// onSynced calls done once: when everything below offset is on disk, or with the error of
// Flush. It may be called before onSynced returns; otherwise it runs on a flusher's
// goroutine and must not block.
func (l *Log) onSynced(offset kafka.Offset, done func(error)) {
	if offset <= l.RecoveryPoint() {
		done(nil)
		return
	}
	if err := l.usable(); err != nil {
		done(err)
		return
	}
	l.commit.mu.Lock()
	l.commit.waiters = append(l.commit.waiters, syncWaiter{offset, done})
	l.commit.mu.Unlock()
	l.requestSync(offset)
}

// Flush waits until everything below offset is on disk. The error is KAFKA_STORAGE_ERROR
// when it will not be, NOT_LEADER_OR_FOLLOWER when the log has lost such records to a
// truncation, or that of ctx.
func (l *Log) Flush(ctx context.Context, offset kafka.Offset) error {
	result := make(chan error, 1)
	l.onSynced(offset, func(err error) { result <- err })
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// OnFlushed calls done once: when everything that is in the log now is on disk, or with the
// error of Flush. It may be called before OnFlushed returns; otherwise it runs on a flusher's
// goroutine and must not block.
func (l *Log) OnFlushed(done func(error)) { l.onSynced(l.LogEndOffset(), done) }

// OnDurableEnd has fn called whenever DurableEnd may have moved without an append:
// after each sync, and when the log directory has failed. It runs on a flusher's
// goroutine, without locks, and must not block. There is one fn.
func (l *Log) OnDurableEnd(fn func()) {
	l.commit.mu.Lock()
	l.commit.onDurableEnd = fn
	l.commit.mu.Unlock()
}

// notifyDurableEnd calls what OnDurableEnd was given.
func (l *Log) notifyDurableEnd() {
	l.commit.mu.Lock()
	fn := l.commit.onDurableEnd
	l.commit.mu.Unlock()
	if fn != nil {
		fn()
	}
}

// requestSync queues the log for a sync up to offset, if it is not on its way.
func (l *Log) requestSync(offset kafka.Offset) { l.queueSync(offset, &l.dir.flusher.urgent) }

// requestBackgroundSync is requestSync for the background, which can wait for others.
func (l *Log) requestBackgroundSync(offset kafka.Offset) { l.queueSync(offset, &l.dir.flusher.later) }

func (l *Log) queueSync(offset kafka.Offset, queue *logQueue) {
	l.commit.mu.Lock()
	l.commit.asked++
	l.commit.target = max(l.commit.target, offset)
	queued := l.commit.queued
	l.commit.queued = true
	l.commit.mu.Unlock()
	if !queued {
		l.dir.flusher.pushTo(queue, l)
	}
}

func (f *flusher) push(l *Log) { f.pushTo(&f.urgent, l) }

func (f *flusher) pushTo(queue *logQueue, l *Log) {
	f.mu.Lock()
	defer f.mu.Unlock()
	queue.push(l)
	if f.together && queue == &f.later {
		return // Whoever syncs the others goes on with this one.
	}
	if f.running == 0 || f.running < flushersPerDir && f.took > slowSync {
		f.running++
		f.wg.Go(f.run)
	}
}

// observe notes how long a sync took, the last ones counting most.
func (f *flusher) observe(took time.Duration) {
	f.mu.Lock()
	f.took += (took - f.took) / 8
	f.mu.Unlock()
}

func (f *flusher) pop() *Log {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.urgent.pop()
	if l == nil && !f.together {
		l = f.later.pop()
	}
	if l == nil {
		f.running--
	}
	return l
}

// popMany returns all logs of the queues if one sync of the disk is cheaper than one of each.
// The caller does not count as running until it has synced them.
func (f *flusher) popMany() (many []*Log) {
	f.mu.Lock()
	defer f.mu.Unlock()
	first := cmp.Or(f.urgent.first, f.later.first)
	if f.together || first == nil || !first.dir.disk.PreferWhole(f.urgent.length+f.later.length) {
		return nil
	}
	f.together = true
	f.running--
	for _, queue := range []*logQueue{&f.urgent, &f.later} {
		for l := queue.pop(); l != nil; l = queue.pop() {
			many = append(many, l)
		}
	}
	return many
}

// run works until the queues are empty.
func (f *flusher) run() {
	for {
		if many := f.popMany(); many != nil {
			syncWholeDisk(many)
			f.mu.Lock()
			f.together = false
			f.running++
			f.mu.Unlock()
		}
		l := f.pop()
		if l == nil {
			return
		}
		if l.gather() && f.putOff(l) {
			continue
		}
		if l.syncQueued() {
			f.push(l)
		}
	}
}

// putOff moves the log to the end of the queue, unless there is no other.
func (f *flusher) putOff(l *Log) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.urgent.first == nil {
		return false
	}
	f.urgent.push(l)
	return true
}

// gather reports whether the sync had better wait for the other logs' in the queue:
// the clients that the last one served are sending their next records now, and
// a sync costs as much for one as for all of them.
func (l *Log) gather() bool {
	l.commit.mu.Lock()
	defer l.commit.mu.Unlock()
	l.commit.gathering = !l.commit.gathering && l.commit.asked < l.commit.served
	return l.commit.gathering
}

// wait waits until all work that was asked for is done.
func (f *flusher) wait() { f.wg.Wait() }

// syncQueued serves the log that came out of the queue. again says that it must
// go back into it.
func (l *Log) syncQueued() (again bool) {
	l.commit.mu.Lock()
	target := l.commit.target
	l.commit.asked, l.commit.served = 0, l.commit.asked
	l.commit.mu.Unlock()
	return l.answer(l.syncTo(target))
}

// answer tells those who wait what became of a sync. An error that heals is not for them:
// they wait on while the flusher tries again. again is as in syncQueued.
func (l *Log) answer(err error) (again bool) {
	if err != nil && !isProtocolError(err) {
		heals := vfs.Heals(err)
		err = l.ioError("sync", err)
		if heals {
			l.dir.env.handles.Relieve()
			time.Sleep(transientRetryInterval)
			err = nil
		}
	}
	l.commit.mu.Lock()
	synced, end := l.RecoveryPoint(), l.LogEndOffset()
	l.commit.target = min(l.commit.target, end) // Whoever asks for more has missed a truncation.
	var served, waiting []syncWaiter
	for _, w := range l.commit.waiters {
		switch {
		case err != nil || w.offset <= synced:
			served = append(served, w)
		case w.offset > end:
			l.commit.truncated = append(l.commit.truncated, w)
		default:
			waiting = append(waiting, w)
		}
	}
	l.commit.waiters = waiting
	truncated := l.commit.truncated
	l.commit.truncated = nil
	again = err == nil && (len(waiting) > 0 || l.commit.target > synced)
	l.commit.queued = again
	l.commit.mu.Unlock()
	for _, w := range served {
		if w.offset <= synced {
			w.done(nil)
		} else {
			w.done(err)
		}
	}
	for _, w := range truncated {
		w.done(errTruncated)
	}
	l.notifyDurableEnd()
	return again
}

// failTruncatedWaiters has those who wait for records at or above end told that these
// were truncated. A flusher tells them: the caller may hold locks that they take.
func (l *Log) failTruncatedWaiters(end kafka.Offset) {
	l.commit.mu.Lock()
	l.commit.target = min(l.commit.target, end)
	var waiting []syncWaiter
	for _, w := range l.commit.waiters {
		if w.offset > end {
			l.commit.truncated = append(l.commit.truncated, w)
		} else {
			waiting = append(waiting, w)
		}
	}
	l.commit.waiters = waiting
	queue := len(l.commit.truncated) > 0 && !l.commit.queued
	l.commit.queued = l.commit.queued || queue
	l.commit.mu.Unlock()
	if queue {
		l.dir.flusher.push(l)
	}
}

// syncPoint is how far a sync that begins now makes a log durable.
type syncPoint struct {
	end         kafka.Offset
	truncations uint32
}

// syncPoint returns the point for a sync that must reach target. If that lies in the active
// segment, everything appended so far goes along.
func (l *Log) syncPoint(target kafka.Offset) syncPoint {
	p := syncPoint{truncations: l.truncations.Load(), end: l.LogEndOffset()}
	if active := l.active().BaseOffset(); target <= active {
		p.end = min(p.end, active)
	}
	return p
}

// advanceRecoveryPoint moves the recovery point up to a point from before a sync that succeeded. This is
// the only place where it moves up over records: what it has passed may be acknowledged.
func (l *Log) advanceRecoveryPoint(p syncPoint) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.truncations.Load() == p.truncations && !l.truncating() && p.end > l.RecoveryPoint() {
		l.recovery.Store(int64(p.end))
		l.dir.recoveryPointsChanged.Store(true)
	}
	l.lastFlush.Store(l.dir.env.nowMs())
}

// syncTo syncs what lies between the recovery point and target.
func (l *Log) syncTo(target kafka.Offset) error {
	if err := l.finishTruncation(); err != nil {
		return err
	}
	p := l.syncPoint(target)
	if p.end <= l.RecoveryPoint() {
		return nil
	}
	began := time.Now()
	l.dir.renaming.RLock()
	err := l.syncFiles(l.RecoveryPoint(), p.end)
	l.dir.renaming.RUnlock()
	if err != nil {
		return err
	}
	took := time.Since(began)
	l.dir.env.flushes.Observe(took)
	l.dir.flusher.observe(took)
	l.advanceRecoveryPoint(p)
	return nil
}

// syncWholeDisk syncs many logs of a directory with one sync of its disk.
func syncWholeDisk(logs []*Log) {
	d := logs[0].dir
	points := make([]syncPoint, len(logs))
	errs := make([]error, len(logs))
	epochs := make(map[*leaderepoch.Cache]kafka.Offset, len(logs))
	d.renaming.RLock()
	for i, l := range logs {
		points[i] = l.syncPoint(math.MaxInt64)
		if errs[i] = l.usable(); errs[i] == nil {
			_, err := l.writeAborted(l.RecoveryPoint())
			errs[i] = d.ignoreTransient(err)
			epochs[l.epochs] = points[i].end
		}
	}
	began := time.Now()
	err := d.flushEpochs(epochs)
	d.renaming.RUnlock()
	if err == nil {
		err = d.disk.Sync()
	}
	d.env.flushes.Observe(time.Since(began))
	for i, l := range logs {
		switch {
		case errs[i] != nil:
		case err != nil: // Perhaps only one is at fault, such as a log that was deleted meanwhile.
			errs[i] = l.syncTo(points[i].end)
		default:
			l.advanceRecoveryPoint(points[i])
		}
		if l.answer(errs[i]) {
			d.flusher.push(l)
		}
	}
}

// syncFiles makes the files durable that hold what lies between from and end, and their
// names. What a start finds again in the records need not be there when the disk is full:
// see completeLocked.
func (l *Log) syncFiles(from, end kafka.Offset) error {
	if _, err := l.writeAborted(from); l.dir.ignoreTransient(err) != nil {
		return err
	}
	list := l.list()
	// A segment that ends at from may have been sealed since.
	for i := floor(list, from-1); i < len(list) && list[i].BaseOffset() < end; i++ {
		err := list[i].Sync()
		if err == nil && (i+1 < len(list) || l.closed.Load()) {
			err = list[i].SyncIndexes()
		}
		if err != nil && l.ignoreDeleted(list[i], err) != nil {
			return err
		}
	}
	err := l.dir.ignoreTransient(l.epochs.FlushUpTo(end))
	if err == nil {
		err = l.syncDirEntries()
	}
	if l.deleted.Load() {
		return nil // The directory has another name by now.
	}
	return err
}

// writeAborted writes the aborted transactions above an offset that an error has kept out
// of their index, and reports whether there were any.
func (l *Log) writeAborted(from kafka.Offset) (wrote bool, err error) {
	list := l.list()
	for _, s := range list[floor(list, from):] {
		some, err := s.WriteAborted()
		if some {
			wrote = true
			l.dirEntries.Changed(l.dir.disk)
		}
		if err != nil {
			return wrote, l.ignoreDeleted(s, err)
		}
	}
	return wrote, nil
}

// ignoreDeleted hides the error of a segment that retention, compaction or a truncation took
// out of the log meanwhile: its records need not be on disk any more.
func (l *Log) ignoreDeleted(s *segment.Segment, err error) error {
	if l.deleted.Load() || !slices.Contains(l.list(), s) {
		return nil
	}
	return err
}

// syncDirEntries makes the names of new files durable, and the directory's own.
func (l *Log) syncDirEntries() error {
	disk := l.dir.disk
	if err := l.dirEntries.Sync(disk, func() error { return disk.SyncDir(l.Dir()) }); err != nil {
		return err
	}
	return l.partitionDir.Sync(disk, func() error {
		if err := vfs.SyncFile(disk, filepath.Join(l.Dir(), checkpoint.PartitionMetadataFile)); err != nil {
			return err
		}
		return disk.SyncDir(l.dir.path)
	})
}
