package locked_test

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"moldau.dev/moldau/internal/base/locked"
)

func TestMapKeepsTheLastValueOfEachKey(t *testing.T) {
	var m locked.Map[string, int]
	m.Store("a", 1)
	m.Store("b", 2)
	m.Store("a", 3)
	m.Delete("b")
	if value, ok := m.Load("a"); value != 3 || !ok {
		t.Errorf("got %d and %t for a, want 3 and true", value, ok)
	}
	if _, ok := m.Load("b"); ok || !slices.Equal(m.Keys(), []string{"a"}) {
		t.Errorf("got the keys %q after b was deleted, want only a", m.Keys())
	}
}

// Single-use tickets rely on this.
func TestOnlyOneCallerStoresOrDeletesAKey(t *testing.T) {
	var m locked.Map[string, int]
	countSuccesses := func(try func(caller int) bool) int32 {
		var callers sync.WaitGroup
		var n atomic.Int32
		for caller := range 16 {
			callers.Go(func() {
				if try(caller) {
					n.Add(1)
				}
			})
		}
		callers.Wait()
		return n.Load()
	}
	stores := countSuccesses(func(caller int) bool {
		actual, loaded := m.LoadOrStore("key", caller)
		return !loaded || actual == caller
	})
	deletions := countSuccesses(func(int) bool { return m.Delete("key") })
	if stores != 1 || deletions != 1 {
		t.Errorf("%d callers stored the key and %d deleted it, want 1 and 1", stores, deletions)
	}
}
