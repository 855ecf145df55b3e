package storage

import (
	"context"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// The flush pipeline makes appended records durable. An append writes only to the page cache, so with flush.messages
// every acknowledgment waits for this pipeline. An fsync costs about the same for one record as for a thousand. The
// pipeline therefore lets one sync serve as many appends as possible (group commit), and it does not block appends
// while a sync is running.
//
// The pipeline has three parts:
//
//   - flush_scheduler.go decides what to sync and when. It has two state machines without locks or I/O: a commitState
//     for each log and a flushScheduler for each log directory.
//   - flush_sync.go performs the syncs and advances the recovery point. It makes no scheduling decisions.
//   - This file connects the two. It has the locks, the worker goroutines and the methods that callers use.
//
// # States
//
// Each log is in one of three states. commitState.scheduled is false in the first and true in the other two.
//
//	             request                 a worker takes the log
//	  +------+ ----------> +--------+ --------------------------> +---------+
//	  | idle |             | queued |                             | syncing |
//	  +------+             +--------+ <-------------------------- +---------+
//	      ^                            deferred, or work remains       |
//	      +------------------------------------------------------------+
//	                   no work remains, or the sync failed
//
// # Steps
//
//  1. A caller requests a sync up to an offset, and may register a waiter. If the log is idle, it is put into a queue
//     of its log directory. Otherwise the request only raises the log's target offset.
//  2. Queueing starts a worker goroutine if none is running. If syncs in the directory are slow, it starts up to
//     maxFlushWorkers. A worker exits when it finds no work, so an idle directory has no goroutine.
//  3. A worker takes the next log and records a syncPoint, which has the log end offset at that moment. The sync thus
//     covers all earlier appends, including those for which no sync was requested.
//  4. The worker syncs the segments, the leader epochs and the directory entries without holding Log.mu. Appends
//     continue meanwhile, and their requests accumulate for the next sync.
//  5. The worker advances the recovery point to the syncPoint, unless the log was truncated in the meantime.
//  6. The worker completes the waiters at or below the recovery point and calls the OnChange callback. If the
//     target is still above the recovery point, it queues the log again. Otherwise the log becomes idle.
//
// # Scheduling policies
//
// Each directory has two FIFO queues. The foreground queue is for flush.messages and Flush, and is always served
// first. The background queue is for segment rolls, flush.ms and idle logs. A foreground request promotes a log
// from the background queue, where other logs could otherwise delay it without a limit.
//
// The clients that one sync acknowledges usually send their next records immediately. A sync that started as soon as
// the first of them arrived would split the group. So if a log has fewer requests than its last sync served, the
// worker defers it once to the end of the foreground queue. This needs no timer. If no other log is waiting there,
// the sync starts immediately.
//
// If many logs are queued (see vfs.Disk.ShouldSyncAll), one worker takes them all and replaces step 4 with a sync of
// the whole file system. That can take long. In the meantime other workers serve new foreground requests, and
// background requests accumulate for the next whole-disk sync.
//
// # Errors and truncation
//
// A transient error, such as running out of file descriptors, is not reported to the waiters. The worker closes idle
// files, sleeps briefly and queues the log again. Any other I/O error fails the waiters and takes the log directory
// offline. A failed fsync is never retried, because the kernel may have dropped the dirty pages.
//
// After a truncation, an offset may be reused for a different record. Two checks prevent a false acknowledgment. The
// truncation immediately marks the waiters beyond the new end as truncated, and step 5 ignores a syncPoint from before
// the truncation.
//
// # Invariants
//
//   - A waiter succeeds only if its offset is at or below the recovery point.
//   - Each waiter is completed exactly once, and no lock is held during the callback. A truncation or a close only
//     queues the log and leaves the callbacks to a worker, because the caller may hold locks that they need.
//   - A log is in at most one queue, and at most one worker syncs it at a time.
//   - A request is never lost. Step 6 decides to go idle under the same lock that step 1 takes, so either the worker
//     sees the request or the request sees an idle log.
//   - If a queue is not empty, a worker is running or is about to return from a whole-disk sync.
//   - groupCommit.mu and flusher.mu are leaf locks. They are never held together or during I/O.

// transientRetryInterval is the delay before an operation is retried after a transient error.
const transientRetryInterval = 10 * time.Millisecond

// groupCommit holds a log's pending sync requests, so that one fsync can serve many appends.
type groupCommit struct {
	mu       sync.Mutex // mu guards state and onChange. It may be acquired while Log.mu is held.
	state    commitState
	onChange func()

	node syncNode // node is the log's entry in the sync queue of its log directory. It is guarded by flusher.mu.
}

// Flush blocks until all records below offset are on disk. It returns KAFKA_STORAGE_ERROR if they cannot be synced,
// NOT_LEADER_OR_FOLLOWER if some of them were truncated, and ctx.Err() if ctx is done first.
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

// OnFlushed requests a sync of all records that are currently in the log, and calls done once with the result that
// Flush would return. done may be called before OnFlushed returns. Otherwise it runs on a flush worker and must not
// block.
func (l *Log) OnFlushed(done func(error)) { l.onSynced(l.LogEndOffset(), done) }

// onSynced requests a sync of the records below offset and calls done once with the result.
func (l *Log) onSynced(offset kafka.Offset, done func(error)) {
	if offset <= l.RecoveryPoint() {
		done(nil)
		return
	}
	if err := l.checkUsable(); err != nil {
		done(err)
		return
	}
	l.commit.mu.Lock()
	l.commit.state.addWaiter(syncWaiter{offset, done})
	l.commit.mu.Unlock()
	l.requestSync(offset)
}

// OnChange registers fn to be called when the log has changed in the background: after each sync, when retention has
// advanced the log start offset, and when the log directory fails. fn is called without locks held, usually on a flush
// worker, and must not block. It replaces any previously registered function.
func (l *Log) OnChange(fn func()) {
	l.commit.mu.Lock()
	l.commit.onChange = fn
	l.commit.mu.Unlock()
}

// notifyChange calls the function that was registered with OnChange.
func (l *Log) notifyChange() {
	l.commit.mu.Lock()
	fn := l.commit.onChange
	l.commit.mu.Unlock()
	if fn != nil {
		fn()
	}
}

// requestSync requests a high-priority sync of the records below offset. It does not block.
func (l *Log) requestSync(offset kafka.Offset) { l.scheduleSync(offset, foreground) }

// requestBackgroundSync requests a low-priority sync of the records below offset, which runs only when no high-priority
// sync is queued. It does not block.
func (l *Log) requestBackgroundSync(offset kafka.Offset) { l.scheduleSync(offset, background) }

func (l *Log) scheduleSync(offset kafka.Offset, priority syncPriority) {
	l.commit.mu.Lock()
	enqueue := l.commit.state.request(offset)
	promote := l.commit.state.prioritize(priority, enqueue)
	l.commit.mu.Unlock()
	if enqueue {
		l.dir.flusher.enqueue(l, priority)
	} else if promote {
		l.dir.flusher.promote(l)
	}
}

// failTruncatedWaiters fails the pending sync requests for records that were truncated. A sync worker delivers the
// errors. end is the log end offset after the truncation.
func (l *Log) failTruncatedWaiters(end kafka.Offset) {
	l.commit.mu.Lock()
	enqueue := l.commit.state.truncate(end)
	l.commit.mu.Unlock()
	if enqueue {
		l.dir.flusher.enqueue(l, foreground)
	}
}

// failWaitersOnClose makes a sync worker return an error to the callers that wait for a sync of a log that was just
// closed.
func (l *Log) failWaitersOnClose() {
	l.commit.mu.Lock()
	enqueue := l.commit.state.close()
	l.commit.mu.Unlock()
	if enqueue {
		l.dir.flusher.enqueue(l, foreground)
	}
}

// runScheduledSync syncs a log that a worker has taken from the sync queue, and notifies the callers that wait for it.
// It reports whether the worker must queue the log again.
func (l *Log) runScheduledSync() (requeue bool) {
	l.commit.mu.Lock()
	target := l.commit.state.begin()
	l.commit.mu.Unlock()
	return l.completeSync(l.syncTo(target))
}

// completeSync passes the result of a sync, err, to the callers that wait for it. It reports whether the worker must
// queue the log for another sync.
func (l *Log) completeSync(err error) (requeue bool) {
	err = l.handleSyncError(err)

	l.commit.mu.Lock()
	recoveryPoint := l.RecoveryPoint()
	outcome := l.commit.state.finish(recoveryPoint, l.LogEndOffset(), err != nil)
	l.commit.mu.Unlock()

	for _, w := range outcome.completed {
		if w.offset <= recoveryPoint {
			w.done(nil)
		} else {
			w.done(err)
		}
	}
	for _, w := range outcome.truncated {
		w.done(errTruncated)
	}
	l.notifyChange()
	return outcome.requeue
}

// handleSyncError returns the error to report to the callers that are waiting for a failed sync. After a transient
// error it returns nil, so that they keep waiting and the sync is retried. In that case it first frees file descriptors
// and sleeps to avoid a busy loop.
func (l *Log) handleSyncError(err error) error {
	if err == nil || isProtocolError(err) {
		return err
	}
	clientErr := l.ioError("sync", err)
	if !vfs.IsTransient(err) {
		return clientErr
	}
	l.dir.env.handles.CloseHalf()
	time.Sleep(transientRetryInterval)
	return nil
}

// flusher runs the workers that sync the logs of one log directory.
type flusher struct {
	dir *logDir

	mu        sync.Mutex // mu guards the fields below.
	scheduler flushScheduler
	// running counts the goroutines, and idle is signaled when none is left. A sync.WaitGroup could panic, because a
	// metadata change can start a worker while Manager.Close waits.
	running int
	idle    sync.Cond
}

// start runs fn on a new goroutine, for which wait blocks.
func (f *flusher) start(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.startLocked(fn)
}

func (f *flusher) startLocked(fn func()) {
	f.running++
	go func() {
		fn()
		f.mu.Lock()
		defer f.mu.Unlock()
		f.running--
		if f.running == 0 {
			f.idle.Broadcast()
		}
	}()
}

// enqueue adds a log to the sync queue and starts a worker goroutine if one is needed. Call it only when the log's
// commitState has requested it, so that a log is never queued twice.
func (f *flusher) enqueue(l *Log, priority syncPriority) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.scheduler.enqueue(&l.commit.node, priority) {
		f.startLocked(f.work)
	}
}

// promote moves a log from the background queue to the foreground queue.
func (f *flusher) promote(l *Log) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.scheduler.promote(&l.commit.node) {
		f.startLocked(f.work)
	}
}

// work is the main loop of a worker. It returns when the scheduler has no more logs for it.
func (f *flusher) work() {
	for {
		if logs := f.beginDiskSync(); logs != nil {
			syncWholeDisk(logs)
			f.endDiskSync()
		}
		l := f.next()
		if l == nil {
			return
		}
		if f.deferSync(l) {
			continue
		}
		if l.runScheduledSync() {
			f.enqueue(l, foreground)
		}
	}
}

func (f *flusher) beginDiskSync() []*Log {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.scheduler.beginWholeDisk(f.dir.disk.ShouldSyncAll)
}

func (f *flusher) endDiskSync() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scheduler.endWholeDisk()
}

// next returns the next log to sync, or nil if the worker must exit.
func (f *flusher) next() *Log {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := f.scheduler.next(); n != nil {
		return n.log
	}
	return nil
}

// deferSync postpones the sync of l to collect a larger group commit, and reports whether it did. It moves l to the end
// of the sync queue if more sync requests are expected and another log is waiting.
func (f *flusher) deferSync(l *Log) bool {
	l.commit.mu.Lock()
	shouldDefer := l.commit.state.shouldDefer()
	l.commit.mu.Unlock()
	if !shouldDefer {
		return false
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.scheduler.deferSync(&l.commit.node)
}

// observe reports the duration of a single-log sync to the scheduler.
func (f *flusher) observe(took time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.scheduler.observe(took)
}

// wait blocks until all requested syncs have completed and all workers have exited.
func (f *flusher) wait() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.running > 0 {
		f.idle.Wait()
	}
}
