package node

import (
	"testing"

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
