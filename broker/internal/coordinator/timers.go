package coordinator

import (
	"container/heap"
	"time"
)

// TimerKey names a timer of a shard: whose it is (a group or transactional id),
// what for, and, where there is one for each of them, of which member.
type TimerKey struct {
	ID     string
	Kind   TimerKind
	Member string
}

// TimerKind says what a timer is for. Every shard has its own.
type TimerKind int8

// Timers are the timers of a shard, as data. The runtime fires them: it takes
// them out and calls Shard.Expire. The zero value has none. Not safe for
// concurrent use.
type Timers struct {
	heap  timerHeap
	byKey map[TimerKey]*timer
	order int64
}

type timer struct {
	key   TimerKey
	at    time.Time
	order int64 // breaks ties, so that runs are reproducible.
	index int
}

// minTimer is the shortest time a timer takes. So whatever fires now is not
// due again now, and no number that a client sends can keep a loop busy.
const minTimer = time.Millisecond

// Set arms the key's timer, in place of an earlier setting.
func (t *Timers) Set(key TimerKey, now time.Time, after time.Duration) {
	at := now.Add(max(after, minTimer))
	t.order++
	if x, ok := t.byKey[key]; ok {
		x.at, x.order = at, t.order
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

// Armed reports whether the key's timer is set.
func (t *Timers) Armed(key TimerKey) bool { return t.byKey[key] != nil }

// Next returns the earliest time.
func (t *Timers) Next() (at time.Time, ok bool) {
	if len(t.heap) == 0 {
		return time.Time{}, false
	}
	return t.heap[0].at, true
}

// Pop takes out the earliest timer that is due at now.
func (t *Timers) Pop(now time.Time) (key TimerKey, ok bool) {
	if len(t.heap) == 0 || t.heap[0].at.After(now) {
		return key, false
	}
	x := heap.Pop(&t.heap).(*timer)
	delete(t.byKey, x.key)
	return x.key, true
}

// Len is the number of armed timers.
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
	h[i].index, h[j].index = i, j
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
