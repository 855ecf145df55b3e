package storage

import (
	"time"

	"moldau.dev/moldau/internal/kafka"
)

// This file holds the scheduling decisions of the flush pipeline, which flush.go describes. The types here are plain
// state machines. They take no locks, read no clock, start no goroutines and perform no I/O. Their methods return what
// the caller must do next.

// syncWaiter is a caller that waits until all records below offset are on disk.
type syncWaiter struct {
	offset kafka.Offset
	done   func(error)
}

// commitState is the group commit state of one log.
type commitState struct {
	// scheduled is true while the log is queued for a sync or is being synced. It ensures that the log is queued at
	// most once and is synced by at most one worker.
	scheduled bool
	// target is the highest offset for which a sync was requested.
	target kafka.Offset
	// waiters holds the pending sync requests. truncated holds the requests that must still be failed because their
	// records were truncated.
	waiters, truncated []syncWaiter
	// requests counts the sync requests since the last sync began. lastRequests is the number that the last sync
	// served.
	requests, lastRequests int
	// deferred indicates that the log's pending sync has already been postponed once to collect more requests.
	deferred bool
	// isBackground is true from a background request that has queued the log until the next foreground request or sync.
	isBackground bool
}

// schedule marks the log as needing a sync. It returns true if no sync was queued or running, in which case the caller
// must add the log to the sync queue.
func (s *commitState) schedule() (enqueue bool) {
	enqueue = !s.scheduled
	s.scheduled = true
	return enqueue
}

// addWaiter registers a callback that waits for a sync. The caller must then request a sync up to the waiter's offset.
func (s *commitState) addWaiter(w syncWaiter) {
	s.waiters = append(s.waiters, w)
}

// request records a request to sync up to offset, and reports whether the caller must queue the log.
func (s *commitState) request(offset kafka.Offset) (enqueue bool) {
	s.requests++
	s.target = max(s.target, offset)
	return s.schedule()
}

// prioritize records the priority of a request, for which request has returned isEnqueued. It reports whether the
// caller must promote the log to the foreground queue.
func (s *commitState) prioritize(priority syncPriority, isEnqueued bool) (promote bool) {
	promote = !isEnqueued && s.isBackground && priority == foreground
	if isEnqueued || promote {
		s.isBackground = priority == background
	}
	return promote
}

// shouldDefer reports whether to postpone the log's sync in order to collect a larger group commit. That is the case if
// fewer sync requests are pending than the previous sync served. It never returns true twice in a row.
func (s *commitState) shouldDefer() bool {
	s.deferred = !s.deferred && s.requests < s.lastRequests
	return s.deferred
}

// begin records that a sync is starting and returns the offset up to which it must sync. It resets the request counter,
// so that later requests are counted for the next sync.
func (s *commitState) begin() (target kafka.Offset) {
	s.lastRequests = s.requests
	s.requests = 0
	s.isBackground = false
	return s.target
}

// syncOutcome tells a sync worker what to do after a sync: which callers to notify, and whether to queue the log again.
type syncOutcome struct {
	// completed holds the sync requests whose records are now on disk. If the sync failed, it holds all pending
	// requests.
	completed []syncWaiter
	// truncated holds the callers that waited for a sync of records that have since been truncated.
	truncated []syncWaiter
	// requeue indicates that the log needs another sync, so the worker must queue it again.
	requeue bool
}

// finish ends a sync. recoveryPoint and logEnd are the log's offsets after the sync, and failed indicates that the
// sync failed permanently.
func (s *commitState) finish(recoveryPoint, logEnd kafka.Offset, failed bool) syncOutcome {
	// A sync request beyond the log end offset refers to records that were truncated, so it could never complete. Cap
	// the target offset.
	s.target = min(s.target, logEnd)

	outcome := syncOutcome{truncated: s.truncated}
	var waiting []syncWaiter
	for _, w := range s.waiters {
		switch {
		case failed || w.offset <= recoveryPoint:
			outcome.completed = append(outcome.completed, w)
		case w.offset > logEnd:
			outcome.truncated = append(outcome.truncated, w)
		default:
			waiting = append(waiting, w)
		}
	}
	outcome.requeue = !failed && (len(waiting) > 0 || s.target > recoveryPoint)

	s.waiters = waiting
	s.truncated = nil
	s.scheduled = outcome.requeue
	return outcome
}

// truncate records that the log was truncated to logEnd. Sync requests for offsets beyond logEnd must fail, even if new
// records are later written at those offsets. The next call of finish returns these requests as truncated. truncate
// reports whether the caller must add the log to the sync queue.
func (s *commitState) truncate(logEnd kafka.Offset) (enqueue bool) {
	s.target = min(s.target, logEnd)
	var waiting []syncWaiter
	for _, w := range s.waiters {
		if w.offset > logEnd {
			s.truncated = append(s.truncated, w)
		} else {
			waiting = append(waiting, w)
		}
	}
	s.waiters = waiting
	return len(s.truncated) > 0 && s.schedule()
}

// close is called after the log is closed. It reports whether the caller must add the log to the sync queue, so that a
// worker can fail the pending sync requests.
func (s *commitState) close() (enqueue bool) {
	return len(s.waiters) > 0 && s.schedule()
}

const (
	// maxFlushWorkers is the number of concurrent syncs in a slow log directory. File systems commit the syncs of
	// several files together, so four syncs take little longer than one.
	//
	// A fast directory runs one sync at a time. Its cost is the CPU time per sync rather than the wait, and more
	// concurrent syncs serve fewer clients each. With 64 clients on 8 logs and 0.3 ms per sync, one worker acknowledged
	// 30,000 records per second at 26 µs of CPU time each. Four workers acknowledged 20,000 at 39 µs each.
	maxFlushWorkers = 4

	// slowSync is the average sync time above which a log directory counts as slow.
	slowSync = time.Millisecond
)

// syncPriority selects the queue in which a log waits for its sync.
type syncPriority int

const (
	// foreground is the high priority. It is used for syncs that delay a call of Flush or a produce acknowledgment.
	foreground syncPriority = iota
	// background is the low priority. It is used for syncs that are triggered by a segment roll, by flush.ms or by a
	// log becoming idle.
	background
)

// flushScheduler decides in which order the logs of one log directory are synced, and by how many workers. The zero
// value is an idle scheduler.
type flushScheduler struct {
	foreground, background syncQueue
	// workers is the number of running workers, not counting one that is performing a whole-disk sync.
	workers int
	// wholeDisk indicates that a whole-disk sync is in progress.
	wholeDisk bool
	// averageSyncTime is an exponentially weighted moving average of the duration of single-log syncs.
	averageSyncTime time.Duration
}

// enqueue adds a log to a queue and reports whether the caller must start a new worker.
func (s *flushScheduler) enqueue(n *syncNode, priority syncPriority) (startWorker bool) {
	isPromoted := n.isPromoted
	n.isPromoted = false
	if priority == foreground || isPromoted {
		s.foreground.push(n)
	} else {
		s.background.push(n)
		if s.wholeDisk {
			// Start no worker for this low-priority sync. The worker that is syncing the whole file system handles the
			// log afterwards.
			return false
		}
	}
	needsMoreWorkers := s.workers < maxFlushWorkers && s.averageSyncTime > slowSync
	startWorker = s.workers == 0 || needsMoreWorkers
	if startWorker {
		s.workers++
	}
	return startWorker
}

// promote moves a log from the background queue to the foreground queue, and reports whether the caller must start a
// new worker. The call can overtake the enqueue of the background request, which then uses the foreground queue.
func (s *flushScheduler) promote(n *syncNode) (startWorker bool) {
	n.isPromoted = true
	return s.background.remove(n) && s.enqueue(n, foreground)
}

// next returns the next log for a worker to sync. If there is none, it decrements the worker count and returns nil, and
// the worker must exit.
func (s *flushScheduler) next() *syncNode {
	n := s.foreground.pop()
	if n == nil && !s.wholeDisk {
		n = s.background.pop()
	}
	if n == nil {
		s.workers--
	}
	return n
}

// deferSync postpones a log's sync by moving the log to the end of the high-priority sync queue, and reports whether it
// did. If no other log is in that queue, the sync is not postponed, because the worker would be idle.
func (s *flushScheduler) deferSync(n *syncNode) bool {
	if s.foreground.length == 0 {
		return false
	}
	s.foreground.push(n)
	return true
}

// beginWholeDisk records the start of one sync of the whole file system, which is used instead of one fsync per queued
// log. It removes all logs from the sync queues and returns them. The worker must sync them and then call endWholeDisk.
//
// It returns nil if such a sync is already running, or if preferWhole reports that syncing the logs one by one is
// cheaper.
func (s *flushScheduler) beginWholeDisk(preferWhole func(logs int) bool) []*Log {
	queued := s.foreground.length + s.background.length
	if s.wholeDisk || queued == 0 || !preferWhole(queued) {
		return nil
	}
	s.wholeDisk = true
	// Do not count this worker while it syncs the whole file system. That may take long, and a high-priority sync
	// request must be able to start another worker.
	s.workers--
	logs := make([]*Log, 0, queued)
	return s.background.drain(s.foreground.drain(logs))
}

// endWholeDisk records that the sync of the whole file system has finished. The worker that ran it is available for
// other syncs again.
func (s *flushScheduler) endWholeDisk() {
	s.wholeDisk = false
	s.workers++
}

// observe adds the duration of a single-log sync to the moving average, with a weight of 1/8.
func (s *flushScheduler) observe(took time.Duration) {
	s.averageSyncTime += (took - s.averageSyncTime) / 8
}

// syncNode is a log's entry in a syncQueue. Each log embeds its node, so queueing does not allocate.
type syncNode struct {
	log  *Log
	next *syncNode
	// isPromoted makes the next enqueue use the foreground queue.
	isPromoted bool
}

// syncQueue is an intrusive FIFO queue. A node can be in at most one queue at a time.
type syncQueue struct {
	first, last *syncNode
	length      int
}

func (q *syncQueue) push(n *syncNode) {
	if q.last == nil {
		q.first = n
	} else {
		q.last.next = n
	}
	q.last = n
	q.length++
}

// pop removes and returns the first node, or returns nil if the queue is empty.
func (q *syncQueue) pop() *syncNode {
	n := q.first
	if n == nil {
		return nil
	}
	q.first = n.next
	if q.first == nil {
		q.last = nil
	}
	n.next = nil
	q.length--
	return n
}

// remove takes n out of the queue, and reports whether it was there.
func (q *syncQueue) remove(n *syncNode) (isFound bool) {
	for range q.length {
		if first := q.pop(); first == n {
			isFound = true
		} else {
			q.push(first)
		}
	}
	return isFound
}

// drain empties the queue and appends its logs to dst.
func (q *syncQueue) drain(dst []*Log) []*Log {
	for n := q.pop(); n != nil; n = q.pop() {
		dst = append(dst, n.log)
	}
	return dst
}
