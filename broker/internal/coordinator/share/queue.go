package share

import (
	"slices"
	"sync"

	"moldau.dev/moldau/broker/internal/base/wakeup"
)

// waitQueue holds the fetches that wait for a share partition, oldest first. Each record goes to only one member, so
// only one fetch is woken. When that fetch leaves, it wakes the next one if records remain.
type waitQueue struct {
	mu      sync.Mutex // mu guards waiters. No other lock is acquired while it is held.
	waiters []waiter
}

type waiter struct {
	wakeup.Signal
	// mayKeepWaiting is set if the fetch may continue to wait although records are available. When such a fetch is
	// woken, the next fetch in the queue must be woken too.
	mayKeepWaiting bool
}

func (q *waitQueue) add(w waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiters = append(q.waiters, w)
}

func (q *waitQueue) remove(w waiter) (others bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiters = slices.DeleteFunc(q.waiters, func(other waiter) bool { return other == w })
	return len(q.waiters) > 0
}

func (q *waitQueue) wakeNext() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range q.waiters {
		w.Notify()
		if !w.mayKeepWaiting {
			return
		}
	}
}

func (q *waitQueue) wakeAll() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range q.waiters {
		w.Notify()
	}
}
