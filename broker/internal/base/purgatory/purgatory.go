package purgatory

import (
	"context"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
)

// shardCount is the number of independently locked shards. It is a power of two.
const shardCount = 64

// Purgatory holds delayed operations that watch keys of type K. It is safe for concurrent use. Create it with New.
type Purgatory[K comparable] struct {
	name   string
	seed   maphash.Seed
	size   atomic.Int64
	timers timers
	shards [shardCount]shard[K]
}

// New returns an empty purgatory. The name is Kafka's name for the purgatory, such as Produce or Fetch, and is used as
// a metric label.
func New[K comparable](name string) *Purgatory[K] {
	p := &Purgatory[K]{name: name, seed: maphash.MakeSeed()}
	p.timers.init()
	return p
}

// Name returns the name that was passed to New.
func (p *Purgatory[K]) Name() string { return p.name }

// Size returns the number of waiting operations. Kafka's PurgatorySize instead counts an operation once per key, and
// includes completed operations until they are purged.
func (p *Purgatory[K]) Size() int { return int(p.size.Load()) }

// Run expires operations at their deadlines until ctx is done. It then expires all operations that have a deadline, and
// later operations with a deadline expire immediately, so that no request hangs when the node stops. Run always returns
// nil.
func (p *Purgatory[K]) Run(ctx context.Context) error {
	p.timers.run(ctx)
	return nil
}

// Watch tries to complete the operation, and reports whether it has already completed or expired. If the operation
// cannot complete yet, Watch adds it to the watch list of each key. Every later Check of one of those keys tries it
// again, until its deadline. Watch also retries once after adding it, so that a concurrent Check is not missed.
//
// The caller may ignore the result, because the outcome is always delivered through the operation's callbacks. Reusing
// an operation after its Freed callback has run does not allocate.
func (p *Purgatory[K]) Watch(op *Operation, keys ...K) bool {
	op.begin()
	defer op.unpin()
	if op.try() {
		p.timers.remove(op) // Discard any pending ForceComplete request, because the operation has already completed.
		return true
	}
	op.pins.Add(1) // Increment the operation's reference count once, regardless of how many watch lists it is added to.
	p.addToWatchLists(op, keys)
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
func (p *Purgatory[K]) ForceComplete(op *Operation) { p.timers.expireSoon(op) }

// addToWatchLists puts the operation on the list of each key.
func (p *Purgatory[K]) addToWatchLists(op *Operation, keys []K) {
	p.size.Add(1)
	w, ok := op.lists.(*watchEntries[K])
	if !ok || w.purgatory != p {
		w = &watchEntries[K]{purgatory: p}
		op.lists = w
	}
	w.nodes = slices.Grow(w.nodes[:0], len(keys))[:len(keys)]
	for i, key := range keys {
		n := &w.nodes[i]
		*n = node[K]{op: op, key: key, shard: p.shard(key)}
		n.shard.add(n)
	}
}

// Check tries to complete every operation that watches the key, and returns the number of operations completed. The
// callbacks run on the caller's goroutine. Keys are hashed to shards, and Check costs only an atomic load if the key's
// shard is empty.
func (p *Purgatory[K]) Check(key K) int {
	s := p.shard(key)
	if s.nodes.Load() == 0 {
		return 0
	}
	// Collect the key's operations in a stack array. Most keys have few, so this usually avoids an allocation.
	var few [16]*Operation
	completed := 0
	for _, op := range s.pin(key, few[:0]) {
		if op.try() {
			completed++
		}
		op.unpin()
	}
	return completed
}

func (p *Purgatory[K]) shard(key K) *shard[K] {
	return &p.shards[maphash.Comparable(p.seed, key)%shardCount]
}

// shard holds the watch lists of the keys that hash to it.
type shard[K comparable] struct {
	// nodes is the number of watch list entries in the shard. Check reads it without the lock, to skip an empty shard.
	// Check may therefore miss an entry that is being added. This is safe, because Watch calls TryComplete again after
	// adding an entry.
	nodes atomic.Int64

	mu sync.Mutex
	// lists maps each key to the head of its watch list, which holds the operations that wait on that key.
	lists map[K]*node[K]
}

// node is an element of a key's doubly linked watch list. It refers to one operation that watches the key.
type node[K comparable] struct {
	op         *Operation
	key        K
	shard      *shard[K]
	prev, next *node[K]
}

func (s *shard[K]) add(n *node[K]) {
	s.mu.Lock()
	if s.lists == nil {
		s.lists = make(map[K]*node[K])
	}
	if first := s.lists[n.key]; first != nil {
		n.next = first
		first.prev = n
	}
	s.lists[n.key] = n
	s.nodes.Add(1)
	s.mu.Unlock()
}

func (s *shard[K]) remove(n *node[K]) {
	s.mu.Lock()
	switch {
	case n.prev != nil:
		n.prev.next = n.next
	case n.next != nil:
		s.lists[n.key] = n.next
	default:
		delete(s.lists, n.key)
	}
	if n.next != nil {
		n.next.prev = n.prev
	}
	s.nodes.Add(-1)
	s.mu.Unlock()
}

// pin appends the operations that watch the key to ops, newest first, and increments the reference count of each. An
// operation that watches the same key several times is appended only once, because its TryComplete callback can be
// expensive.
func (s *shard[K]) pin(key K, ops []*Operation) []*Operation {
	s.mu.Lock()
	for n := s.lists[key]; n != nil; n = n.next {
		if len(ops) > 0 && ops[len(ops)-1] == n.op {
			continue
		}
		n.op.pins.Add(1)
		ops = append(ops, n.op)
	}
	s.mu.Unlock()
	return ops
}

// watchEntries holds an operation's entries in the watch lists, so that the entries can be removed later.
type watchEntries[K comparable] struct {
	purgatory *Purgatory[K]
	nodes     []node[K]
}

func (w *watchEntries[K]) leave(op *Operation) {
	for i := range w.nodes {
		w.nodes[i].shard.remove(&w.nodes[i])
	}
	// Clear the watch list entries, so that large objects referenced by their keys can be garbage collected.
	clear(w.nodes)
	if !op.Deadline.IsZero() {
		w.purgatory.timers.remove(op)
	}
	w.purgatory.size.Add(-1)
}
