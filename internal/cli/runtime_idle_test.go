package cli

import (
	"testing"
	"time"
)

func TestMemoryIsReleasedOnlyWhenIdle(t *testing.T) {
	const mib = 1 << 20
	var heap idleHeap
	var total processUsage
	for i, step := range []struct {
		allocates, live int64
		releases        bool
	}{
		{50 * mib, 10 * mib, false},
		{0, 10 * mib, false}, // One quiet interval may only mean that the process got no CPU time.
		{0, 10 * mib, true},
		{0, 10 * mib, false},
		{3 * mib, 10 * mib, false},
		{0, 10 * mib, false},
		{0, 10 * mib, false}, // There is too little garbage.
		{20 * mib, 100 * mib, false},
		{0, 100 * mib, false},
		{0, 100 * mib, false}, // There is too little garbage for a heap of this size.
		{0, 10 * mib, true},
	} {
		total.allocated += step.allocates
		if got := heap.shouldRelease(total, step.live); got != step.releases {
			t.Errorf("step %d: shouldRelease returned %v", i, got)
		}
	}
}

func TestMemoryIsNotReleasedWhileRequestsAllocateNothing(t *testing.T) {
	var heap idleHeap
	total := processUsage{allocated: 2 * minRelease}
	for i, cpu := range []time.Duration{time.Second, time.Second, time.Second, time.Millisecond, time.Millisecond} {
		total.cpu += cpu
		if got := heap.shouldRelease(total, 0); got != (i == 4) {
			t.Errorf("step %d: shouldRelease returned %v", i, got)
		}
	}
}
