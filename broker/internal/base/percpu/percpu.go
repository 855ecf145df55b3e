// Package percpu keeps one copy per CPU of a variable that every request writes.
//
// A core must own a cache line to write it. A counter or a lock that all requests write therefore moves from core to
// core, even if it is only locked for reading, and its cost grows with the number of cores. With one copy per CPU, a
// request writes a line that its core already owns. The rare code that needs the whole value visits all copies.
//
// A CPU here is a processor (P) of the Go scheduler. A goroutine can move to another one at any time, so each copy
// must still be safe for concurrent use. Correctness never depends on which copy a goroutine gets.
//
// Every variable takes at least 128 bytes per CPU. Use the package for state of the node, and never for state of a
// topic, a partition or a connection. See docs/internals/many-cores.md.
//
// Apache Kafka uses LongAdder and ConcurrentHashMap for this purpose.
package percpu

import (
	"iter"
	"runtime"
	"sync"
	"sync/atomic"
	_ "unsafe" // The directive go:linkname requires this import.

	"moldau.dev/moldau/internal/base/atomicptr"
)

// Values holds one T for each CPU. The zero value is ready to use, and each T starts as its zero value. The number of
// copies is GOMAXPROCS at the first use. If GOMAXPROCS grows later, some CPUs share a copy.
//
// Local, All and Len are functions, because Go would compile methods again in each package that uses a struct with
// such a field.
type Values[T any] struct {
	copies atomicptr.Of[[]padded[T]]
}

// padded keeps a value out of the cache lines of its neighbors in memory.
type padded[T any] struct {
	_     [64]byte
	value T
	_     [64]byte
}

// Local returns the copy of the CPU that runs the caller.
func Local[T any](v *Values[T]) *T {
	copies, i := load(v), current()
	if i >= len(copies) {
		i %= len(copies)
	}
	return &copies[i].value
}

// All returns the copies of all CPUs, always in the same order.
func All[T any](v *Values[T]) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		copies := load(v)
		for i := range copies {
			if !yield(&copies[i].value) {
				return
			}
		}
	}
}

// Len returns the number of copies.
func Len[T any](v *Values[T]) int { return len(load(v)) }

func load[T any](v *Values[T]) []padded[T] {
	if atomicptr.Load(&v.copies) == nil {
		atomicptr.CompareAndSwap(&v.copies, nil, new(make([]padded[T], runtime.GOMAXPROCS(0))))
	}
	return *atomicptr.Load(&v.copies)
}

// current returns the index of the P that runs the caller. Go has no public function for this, but sync.Pool uses
// these two, and the runtime promises to keep them for other packages (go.dev/issue/67401).
func current() int {
	i := procPin()
	procUnpin()
	return i
}

//go:linkname procPin runtime.procPin
func procPin() int

//go:linkname procUnpin runtime.procUnpin
func procUnpin()

// Counter is an int64 that is cheap to change and expensive to read. The zero value is 0.
type Counter struct{ parts Values[atomic.Int64] }

// Add adds n to the counter.
func (c *Counter) Add(n int64) { Local(&c.parts).Add(n) }

// Load returns the value. It includes all completed calls of Add, and any subset of the concurrent ones.
func (c *Counter) Load() (sum int64) {
	for part := range All(&c.parts) {
		sum += part.Load()
	}
	return sum
}

// RWMutex is a lock for data that every request reads and that rarely changes. A reader locks only the part of its CPU,
// and a writer locks all parts. The zero value is unlocked. As with sync.RWMutex, a reader must not lock it again.
type RWMutex struct{ parts Values[sync.RWMutex] }

// ReadLock is a lock that RWMutex.RLock has acquired.
type ReadLock struct{ part *sync.RWMutex }

// RLock locks m for reading. The caller must call RUnlock on the result, as in defer m.RLock().RUnlock().
func (m *RWMutex) RLock() ReadLock {
	part := Local(&m.parts)
	part.RLock()
	return ReadLock{part}
}

// RUnlock releases the lock.
func (l ReadLock) RUnlock() { l.part.RUnlock() }

// Lock locks m for writing. Its cost is proportional to the number of CPUs.
func (m *RWMutex) Lock() {
	for part := range All(&m.parts) {
		part.Lock()
	}
}

// Unlock unlocks m for writing.
func (m *RWMutex) Unlock() {
	for part := range All(&m.parts) {
		part.Unlock()
	}
}
