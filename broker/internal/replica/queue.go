package replica

import (
	"math"
	"sync"
)

// wakeSignal wakes a background goroutine. Signals that are sent before the goroutine receives are merged into one.
type wakeSignal chan struct{}

func newWakeSignal() wakeSignal { return make(wakeSignal, 1) }

// notify sends the signal without blocking.
func (s wakeSignal) notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// workQueue is a set of replicas that have work pending for a background goroutine, with one value per replica. The
// goroutine receives from wake and then calls takeWork. A workQueue is safe for concurrent use.
type workQueue[V any] struct {
	wake wakeSignal

	mu      sync.Mutex // mu guards pending. No other lock is acquired while it is held.
	pending map[*Replica]V
}

func newWorkQueue[V any]() *workQueue[V] {
	return &workQueue[V]{wake: newWakeSignal(), pending: map[*Replica]V{}}
}

// putWork adds the replicas to the queue, each with the given value. For a replica that is already queued, it replaces
// the value.
func putWork[V any](q *workQueue[V], value V, replicas ...*Replica) {
	q.mu.Lock()
	for _, r := range replicas {
		q.pending[r] = value
	}
	q.mu.Unlock()
	q.wake.notify()
}

// putWorkBack queues work again after a failure. Values that were queued in the meantime are newer and take precedence.
func putWorkBack[V any](q *workQueue[V], work map[*Replica]V) {
	q.mu.Lock()
	for r, value := range work {
		if _, newer := q.pending[r]; !newer {
			q.pending[r] = value
		}
	}
	q.mu.Unlock()
	q.wake.notify()
}

// takeWork removes and returns all pending work.
func takeWork[V any](q *workQueue[V]) map[*Replica]V { return takeSomeWork(q, math.MaxInt) }

// takeSomeWork removes and returns the work of at most limit replicas. If work remains, it signals wake again.
func takeSomeWork[V any](q *workQueue[V], limit int) map[*Replica]V {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := map[*Replica]V{}
	if len(q.pending) <= limit {
		taken, q.pending = q.pending, taken
		return taken
	}
	for r, value := range q.pending {
		if len(taken) == limit {
			break
		}
		taken[r] = value
		delete(q.pending, r)
	}
	q.wake.notify()
	return taken
}
