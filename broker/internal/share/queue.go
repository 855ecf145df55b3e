package share

import (
	"slices"
	"sync"
)

// signal wakes one goroutine. If the goroutine is not waiting, its next wait returns immediately.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// queue holds the fetches that wait for a share partition, oldest first. Each record goes to only one member, so only
// one fetch is woken. When that fetch leaves, it wakes the next one if records remain.
type queue struct {
	mu      sync.Mutex // mu guards waiters. No other lock is acquired while it is held.
	waiters []waiter
}

type waiter struct {
	signal
	// mayKeepWaiting indicates that the fetch may continue to wait even when records are available.
	mayKeepWaiting bool
}

func (q *queue) join(w waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiters = append(q.waiters, w)
}

func (q *queue) leave(w waiter) (others bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiters = slices.DeleteFunc(q.waiters, func(other waiter) bool { return other == w })
	return len(q.waiters) > 0
}

func (q *queue) wakeNext() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range q.waiters {
		if w.raise(); !w.mayKeepWaiting {
			return
		}
	}
}

func (q *queue) wakeAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range q.waiters {
		w.raise()
	}
}
