package admission

import (
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
)

// newLateController returns a Controller for one CPU whose requests have been late for a second.
func newLateController() *Controller {
	c := New(func() Limits { return Limits{CPUs: 1, MinShare: testMinShare} })
	var probe Probe
	for range 1000 {
		time.Sleep(time.Millisecond)
		c.Charge(Scrub, 0, 0)
		probe.Record(c, time.Now(), 2*lateAfter)
	}
	return c
}

func TestWorkPausesForItsCPUTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newLateController()
		began, w := time.Now(), c.Begin(Compaction)
		for threadCPUTime()-w.began < 2*time.Millisecond {
			_ = w.Pace(t.Context()) // The virtual time stands still, so this does not pay.
		}
		used := w.End(t.Context())
		want := min(time.Duration(float64(used)/testMinShare)-maxCredit, MaxWait)
		if took := time.Since(began); (took - want).Abs() > time.Microsecond {
			t.Errorf("%v of work paused for %v, want %v", used, took, want)
		}
		if s := c.Stats(); s.Share != testMinShare || s.Kinds[Compaction].Used != used {
			t.Errorf("the statistics are %+v", s)
		}
	})
}

func TestRequestsAreMeasuredOnlyAroundBackgroundWork(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		if New(nil).IsMeasuring() {
			t.Error("a Controller without work measures requests")
		}
		c := newLateController()
		for _, want := range []bool{true, false} {
			time.Sleep(measureTime / 2)
			new(Probe).Record(c, time.Now().Add(time.Millisecond), 0)
			if c.IsMeasuring() != want {
				t.Errorf("%v after the start, IsMeasuring is %t", time.Since(c.started), !want)
			}
		}
	})
}

func TestYieldingOnASaturatedCPUDoesNotStarveTheWork(t *testing.T) {
	for _, took := range []time.Duration{slowYield, longSlice} {
		if works := timeAfterYield(took); works < took/4 {
			t.Errorf("after a yield of %v, the work continues for only %v", took, works)
		}
	}
}

func TestUrgentWorkNeitherPausesNorDelaysItsKind(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newLateController()
		began, w := time.Now(), c.Begin(Upload)
		w.IsUrgent = true
		for threadCPUTime()-w.began < 2*time.Millisecond {
			w.Yield()
		}
		used := w.End(t.Context())
		if time.Since(began) > 0 || c.Delay(Upload) > 0 || c.Stats().Kinds[Upload].Used != used {
			t.Errorf("the work paused for %v, and the statistics are %+v", time.Since(began), c.Stats())
		}
	})
}

func TestRareShortWaitsDoNotLowerTheShare(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := New(func() Limits { return Limits{CPUs: 1, MinShare: testMinShare} })
		var probe Probe
		for i := range 1000 {
			time.Sleep(maxSampleSpan)
			c.Delay(Scrub)
			var waited time.Duration
			if i%100 == 50 {
				waited = 2 * lateAfter
			}
			probe.Record(c, time.Now(), waited)
		}
		if share := c.Stats().Share; share != maxShare {
			t.Errorf("the share is %v", share)
		}
	})
}

func TestNewWorkIgnoresOldSamplesAndYieldsWhileItIsNeeded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newLateController()
		time.Sleep(time.Hour)
		c.Delay(Scrub)
		if c.Stats().Share != 1 || !c.IsProtecting() {
			t.Errorf("the share is %v, and IsProtecting is %t", c.Stats().Share, c.IsProtecting())
		}
		for _, isFollower := range []bool{false, true} {
			for range idleTime/adjustInterval + 1 {
				time.Sleep(adjustInterval)
				if isFollower {
					c.NoteReplication()
				}
				c.Delay(Scrub)
			}
			if c.IsProtecting() != isFollower || c.Stats().Share != 1 {
				t.Errorf("follower: %t, share: %v, IsProtecting: %t", isFollower, c.Stats().Share, c.IsProtecting())
			}
		}
	})
}
