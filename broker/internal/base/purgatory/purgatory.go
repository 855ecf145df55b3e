package purgatory

import (
	"context"
	"slices"
	"sync"

	"moldau.dev/moldau/broker/internal/base/percpu"
	"moldau.dev/moldau/internal/base/atomicptr"
)

// Purgatory holds delayed operations of one kind. It is safe for concurrent use. Create it with New.
type Purgatory struct {
	size   percpu.Counter
	timers timers
}

// New returns an empty purgatory.
func New() *Purgatory {
	p := new(Purgatory)
	p.timers.init()
	return p
}

// Size returns the number of waiting operations. Kafka's PurgatorySize instead counts an operation once per key, and
// includes completed operations until they are purged.
func (p *Purgatory) Size() int { return int(max(p.size.Load(), 0)) }

// Run expires operations at their deadlines until ctx is done. It then expires all operations that have a deadline, and
// later operations with a deadline expire immediately, so that no request hangs when the node stops. Run always returns
// nil.
func (p *Purgatory) Run(ctx context.Context) error {
	p.timers.run(ctx)
	return nil
}

// Watch tries to complete the operation, and reports whether it has already completed or expired. If the operation
// cannot complete yet, Watch adds it to each list. Every later Check of one of those lists tries it again, until its
// deadline. Watch also retries once after adding it, so that a concurrent Check is not missed.
//
// The caller may ignore the result, because the outcome is always delivered through the operation's callbacks. Reusing
// an operation after its Freed callback has run does not allocate.
func (p *Purgatory) Watch(op *Operation, lists ...*List) bool {
	op.begin()
	defer op.unpin()
	if op.try() {
		op.discardForce()
		return true
	}
	op.pins.Add(1) // Increment the operation's reference count once, regardless of how many watch lists it is added to.
	p.addToWatchLists(op, lists)
	if !op.Deadline.IsZero() && !p.timers.add(op) {
		op.expire()
	}
	op.try()
	return op.setListed()
}

// ForceComplete makes an operation expire without waiting for its deadline, unless it completes first. The operation
// must have a deadline. The expiration is asynchronous, so the caller may hold locks that the operation's callbacks
// acquire.
//
// ForceComplete may be called just before Watch. It must not be called after the operation has completed or expired,
// because the operation may have been reused by then.
func (p *Purgatory) ForceComplete(op *Operation) { p.timers.expireSoon(op) }

func (p *Purgatory) addToWatchLists(op *Operation, lists []*List) {
	op.size = &p.size
	op.size.Add(1)
	op.nodes = slices.Grow(op.nodes[:0], len(lists))[:len(lists)]
	for i, list := range lists {
		n := &op.nodes[i]
		*n = node{op: op, list: list}
		list.add(n)
	}
}

// List holds the operations that watch one key in one purgatory. The zero value is an empty list.
type List struct {
	mu sync.Mutex // mu guards the links of the nodes. No other lock is acquired while it is held.
	// first is written with mu held. Check reads it without the lock, to skip an empty list, and may therefore miss a
	// node that is being added. This is safe, because Watch calls TryComplete again after adding a node.
	first atomicptr.Of[node]
}

// node is an element of a List. It refers to one operation that watches the key.
type node struct {
	op         *Operation
	list       *List
	prev, next *node
}

// Check tries to complete every operation in the list, and returns the number of operations completed. The
// callbacks run on the caller's goroutine. Check costs only an atomic load if the list is empty.
func (l *List) Check() int {
	if atomicptr.Load(&l.first) == nil {
		return 0
	}
	// Collect the operations in a stack array. Most lists have few, so this usually avoids an allocation.
	var few [16]*Operation
	completed := 0
	for _, op := range l.pin(few[:0]) {
		if op.try() {
			completed++
		}
		op.unpin()
	}
	return completed
}

func (l *List) add(n *node) {
	l.mu.Lock()
	n.next = atomicptr.Load(&l.first)
	if n.next != nil {
		n.next.prev = n
	}
	atomicptr.Store(&l.first, n)
	l.mu.Unlock()
}

func (l *List) remove(n *node) {
	l.mu.Lock()
	if n.prev != nil {
		n.prev.next = n.next
	} else {
		atomicptr.Store(&l.first, n.next)
	}
	if n.next != nil {
		n.next.prev = n.prev
	}
	l.mu.Unlock()
}

// pin appends the operations of the list to ops, newest first, and increments the reference count of each. An
// operation that watches the same key several times is appended only once, because its TryComplete callback can be
// expensive.
func (l *List) pin(ops []*Operation) []*Operation {
	l.mu.Lock()
	for n := atomicptr.Load(&l.first); n != nil; n = n.next {
		if len(ops) > 0 && ops[len(ops)-1] == n.op {
			continue
		}
		n.op.pins.Add(1)
		ops = append(ops, n.op)
	}
	l.mu.Unlock()
	return ops
}
