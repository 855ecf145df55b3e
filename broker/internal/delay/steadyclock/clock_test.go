package steadyclock

import (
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
