package broker

import (
	"testing"
	"time"

	"go.uber.org/goleak"

	"moldau.dev/moldau/internal/base/testtier"
)

// TestMain fails if a node leaks a goroutine.
//
// The tests of this package run in parallel, except those that measure the heap, allocations or goroutines, that
// saturate the CPUs, or that use virtual time (bubble.Test limits the process to one CPU under the race detector).
func TestMain(m *testing.M) {
	testtier.RaiseParallelism()
	goleak.VerifyTestMain(m)
}

// eventually polls the condition until it is true, and fails the test after 30 seconds. The description completes the
// sentence "timed out waiting until ...".
func eventually(t *testing.T, description string, condition func() bool) {
	t.Helper()
	deadline := time.Now().Add(30 * time.Second)
	for !condition() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", description)
		}
		time.Sleep(3 * time.Millisecond)
	}
}
