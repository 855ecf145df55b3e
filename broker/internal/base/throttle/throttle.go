// Package throttle paces background disk I/O, such as compaction and the scrub.
package throttle

import (
	"context"
	"math"
	"time"

	"golang.org/x/time/rate"

	"moldau.dev/moldau/internal/base/pause"
)

// Throttle limits the combined I/O rate of its callers. It is safe for concurrent use.
//
// It does not use rate.Limiter.WaitN, which would allow a burst after an idle period and would ignore a rate change
// during the wait. Instead, a caller takes one token per byte from a very large token bucket, and waits until the
// bucket is full again.
type Throttle struct {
	limiter *rate.Limiter
	lead    time.Duration
}

const (
	// bucketSize is the capacity of the token bucket in bytes.
	bucketSize = math.MaxInt32
	// Step is the longest time that a throttled caller sleeps before it checks for a changed rate
	// limit.
	Step = 300 * time.Millisecond
)

// New returns a Throttle that has accounted for no I/O yet.
func New() Throttle {
	return Throttle{limiter: rate.NewLimiter(rate.Inf, bucketSize)}
}

// WithLead returns a Throttle that shares its total with t, but whose waits end earlier by lead. The average rate stays
// the same. It lets a caller with slow I/O, such as a request to a distant server, do that I/O while the rest of its
// wait passes.
func (t Throttle) WithLead(lead time.Duration) Throttle { return Throttle{t.limiter, lead} }

// Wait accounts for size bytes of I/O and blocks until the total is within the rate, or until ctx is done.
func (t Throttle) Wait(ctx context.Context, size int, bytesPerSecond func() float64) {
	delay := t.reserve(size, bytesPerSecond())
	for delay >= time.Millisecond && pause.For(ctx, delay) == nil {
		delay = t.reserve(0, bytesPerSecond())
	}
}

// reserve sets the rate of the token bucket and takes size bytes from it. It returns the time until the bucket is full
// again, less the lead and capped at Step. A rate that is below 1 or NaN counts as 1 byte per second.
func (t Throttle) reserve(size int, bytesPerSecond float64) time.Duration {
	limit := rate.Limit(1)
	if bytesPerSecond > 1 {
		limit = min(rate.Limit(bytesPerSecond), rate.Inf)
	}
	now := time.Now()
	t.limiter.SetLimitAt(now, limit)
	t.limiter.ReserveN(now, min(size, bucketSize))
	seconds := (bucketSize-t.limiter.TokensAt(now))/float64(limit) - t.lead.Seconds()
	return time.Duration(min(seconds, Step.Seconds()) * float64(time.Second))
}
