// Package bubble runs tests in virtual time with testing/synctest, and keeps them from crashing the race detector.
//
// In Go 1.26, all timers of a synctest bubble share one race detector context, which is not safe for concurrent use.
// When two goroutines receive from expired timers on different CPUs, the process crashes (golang/go#78156). Delete this
// package when the oldest supported Go release has the fix.
package bubble

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"

	"moldau.dev/moldau/internal/base/race"
)

var (
	mu         sync.Mutex
	running    int // running is the number of synctest bubbles that are currently running with GOMAXPROCS limited to 1.
	savedProcs int // savedProcs is the value of GOMAXPROCS before the first running bubble started.
)

// Test runs f in a new bubble, like [synctest.Test]. Under the race detector, it sets GOMAXPROCS to 1 for the whole
// process while any bubble is running. Races are still detected, because the detector looks for missing synchronization
// and does not need the accesses to be simultaneous.
//
// A test that fails early often leaves goroutines blocked in its bubble. synctest.Test then panics, which would end all
// tests of the package. Test only logs that panic if the test has already failed.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if race.Enabled {
		limitCPUs()
		defer restoreCPUs()
	}
	defer func() {
		if !t.Failed() {
			return
		}
		if deadlock := recover(); deadlock != nil {
			t.Fatal(deadlock)
		}
	}()
	synctest.Test(t, f)
}

func limitCPUs() {
	mu.Lock()
	defer mu.Unlock()
	if running == 0 {
		savedProcs = runtime.GOMAXPROCS(1)
	}
	running++
}

func restoreCPUs() {
	mu.Lock()
	defer mu.Unlock()
	running--
	if running == 0 {
		runtime.GOMAXPROCS(savedProcs)
	}
}
