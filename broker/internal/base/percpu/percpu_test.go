package percpu

import (
	"runtime"
	"sync"
	"testing"
)

// GOMAXPROCS grows after the first use, so some CPUs have no copy of their own.
func TestCounterAndLockAreExactOnAnyNumberOfCPUs(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	var counter Counter
	var mu RWMutex
	counter.Add(0)
	mu.RLock().RUnlock()
	runtime.GOMAXPROCS(8)
	const goroutines, rounds = 8, 500
	var written int
	var all sync.WaitGroup
	for range goroutines {
		all.Go(func() {
			for range rounds {
				mu.Lock()
				written++
				counter.Add(1)
				mu.Unlock()
				reading := mu.RLock()
				if sum := counter.Load(); sum != int64(written) {
					t.Errorf("the counter is %d after %d additions", sum, written)
				}
				reading.RUnlock()
			}
		})
	}
	all.Wait()
	if written != goroutines*rounds {
		t.Errorf("got %d writes, want %d", written, goroutines*rounds)
	}
}

func TestWriterExcludesTheReadersOfEveryCPU(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(4))
	var mu RWMutex
	mu.Lock()
	defer mu.Unlock()
	for part := range All(&mu.parts) {
		if part.TryRLock() {
			t.Error("a reader got the lock")
			part.RUnlock()
		}
	}
	if n := Len(&mu.parts); n != 4 {
		t.Errorf("the lock has %d parts, want 4", n)
	}
}

func BenchmarkCounter(b *testing.B) {
	var c Counter
	b.RunParallel(func(pb *testing.PB) {
		for pb.Next() {
			c.Add(1)
		}
	})
}

func BenchmarkLock(b *testing.B) {
	var mu RWMutex
	for b.Loop() {
		mu.Lock()
		mu.Unlock() //nolint:staticcheck // The benchmark measures only the lock.
	}
}
