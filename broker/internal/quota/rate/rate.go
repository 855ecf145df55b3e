package rate

import (
	"cmp"
	"math"
	"time"
)

// Windows specifies the period over which a rate is measured. Zero fields use Kafka's defaults.
type Windows struct {
	// Number is the number of windows, including the current one, as in quota.window.num.
	Number int
	// Size is the duration of one window, as in quota.window.size.seconds.
	Size time.Duration
}

// WindowSize returns the duration of one quota window.
func (w Windows) WindowSize() time.Duration { return cmp.Or(w.Size, time.Second) }

// Total returns the combined duration of all quota windows.
func (w Windows) Total() time.Duration { return time.Duration(w.number()) * w.WindowSize() }

// MinPeriod returns the shortest period over which a rate is averaged. This is the duration of all quota windows except
// the current one, but at least that of one window.
func (w Windows) MinPeriod() time.Duration { return max(w.Total()-w.WindowSize(), w.WindowSize()) }

func (w Windows) number() int { return cmp.Or(w.Number, 11) }

// Rate tracks usage over a sliding set of windows. It is not safe for concurrent use.
type Rate struct {
	size time.Duration
	// used is a ring buffer with the usage recorded in each quota window. total is the sum of its elements.
	used  []int64
	total int64
	// newest is the index of the current window, and began is that window's start time.
	newest int
	began  time.Time
	// simple is true if the empty windows before the oldest usage do not count. See NewSimpleRate.
	simple bool
}

// NewRate returns a Rate with no recorded usage.
func NewRate(w Windows) *Rate {
	return &Rate{size: w.WindowSize(), used: make([]int64, w.number())}
}

// NewSimpleRate returns a Rate that is averaged only over the time since its oldest usage, but over at least one
// window. After an idle period it allows a burst of one window's quota, where NewRate allows that of all windows. The
// equivalent in Apache Kafka is SimpleRate.
func NewSimpleRate(w Windows) *Rate {
	r := NewRate(w)
	r.simple = true
	return r
}

// Record adds n units of usage at the time now.
func (r *Rate) Record(now time.Time, n int64) {
	r.advance(now)
	r.used[r.newest] += n
	r.total += n
}

// PerSecond returns the current rate in units per second.
func (r *Rate) PerSecond(now time.Time) float64 {
	span := r.advance(now)
	return float64(r.total) / span.Seconds()
}

// ThrottleTime returns how long usage must pause for the rate to drop to bound units per second. It returns 0 if the
// rate is within the bound. The recorded usage may expire from the windows sooner than that.
func (r *Rate) ThrottleTime(now time.Time, bound float64) time.Duration {
	span := r.advance(now)
	if r.total == 0 {
		return 0
	}
	due := min(float64(r.total)/bound*float64(time.Second), float64(maxThrottleTime+span))
	return max(time.Duration(due)-span, 0)
}

// maxThrottleTime is the largest throttle time that fits into a response.
const maxThrottleTime = math.MaxInt32 * time.Millisecond

// advance discards expired windows and returns the period that the remaining windows cover.
func (r *Rate) advance(now time.Time) time.Duration {
	passed := now.Sub(r.began) / r.size
	isSimpleAndUnused := r.simple && r.total == 0
	if passed < 0 || passed >= time.Duration(len(r.used)) || isSimpleAndUnused {
		// Start a new window without usage, because the clock went backward or all usage has expired.
		clear(r.used)
		r.total = 0
		r.began = now
		passed = 0
	}
	for range passed {
		r.newest = (r.newest + 1) % len(r.used)
		r.total -= r.used[r.newest]
		r.used[r.newest] = 0
		r.began = r.began.Add(r.size)
	}
	past := len(r.used) - 1
	for r.simple && past > 0 && r.used[(r.newest+len(r.used)-past)%len(r.used)] == 0 {
		past--
	}
	return max(time.Duration(past)*r.size+now.Sub(r.began), r.size)
}
