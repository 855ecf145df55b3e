package coordinator

import (
	"container/heap"
	"time"
)

// TimerKey identifies a timer of a shard by group or transactional ID, by kind and, for per-member timers, by member
// ID.
type TimerKey struct {
	ID     string
	Kind   TimerKind
	Member string
}

// TimerKind identifies the purpose of a timer. Each shard type defines its own kinds.
type TimerKind int8

// Timers is a shard's set of pending timers. The runtime removes expired timers and calls Shard.Expire for each. The
// zero value is an empty set. Timers is not safe for concurrent use.
type Timers struct {
	heap  timerHeap
	byKey map[TimerKey]*timer
	order int64
}

type timer struct {
	key TimerKey
	at  time.Time
	// order determines which of several timers with the same deadline fires first, so that runs are reproducible.
	order int64
	index int
}

// minTimer is the minimum timer duration. Without it, a timer that is reset to a client-supplied timeout of zero would
// fire again immediately, and the event loop would spin.
const minTimer = time.Millisecond

// Set arms the key's timer, replacing any earlier deadline.
func (t *Timers) Set(key TimerKey, now time.Time, after time.Duration) {
	at := now.Add(max(after, minTimer))
	t.order++
	if x, ok := t.byKey[key]; ok {
		x.at = at
		x.order = t.order
		heap.Fix(&t.heap, x.index)
		return
	}
	if t.byKey == nil {
		t.byKey = make(map[TimerKey]*timer)
	}
	x := &timer{key: key, at: at, order: t.order}
	t.byKey[key] = x
	heap.Push(&t.heap, x)
}

// Cancel disarms the key's timer, if any.
func (t *Timers) Cancel(key TimerKey) {
	if x, ok := t.byKey[key]; ok {
		heap.Remove(&t.heap, x.index)
		delete(t.byKey, key)
	}
}

// IsArmed reports whether the key's timer is set.
func (t *Timers) IsArmed(key TimerKey) bool { return t.byKey[key] != nil }

// Next returns the earliest deadline, if any timer is armed.
func (t *Timers) Next() (at time.Time, ok bool) {
	if len(t.heap) == 0 {
		return time.Time{}, false
	}
	return t.heap[0].at, true
}

// Pop removes and returns the earliest timer that has expired at now.
func (t *Timers) Pop(now time.Time) (key TimerKey, ok bool) {
	if len(t.heap) == 0 || t.heap[0].at.After(now) {
		return key, false
	}
	x := heap.Pop(&t.heap).(*timer)
	delete(t.byKey, x.key)
	return x.key, true
}

// Len returns the number of armed timers.
func (t *Timers) Len() int { return len(t.heap) }

type timerHeap []*timer

func (h timerHeap) Len() int { return len(h) }

func (h timerHeap) Less(i, j int) bool {
	if !h[i].at.Equal(h[j].at) {
		return h[i].at.Before(h[j].at)
	}
	return h[i].order < h[j].order
}

func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index = i
	h[j].index = j
}

func (h *timerHeap) Push(x any) {
	t := x.(*timer)
	t.index = len(*h)
	*h = append(*h, t)
}

func (h *timerHeap) Pop() any {
	old := *h
	t := old[len(old)-1]
	old[len(old)-1] = nil
	*h = old[:len(old)-1]
	return t
}
