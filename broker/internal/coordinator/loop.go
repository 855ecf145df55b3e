package coordinator

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// loop is an event loop. Its goroutine processes the queued events of the partitions that hash to it.
type loop[S Shard[R], R any] struct {
	wake chan struct{}

	mu struct {
		sync.Mutex
		queue  []func(now time.Time)
		closed bool
	}

	// partitions lists the partitions that are active, loading or failed. Only the loop's goroutine accesses it.
	partitions []*partition[S, R]
}

// post queues an event. It returns false if the loop has stopped.
func (l *loop[S, R]) post(event func(now time.Time)) bool {
	l.mu.Lock()
	if l.mu.closed {
		l.mu.Unlock()
		return false
	}
	l.mu.queue = append(l.mu.queue, event)
	l.mu.Unlock()
	select {
	case l.wake <- struct{}{}:
	default:
	}
	return true
}

// run processes events until ctx is done. Each iteration handles the queued events, fires timers and appends the open
// batches.
func (l *loop[S, R]) run(ctx context.Context) {
	sleep := time.NewTimer(0)
	defer sleep.Stop()
	var events []func(time.Time)
	for ctx.Err() == nil {
		cutoff := time.Now()
		events = l.take(events)
		for i, event := range events {
			event(time.Now())
			events[i] = nil
		}
		next, scheduled := l.tick(time.Now(), cutoff)
		if scheduled {
			sleep.Reset(time.Until(next))
		} else {
			sleep.Stop()
		}
		select {
		case <-l.wake:
		case <-sleep.C:
		case <-ctx.Done():
		}
	}
	l.close()
}

// take removes and returns all queued events. The parameter emptied is the slice that the previous call returned. It is
// reused as the new queue.
func (l *loop[S, R]) take(emptied []func(time.Time)) []func(time.Time) {
	// Do not reuse a queue with a capacity above keep, so that the memory from a burst of events is released.
	const keep = 1024
	if cap(emptied) > keep {
		emptied = nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	events := l.mu.queue
	l.mu.queue = emptied[:0]
	return events
}

// tick runs the timers, timeouts and batch flushes that are due in every partition. next is the time at which tick must
// be called again, and scheduled is false if there is no such time. The caller must have handled all events that were
// queued before cutoff.
func (l *loop[S, R]) tick(now, cutoff time.Time) (next time.Time, scheduled bool) {
	for _, p := range l.partitions {
		at, ok := p.tick(now, cutoff)
		if ok && (!scheduled || at.Before(next)) {
			next = at
			scheduled = true
		}
	}
	return next, scheduled
}

// close unloads every partition and fails the operations that are still queued.
func (l *loop[S, R]) close() {
	l.mu.Lock()
	l.mu.closed = true
	events := l.mu.queue
	l.mu.queue = nil
	l.mu.Unlock()
	now := time.Now()
	for _, p := range append([]*partition[S, R](nil), l.partitions...) {
		p.unload(now, kerr.CoordinatorNotAvailable)
		p.closed = true
	}
	for _, event := range events {
		event(now)
	}
}
