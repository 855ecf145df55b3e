package cleaner

import (
	"context"
	"math"
	"time"

	"golang.org/x/time/rate"

	"moldau.dev/moldau/internal/base/pause"
)

// throttle limits the combined I/O rate of all compaction passes.
//
// It does not use rate.Limiter.WaitN, which would allow a burst after an idle period and would ignore a rate change
// during the wait. Instead, a caller takes one token per byte from a very large token bucket, and waits until the
// bucket is full again.
type throttle struct {
	limiter *rate.Limiter
}

const (
	// throttleBucketSize is the capacity of the token bucket in bytes.
	throttleBucketSize = math.MaxInt32
	// throttleStep is the longest time that a throttled compaction pass sleeps before it checks for a changed rate
	// limit.
	throttleStep = 300 * time.Millisecond
)

func newThrottle() throttle {
	return throttle{limiter: rate.NewLimiter(rate.Inf, throttleBucketSize)}
}

// wait accounts for size bytes of I/O and blocks until the total is within the rate, or until ctx is done.
func (t throttle) wait(ctx context.Context, size int, bytesPerSecond func() float64) {
	delay := t.reserve(size, bytesPerSecond())
	for delay >= time.Millisecond && pause.For(ctx, delay) == nil {
		delay = t.reserve(0, bytesPerSecond())
	}
}

// reserve sets the rate of the token bucket and takes size bytes from it. It returns the time until the bucket is full
// again, capped at throttleStep. A rate that is below 1 or NaN counts as 1 byte per second.
func (t throttle) reserve(size int, bytesPerSecond float64) time.Duration {
	limit := rate.Limit(1)
	if bytesPerSecond > 1 {
		limit = min(rate.Limit(bytesPerSecond), rate.Inf)
	}
	now := time.Now()
	t.limiter.SetLimitAt(now, limit)
	t.limiter.ReserveN(now, min(size, throttleBucketSize))
	seconds := (throttleBucketSize - t.limiter.TokensAt(now)) / float64(limit)
	return time.Duration(min(seconds, throttleStep.Seconds()) * float64(time.Second))
}
