package bubble

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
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

func TestFailureWithBlockedGoroutineEndsOnlyItsOwnTest(t *testing.T) {
	const childVariable = "BUBBLE_TEST_CHILD"
	if os.Getenv(childVariable) != "" {
		t.Run("first", func(t *testing.T) {
			Test(t, func(t *testing.T) {
				go func() { select {} }()
				t.Fatal("the first test fails")
			})
		})
		t.Log("the next test runs")
		return
	}
	child := exec.Command(os.Args[0], "-test.run", t.Name())
	child.Env = append(os.Environ(), childVariable+"=1")
	if out, err := child.CombinedOutput(); err == nil || !strings.Contains(string(out), "the next test runs") {
		t.Errorf("the tests ended with the error %v:\n%s", err, out)
	}
}
