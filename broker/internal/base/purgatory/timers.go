package purgatory

import (
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/internal/base/atomicptr"
)

// minSleep limits how often the timer goroutine wakes up. Deadlines that are closer together expire in one batch, so an
// operation may expire up to minSleep late.
const minSleep = time.Millisecond

// never is a deadline that does not pass.
const never = time.Duration(math.MaxInt64)

// timers holds the deadlines of a purgatory's operations, in one heap per CPU. One goroutine serves all heaps.
// Deadlines are measured from the time base.
//
// An operation usually ends long before its deadline, and the next one has a later deadline. The goroutine therefore
// sleeps until wakeAt even if that operation has ended, and most operations need not wake it.
type timers struct {
	base   time.Time
	heaps  percpu.Values[timerHeap]
	closed atomic.Bool
	// wakeAt is the time at which the goroutine must next visit the heaps. The goroutine resets it to never before it
	// does so. All other changes lower it after a heap has changed, so no deadline is missed.
	wakeAt atomic.Int64
	wake   chan struct{} // wake tells the goroutine that wakeAt was lowered.
}

// timerHeap is a binary min-heap of deadlines.
type timerHeap struct {
	mu   sync.Mutex // mu guards heap. No other lock is acquired while it is held.
	heap []timer
}

// timer is an entry of a timer heap: an operation and its deadline.
type timer struct {
	deadline time.Duration
	op       *Operation
}

func (t *timers) init() {
	t.base = time.Now()
	t.wakeAt.Store(int64(never))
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
			t.closed.Store(true)
			t.expireDue(never)
			return
		}
		if now := time.Since(t.base); now >= time.Duration(t.wakeAt.Load()) {
			t.expireDue(now)
		}
		if next := time.Duration(t.wakeAt.Load()); next != never {
			sleep.Reset(max(minSleep, next-time.Since(t.base)))
		}
	}
}

// expireDue expires the operations that are due at now, and sets wakeAt to the next deadline.
func (t *timers) expireDue(now time.Duration) {
	t.wakeAt.Store(int64(never))
	for h := range percpu.All(&t.heaps) {
		t.lowerWakeAt(h.expireDue(now))
	}
}

// lowerWakeAt sets wakeAt to the deadline if that is earlier, and reports whether it was.
func (t *timers) lowerWakeAt(deadline time.Duration) bool {
	for {
		old := t.wakeAt.Load()
		if int64(deadline) >= old {
			return false
		}
		if t.wakeAt.CompareAndSwap(old, int64(deadline)) {
			return true
		}
	}
}

// wakeBy makes the goroutine visit the heaps at the deadline or earlier.
func (t *timers) wakeBy(deadline time.Duration) {
	if t.lowerWakeAt(deadline) {
		select {
		case t.wake <- struct{}{}:
		default:
		}
	}
}

// add adds the operation's deadline to the heap of the caller's CPU. It returns false if the operation must expire
// immediately, because ForceComplete was called or the timer goroutine has stopped.
func (t *timers) add(op *Operation) bool {
	h, deadline := percpu.Local(&t.heaps), op.Deadline.Sub(t.base)
	h.mu.Lock()
	atomicptr.Store(&op.heap, h)
	if t.closed.Load() || op.forced.Load() {
		h.mu.Unlock()
		return false
	}
	h.heap = append(h.heap, timer{deadline, op})
	h.up(len(h.heap) - 1)
	h.mu.Unlock()
	t.wakeBy(deadline)
	return true
}

// expireSoon sets the operation's deadline to now. If the operation is not in a heap yet, it expires as soon as it is
// added: expireSoon sets op.forced before it reads op.heap, and add sets op.heap before it reads op.forced.
func (t *timers) expireSoon(op *Operation) {
	op.forced.Store(true)
	h := atomicptr.Load(&op.heap)
	if h == nil {
		return
	}
	h.mu.Lock()
	if atomicptr.Load(&op.heap) == h && op.timerIndex > 0 {
		h.heap[op.timerIndex-1].deadline = 0
		h.up(op.timerIndex - 1)
	}
	h.mu.Unlock()
	t.wakeBy(0)
}

// removeTimer removes the operation from its heap, if it has one, and discards a ForceComplete request.
func (op *Operation) removeTimer() {
	if h := atomicptr.Swap(&op.heap, nil); h != nil {
		h.mu.Lock()
		if op.timerIndex > 0 {
			h.removeLocked(op.timerIndex - 1)
		}
		h.mu.Unlock()
	}
	op.discardForce()
}

func (op *Operation) discardForce() {
	if op.forced.Load() { // A load is cheaper than a store, and the flag is rarely set.
		op.forced.Store(false)
	}
}

// expireDue expires the operations that are due at now, and returns the next deadline.
func (t *timerHeap) expireDue(now time.Duration) (next time.Duration) {
	for {
		t.mu.Lock()
		if len(t.heap) == 0 {
			t.mu.Unlock()
			return never
		}
		first := t.heap[0]
		if first.deadline > now {
			t.mu.Unlock()
			return first.deadline
		}
		t.removeLocked(0)
		first.op.pins.Add(1)
		t.mu.Unlock()
		first.op.expire()
		first.op.unpin()
	}
}

func (t *timerHeap) removeLocked(i int) {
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
func (t *timerHeap) up(i int) int {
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
func (t *timerHeap) down(i int) {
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

func (t *timerHeap) set(i int, timer timer) {
	t.heap[i] = timer
	timer.op.timerIndex = i + 1
}
