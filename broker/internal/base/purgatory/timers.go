package purgatory

import (
	"context"
	"sync"
	"time"
)

// minSleep limits how often the timer goroutine wakes up. Deadlines that are closer together expire in one batch, so an
// operation may expire up to minSleep late.
const minSleep = time.Millisecond

// timers holds the deadlines of a purgatory's operations in a heap.
type timers struct {
	base time.Time
	wake chan struct{} // wake wakes up the timer goroutine when there is a new earliest deadline.

	mu     sync.Mutex
	heap   []timer // heap is a binary min-heap ordered by deadline.
	closed bool
}

// timer is an entry of the timer heap: an operation and its deadline. The deadline is measured from the start time
// timers.base.
type timer struct {
	deadline time.Duration
	op       *Operation
}

func (t *timers) init() {
	t.base = time.Now()
	t.wake = make(chan struct{}, 1)
}

// run expires operations at their deadlines. When ctx is done, it expires all remaining operations and returns.
func (t *timers) run(ctx context.Context) {
	sleep := time.NewTimer(0)
	defer sleep.Stop()
	for {
		select {
		case <-sleep.C:
		case <-t.wake:
		case <-ctx.Done():
			t.close()
			return
		}
		next, ok := t.expireDue(time.Since(t.base))
		if ok {
			sleep.Reset(max(minSleep, next-time.Since(t.base)))
		}
	}
}

// expireDue expires the operations that are due at now, and returns the next deadline, if there is one.
func (t *timers) expireDue(now time.Duration) (next time.Duration, ok bool) {
	for {
		t.mu.Lock()
		if len(t.heap) == 0 {
			t.mu.Unlock()
			return 0, false
		}
		first := t.heap[0]
		if first.deadline > now {
			t.mu.Unlock()
			return first.deadline, true
		}
		t.removeLocked(0)
		first.op.pins.Add(1)
		t.mu.Unlock()
		first.op.expire()
		first.op.unpin()
	}
}

func (t *timers) close() {
	t.mu.Lock()
	t.closed = true
	all := t.heap
	t.heap = nil
	for _, timer := range all {
		timer.op.timerIndex = 0
		timer.op.pins.Add(1)
	}
	t.mu.Unlock()
	for _, timer := range all {
		timer.op.expire()
		timer.op.unpin()
	}
}

// add adds the operation's deadline to the timer heap. It returns false if the operation must expire immediately,
// because ForceComplete was called or the timer goroutine has stopped.
func (t *timers) add(op *Operation) bool {
	t.mu.Lock()
	if t.closed || op.forced {
		op.forced = false
		t.mu.Unlock()
		return false
	}
	t.heap = append(t.heap, timer{op.Deadline.Sub(t.base), op})
	earliest := t.up(len(t.heap)-1) == 0
	t.mu.Unlock()
	if earliest {
		t.wakeUp()
	}
	return true
}

func (t *timers) wakeUp() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// expireSoon sets the operation's deadline to now. If the operation is not in the timer heap yet, it is marked so that
// it expires as soon as it is added.
func (t *timers) expireSoon(op *Operation) {
	t.mu.Lock()
	if op.timerIndex == 0 {
		op.forced = true
	} else {
		t.heap[op.timerIndex-1].deadline = 0
		t.up(op.timerIndex - 1)
	}
	t.mu.Unlock()
	t.wakeUp()
}

// remove removes the operation from the heap if it is present.
func (t *timers) remove(op *Operation) {
	t.mu.Lock()
	op.forced = false
	if op.timerIndex > 0 {
		t.removeLocked(op.timerIndex - 1)
	}
	t.mu.Unlock()
}

func (t *timers) removeLocked(i int) {
	t.heap[i].op.timerIndex = 0
	last := len(t.heap) - 1
	moved := t.heap[last]
	t.heap[last] = timer{}
	t.heap = t.heap[:last]
	if i < last {
		t.heap[i] = moved
		t.down(t.up(i))
	}
}

// up sifts the timer at index i up the min-heap and returns its new index.
func (t *timers) up(i int) int {
	moving := t.heap[i]
	for i > 0 {
		parent := (i - 1) / 2
		if t.heap[parent].deadline <= moving.deadline {
			break
		}
		t.set(i, t.heap[parent])
		i = parent
	}
	t.set(i, moving)
	return i
}

// down sifts the timer at index i down the min-heap to restore the heap order.
func (t *timers) down(i int) {
	moving := t.heap[i]
	for {
		child := 2*i + 1
		if child >= len(t.heap) {
			break
		}
		if right := child + 1; right < len(t.heap) && t.heap[right].deadline < t.heap[child].deadline {
			child = right
		}
		if moving.deadline <= t.heap[child].deadline {
			break
		}
		t.set(i, t.heap[child])
		i = child
	}
	t.set(i, moving)
}

func (t *timers) set(i int, timer timer) {
	t.heap[i] = timer
	timer.op.timerIndex = i + 1
}
