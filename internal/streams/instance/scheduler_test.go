package instance

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
)

func TestSessionsTakeTurnsInOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, began := newScheduler(Budget{CPUs: 1}), time.Now()
		var order []int
		var sessions sync.WaitGroup
		for id := range 3 {
			sessions.Go(func() {
				for range 2 {
					s.takeTurn(func() {
						order = append(order, id)
						time.Sleep(turnDuration)
					})
				}
			})
			synctest.Wait()
		}
		sessions.Wait()
		if !slices.Equal(order, []int{0, 1, 2, 0, 1, 2}) || time.Since(began) != 6*turnDuration {
			t.Errorf("the turns %v took %v", order, time.Since(began))
		}
	})
}

func TestBlockedSessionLosesItsCPU(t *testing.T) {
	bubble.Test(t, func(*testing.T) {
		s, unblock := newScheduler(Budget{CPUs: 1}), make(chan struct{})
		go s.takeTurn(func() { <-unblock })
		synctest.Wait()
		s.takeTurn(func() { close(unblock) }) // The bubble reports a deadlock.
	})
}

func TestInputWaitsForMemoryButNotForever(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newScheduler(Budget{InputMemory: 100})
		admit := func(want time.Duration) {
			t.Helper()
			began := time.Now()
			s.admitInput(t.Context(), func() int64 { return 100 })
			if time.Since(began) != want {
				t.Errorf("the response waited for %v, want %v", time.Since(began), want)
			}
		}
		admit(0)
		time.AfterFunc(time.Millisecond, func() { s.addInput(-100) })
		admit(time.Millisecond)
		admit(maxAdmissionWait)
	})
}

func TestStateSharesFitTheBudget(t *testing.T) {
	for _, test := range []struct{ busy, idle int64 }{{1, 0}, {0, 1}, {1, 199}, {50, 150}, {200, 0}} {
		s := newScheduler(Budget{})
		s.sessions.Store(test.busy + test.idle)
		s.busy.Store(test.busy)
		sum := float64(test.busy)*s.stateShare(1, true) + float64(test.idle)*s.stateShare(1, false)
		if sum < 0.999 || sum > 1.001 {
			t.Errorf("the shares of %+v add up to %g", test, sum)
		}
	}
}
