package share

import (
	"slices"
	"sync"
)

// signal wakes one goroutine, now or when it next waits.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) raise() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// queue has the fetches that wait for a share partition, the oldest first. A record goes to one
// member, so one is woken, not all; when it leaves it wakes the next if something is left.
type queue struct {
	mu      sync.Mutex // Guards waiters; nothing is locked under it.
	waiters []waiter
}

type waiter struct {
	signal
	// choosy says that it may go on waiting although there are records.
	choosy bool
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
		if w.raise(); !w.choosy {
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
