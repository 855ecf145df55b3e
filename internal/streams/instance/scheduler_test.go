package instance

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/pause"
)

func TestSessionsTakeTurnsInOrder(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, began := newScheduler(Budget{CPUs: 1}), time.Now()
		var order []int
		var sessions sync.WaitGroup
		for id := range 3 {
			sessions.Go(func() {
				for range 2 {
					s.takeTurn(t.Context(), func(time.Duration) {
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

func TestPausedSessionsContinueOneAfterAnotherAndCanStopWaiting(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		pace := func(ctx context.Context) { _ = pause.For(ctx, time.Second) }
		s, began := newScheduler(Budget{CPUs: 1, Pace: pace}), time.Now()
		var sessions sync.WaitGroup
		for i := range time.Duration(3) {
			sessions.Go(func() {
				s.takeTurn(t.Context(), func(duration time.Duration) {
					if waited := time.Since(began); waited != (i+1)*time.Second || duration != maxPacedTurn {
						t.Errorf("a turn of %v began after %v", duration, waited)
					}
				})
			})
			synctest.Wait()
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		s.takeTurn(ctx, func(time.Duration) { t.Error("a session has had a turn after its context had ended") })
		if waited := time.Since(began); waited != time.Millisecond {
			t.Errorf("the session has waited for %v", waited)
		}
		sessions.Wait()
	})
}

func TestBlockedSessionLosesItsCPU(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, unblock := newScheduler(Budget{CPUs: 1}), make(chan struct{})
		go s.takeTurn(t.Context(), func(time.Duration) { <-unblock })
		synctest.Wait()
		s.takeTurn(t.Context(), func(time.Duration) { close(unblock) }) // The bubble reports a deadlock.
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

// addSessions returns the scheduler of an owner with the given sessions.
func addSessions(b *sharedBudget, owner string, busy, idle int) *scheduler {
	s := b.schedulerOf(owner)
	for i := range busy + idle {
		s.addSession(1)
		if i < busy {
			s.addBusy(1)
		}
	}
	return s
}

func TestStateSharesFitTheBudget(t *testing.T) {
	for _, test := range []struct{ busy, idle int }{{1, 0}, {0, 1}, {1, 199}, {50, 150}, {200, 0}} {
		s := addSessions(newSharedBudget(Budget{}), "", test.busy, test.idle)
		sum := float64(test.busy)*s.stateShare(1, true) + float64(test.idle)*s.stateShare(1, false)
		if sum < 0.999 || sum > 1.001 {
			t.Errorf("the shares of %+v add up to %g", test, sum)
		}
	}
}

func TestPacedTurnsOfAllOwnersAreEquallyLong(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := newSharedBudget(Budget{CPUs: 1, Pace: func(context.Context) { time.Sleep(time.Second) }})
		many, one := addSessions(b, "many", 100, 0), addSessions(b, "one", 1, 0)
		if a, b := many.awaitPace(t.Context()), one.awaitPace(t.Context()); a != b || a <= turnDuration {
			t.Errorf("the turns last %v and %v", a, b)
		}
	})
}

func TestOwnerWithManySessionsLeavesOthersTheirShare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const memory, sessions = 16 << 20, 100
		b := newSharedBudget(Budget{CPUs: 1, InputMemory: memory, OutputMemory: memory, CommitsPerSecond: 50})
		many, one := addSessions(b, "many", sessions, 0), addSessions(b, "one", 1, 0)
		if one.stateShare(1, true) != 0.5 || many.stateShare(1, true) != 0.5/sessions {
			t.Errorf("the shares of the state are %g and %g", one.stateShare(1, true), many.stateShare(1, true))
		}
		if one.fetchSize() != memory/16 || one.exceedsOutputShare(memory/2) || one.commitInterval(0) != time.Second/25 {
			t.Errorf("the other owner fetches %d bytes, and commits after %v", one.fetchSize(), one.commitInterval(0))
		}

		var flood sync.WaitGroup
		for range sessions {
			flood.Go(func() { many.takeTurn(t.Context(), func(time.Duration) { time.Sleep(turnDuration) }) })
			flood.Go(func() { many.admitInput(t.Context(), func() int64 { return memory }) })
		}
		synctest.Wait()
		began := time.Now()
		one.admitInput(t.Context(), func() int64 { return 1 })
		one.takeTurn(t.Context(), func(time.Duration) {})
		if waited := time.Since(began); waited > turnDuration {
			t.Errorf("the other owner has waited for %v", waited)
		}
		flood.Wait()

		for range sessions {
			many.addBusy(-1)
			many.addSession(-1)
		}
		many.release()
		if one.inputShare() != memory || one.busyParts() != 1 || len(b.schedulers) != 1 {
			t.Error("an owner without sessions still has a share")
		}
	})
}
