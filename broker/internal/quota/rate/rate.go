package rate

import (
	"cmp"
	"math"
	"time"
)

// Windows says over which time a rate is measured. Zero fields are Kafka's defaults.
type Windows struct {
	// Number is quota.window.num, or its like; the one that has begun counts.
	Number int
	// Size is quota.window.size.seconds, or its like.
	Size time.Duration
}

// One returns the length of a window.
func (w Windows) One() time.Duration { return cmp.Or(w.Size, time.Second) }

// All returns the length of all windows.
func (w Windows) All() time.Duration { return time.Duration(w.number()) * w.One() }

// Shortest returns the least time over which a rate is measured: when a window has just begun.
func (w Windows) Shortest() time.Duration { return max(w.All()-w.One(), w.One()) }

func (w Windows) number() int { return cmp.Or(w.Number, 11) }

// Rate is the use of something in the last Windows. It belongs to its shell, which guards it.
type Rate struct {
	size time.Duration
	// used is a ring with what was used in each window, total its sum.
	used  []int64
	total int64
	// newest is the index of the window that counts now, began since when.
	newest int
	began  time.Time
}

// NewRate returns the Rate of something that has not been used.
func NewRate(w Windows) *Rate {
	return &Rate{size: w.One(), used: make([]int64, w.number())}
}

// Record counts n units as used now.
func (r *Rate) Record(now time.Time, n int64) {
	r.advance(now)
	r.used[r.newest] += n
	r.total += n
}

// PerSecond returns the units that are used in a second.
func (r *Rate) PerSecond(now time.Time) float64 {
	span := r.advance(now)
	return float64(r.total) / span.Seconds()
}

// ThrottleTime returns how long nothing must be used for what has been to make no more than bound
// units a second; 0 if that is so already. The windows may forget it sooner.
func (r *Rate) ThrottleTime(now time.Time, bound float64) time.Duration {
	span := r.advance(now)
	if r.total == 0 {
		return 0
	}
	due := min(float64(r.total)/bound*float64(time.Second), float64(maxThrottleTime+span))
	return max(time.Duration(due)-span, 0)
}

// maxThrottleTime is the most that a response can tell.
const maxThrottleTime = math.MaxInt32 * time.Millisecond

// advance forgets the windows that are over, and gives the time that the others span.
func (r *Rate) advance(now time.Time) time.Duration {
	passed := now.Sub(r.began) / r.size
	if passed < 0 || passed >= time.Duration(len(r.used)) { // The clock was set back, or all are over.
		clear(r.used)
		r.total, r.began, passed = 0, now, 0
	}
	for range passed {
		r.newest = (r.newest + 1) % len(r.used)
		r.total -= r.used[r.newest]
		r.used[r.newest], r.began = 0, r.began.Add(r.size)
	}
	return max(time.Duration(len(r.used)-1)*r.size+now.Sub(r.began), r.size)
}
