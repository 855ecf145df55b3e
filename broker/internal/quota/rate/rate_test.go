package rate

import (
	"math"
	"testing"
	"time"
)

var began = time.Unix(1_700_000_000, 0)

func TestThrottleTime(t *testing.T) {
	for name, c := range map[string]struct {
		used        int64
		bound       float64
		after, want time.Duration
	}{
		"who was silent may use ten windows at once": {1000, 100, 0, 0},
		"the excess is waited for":                   {1500, 100, 0, 5 * time.Second},
		"time that has passed counts":                {1050, 100, 200 * time.Millisecond, 300 * time.Millisecond},
		"the last window remembers":                  {9000, 100, 10 * time.Second, 80 * time.Second},
		"and then it is forgotten":                   {9000, 100, 11 * time.Second, 0},
		"a clock that is set back holds nobody":      {9000, 100, -time.Hour, 0},
		"no bound":                                   {1 << 50, math.MaxInt64, 0, 0},
		"nothing allowed":                            {1, 0, 0, maxThrottleTime},
		"nothing allowed, nothing used":              {0, 0, 0, 0},
	} {
		r := NewRate(Windows{})
		r.Record(began, c.used)
		if got := r.ThrottleTime(began.Add(c.after), c.bound); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestWhoUsesAllHeMayGetsTheBound(t *testing.T) {
	const bound, seconds = 10_000, 1000
	for _, w := range []Windows{{}, {Number: 1}, {Number: 2, Size: 5 * time.Second}} {
		r, used, now := NewRate(w), 0.0, began
		for ; now.Sub(began) < seconds*time.Second; now = now.Add(10 * time.Millisecond) {
			for r.ThrottleTime(now, bound) == 0 {
				r.Record(now, 100)
				used += 100
			}
		}
		if mean, last := used/seconds, r.PerSecond(now.Add(-time.Millisecond)); math.Abs(mean/bound-1) > 0.02 || math.Abs(last/bound-1) > 0.02 {
			t.Errorf("%+v: %v a second, in the end %v", w, mean, last)
		}
	}
}
