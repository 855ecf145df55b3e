package must

import (
	"fmt"
	"io"
	"runtime"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
)

// recorder is a test that stores its failure.
type recorder struct {
	testing.TB
	failure string
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.failure = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func (r *recorder) Fatal(args ...any) { r.Fatalf("%s", fmt.Sprint(args...)) }

func TestGetEndsOnlyItsOwnTest(t *testing.T) {
	r := &recorder{TB: t}
	var values []int
	var test sync.WaitGroup
	test.Go(func() {
		values = append(values, Get(1, nil)(r))
		values = append(values, Get(2, io.EOF)(r))
	})
	test.Wait()
	if fmt.Sprint(values) != "[1]" || r.failure != "EOF" {
		t.Errorf("got %v and the failure %q, want [1] and EOF", values, r.failure)
	}
}

func TestEventuallyEndsSoonAfterTheConditionHolds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, delay := range []time.Duration{0, 10 * time.Millisecond, time.Minute} {
			began := time.Now()
			Eventually(t, "the delay", func() bool { return time.Since(began) >= delay })
			if late := time.Since(began) - delay; late < 0 || late > min(delay, 50*time.Millisecond) {
				t.Errorf("the wait for %v ended %v late", delay, late)
			}
		}
	})
}

func TestFailedWaitReportsItsDescriptionAndTheLastError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		attempts := 0
		var test sync.WaitGroup
		test.Go(func() {
			Within(r, time.Second, "a leader", func() error {
				attempts++
				return fmt.Errorf("attempt %d", attempts)
			})
		})
		test.Wait()
		if want := fmt.Sprint(`wait for "a leader": timed out after 1s: attempt `, attempts); r.failure != want {
			t.Errorf("got %q, want %q", r.failure, want)
		}
	})
}
