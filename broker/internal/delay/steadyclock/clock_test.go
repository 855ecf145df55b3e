package steadyclock

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka"
)

func TestClockFollowsTheMajorityAndIgnoresJumps(t *testing.T) {
	const hour, small = time.Hour, 50 * time.Millisecond
	// All durations are offsets from the true time.
	for name, c := range map[string]struct {
		atStart, later, slept time.Duration
		peers                 []time.Duration
		passed, now           time.Duration
		isUndecided           bool
	}{
		"a jump forward":            {later: hour},
		"a jump backward":           {later: -hour, passed: -hour, isUndecided: true},
		"a small correction":        {later: small, passed: small, now: small},
		"a suspended machine":       {later: hour, slept: hour, passed: hour, now: hour},
		"a start with a fast clock": {atStart: hour, later: hour, peers: []time.Duration{0, 0}},
		"a start with a slow clock": {atStart: -hour, later: -hour, peers: []time.Duration{0, 0}},
		"a fast peer":               {peers: []time.Duration{0, hour}},
		"a tie":                     {atStart: hour, later: hour, peers: []time.Duration{0}, isUndecided: true},
	} {
		bubble.Test(t, func(t *testing.T) {
			offset := c.atStart
			clock := New(func() time.Time { return time.Now().Add(offset) })
			clock.slept, clock.suspended = 0, func() time.Duration { return c.slept }
			offset = c.later
			for id, peer := range c.peers {
				at := time.Now().Add(peer)
				clock.Observe(kafka.NodeID(id), clock.Read().Steady, Reading{at, at})
			}
			passed := time.Until(clock.Passed())
			now, err := clock.Now()
			if passed != c.passed || (err != nil) != c.isUndecided || err == nil && time.Until(now) != c.now {
				t.Errorf("%s: Passed is off by %v, and Now by %v with the error %v", name, passed, time.Until(now), err)
			}
		})
	}
}

// The responses of the peers take a random time in each direction, so the local node knows their clocks only roughly.
func TestSlowResponsesNeverMakeARecordEarly(t *testing.T) {
	for seed := range uint64(200) {
		bubble.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			upTo := func(ms int) time.Duration { return time.Duration(random.IntN(ms)) * time.Millisecond }
			clock := New(nil)
			clock.suspended = func() time.Duration { return clock.slept }
			// offsets holds the true offset of each node from the local one, which is the first.
			offsets := []time.Duration{0}
			for range 1 + random.IntN(4) {
				offsets = append(offsets, upTo(1000)-500*time.Millisecond)
			}
			sorted := slices.Sorted(slices.Values(offsets))
			lower, upper := sorted[(len(sorted)-1)/2], sorted[len(sorted)/2]
			observeAll := func(maxDelayMs int) {
				for id := 1; id < len(offsets); id++ {
					sent := clock.Read().Steady
					time.Sleep(upTo(maxDelayMs))
					at := time.Now().Add(offsets[id])
					time.Sleep(upTo(maxDelayMs))
					clock.Observe(kafka.NodeID(id), sent, Reading{at, at})
				}
			}
			check := func(maxError time.Duration) {
				now, err := clock.Now()
				lag := lower - time.Until(clock.Passed())
				lead := time.Until(now) - upper
				if err != nil || min(lag, lead) < 0 || max(lag, lead) > maxError {
					t.Fatalf("seed %d: Passed lags by %v, and Now leads by %v with the error %v", seed, lag, lead, err)
				}
			}
			observeAll(1000)
			check(time.Second)
			observeAll(1)
			check(0)
			observeAll(1000) // The exact bounds are kept.
			check(maxDrift)
		})
	}
}

func TestPeersCountUntilTheyAreReplacedOrForgotten(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		clock := New(nil)
		clock.suspended = func() time.Duration { return clock.slept }
		expect := func(event string, want time.Duration) {
			if got := time.Until(clock.Passed()); got != want {
				t.Errorf("after %s, Passed is off by %v, want %v", event, got, want)
			}
		}
		now := time.Now()
		earlier := now.Add(-time.Hour)
		clock.Observe(1, now, Reading{Steady: now, System: earlier})
		expect("a jump backward on a peer", -time.Hour)
		clock.Observe(1, now, Reading{Steady: now, System: now})
		expect("its correction", 0)
		clock.Observe(1, now, Reading{Steady: earlier, System: earlier})
		expect("its restart with a slow clock", -time.Hour)
		if n := clock.Retain([]kafka.NodeID{2}); n != 0 {
			t.Errorf("%d peers have been observed, want none", n)
		}
		expect("its removal", 0)
	})
}

func TestEachStepAndSuspensionCountsOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var offset, slept time.Duration
		clock := New(func() time.Time { return time.Now().Add(offset) })
		clock.slept = 0
		clock.suspended = func() time.Duration { return slept }
		for _, step := range []struct{ jump, sleep, want time.Duration }{
			{jump: maxStep, want: maxStep},
			{jump: time.Hour, sleep: time.Hour, want: maxStep + time.Hour},
			{jump: time.Minute, want: maxStep + time.Hour},
			{sleep: maxStep, want: maxStep + time.Hour},
		} {
			offset += step.jump
			slept += step.sleep
			if got := time.Until(clock.Read().Steady); got != step.want {
				t.Fatalf("%+v: the steady time is off by %v", step, got)
			}
		}
	})
}

func TestClocksMayDifferByTheTolerance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for offset, agrees := range map[time.Duration]bool{Tolerance: true, Tolerance + 1: false} {
			clock := New(nil)
			at := time.Now().Add(offset)
			clock.Observe(1, time.Now(), Reading{at, at})
			if _, err := clock.Now(); (err == nil) != agrees {
				t.Errorf("a peer that is ahead by %v: got %v", offset, err)
			}
		}
	})
}

// A response that is slow in only one direction yields bounds that just touch the exact ones.
func TestExactBoundsSurviveAOneSidedDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		now := time.Now()
		sent := now.Add(-time.Second)
		for _, at := range []time.Time{sent, now} {
			clock := New(nil)
			clock.Observe(1, now, Reading{now, now})
			clock.Observe(1, sent, Reading{at, at})
			if got, err := clock.Now(); err != nil || got.Sub(clock.Passed()) > maxDrift {
				t.Errorf("Now is %v after Passed: %v", got.Sub(clock.Passed()), err)
			}
		}
	})
}
