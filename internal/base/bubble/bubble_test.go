package bubble

import (
	"runtime"
	"sync"
	"testing"
	"time"
)

// This test crashes the race detector on a machine with several CPUs if it calls synctest.Test directly instead of
// bubble.Test.
func TestExpiredTimersInParallelBubblesDoNotCrashRaceDetector(t *testing.T) {
	procs := runtime.GOMAXPROCS(0)
	t.Cleanup(func() {
		if got := runtime.GOMAXPROCS(0); got != procs {
			t.Errorf("GOMAXPROCS is %d after the last bubble, want %d", got, procs)
		}
	})
	for name, timers := range map[string]int{"short": 1000, "long": 20000} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			Test(t, func(*testing.T) {
				var wg sync.WaitGroup
				for range 8 {
					wg.Go(func() {
						for range timers {
							<-time.After(0)
						}
					})
				}
				wg.Wait()
			})
		})
	}
}
