package rate

import (
	"math"
	"testing"
	"time"
)

var began = time.Unix(1_700_000_000, 0)

func TestRateComputesThrottleTime(t *testing.T) {
	for name, c := range map[string]struct {
		used        int64
		bound       float64
		after, want time.Duration
	}{
		"idle client may burst ten windows":      {1000, 100, 0, 0},
		"excess usage is throttled":              {1500, 100, 0, 5 * time.Second},
		"elapsed time reduces the throttle time": {1050, 100, 200 * time.Millisecond, 300 * time.Millisecond},
		"usage counts until the last window":     {9000, 100, 10 * time.Second, 80 * time.Second},
		"usage expires after the last window":    {9000, 100, 11 * time.Second, 0},
		"clock going backward resets the rate":   {9000, 100, -time.Hour, 0},
		"unlimited quota":                        {1 << 50, math.MaxInt64, 0, 0},
		"zero quota":                             {1, 0, 0, maxThrottleTime},
		"zero quota without usage":               {0, 0, 0, 0},
	} {
		r := NewRate(Windows{})
		r.Record(began, c.used)
		if got := r.ThrottleTime(began.Add(c.after), c.bound); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestSustainedRateConvergesToQuota(t *testing.T) {
	const bound, seconds = 10_000, 1000
	for _, w := range []Windows{{}, {Number: 1}, {Number: 2, Size: 5 * time.Second}} {
		r := NewRate(w)
		used := 0.0
		now := began
		for ; now.Sub(began) < seconds*time.Second; now = now.Add(10 * time.Millisecond) {
			for r.ThrottleTime(now, bound) == 0 {
				r.Record(now, 100)
				used += 100
			}
		}
		mean, last := used/seconds, r.PerSecond(now.Add(-time.Millisecond))
		if math.Abs(mean/bound-1) > 0.02 || math.Abs(last/bound-1) > 0.02 {
			t.Errorf("%+v: got mean rate %v and final rate %v", w, mean, last)
		}
	}
}

func TestSimpleRateAllowsBurstOfOneWindow(t *testing.T) {
	r := NewSimpleRate(Windows{})
	for _, start := range []time.Time{time.Unix(100, 0), time.Unix(200, 0)} {
		r.PerSecond(start.Add(-4500 * time.Millisecond))
		for _, step := range []struct {
			after, want time.Duration
			used        int64
		}{{0, 0, 1000}, {0, 2 * time.Second, 2000}, {2 * time.Second, time.Second, 0}, {3 * time.Second, 0, 0}} {
			now := start.Add(step.after)
			r.Record(now, step.used)
			if got := r.ThrottleTime(now, 1000); got != step.want {
				t.Errorf("after %v: got throttle time %v, want %v", step.after, got, step.want)
			}
		}
	}
}
