package backoff

import (
	"context"
	"math/rand/v2"
	"time"

	"moldau.dev/moldau/internal/base/pause"
)

// Retry calls attempt until it succeeds, shouldRetry rejects its error, or ctx ends. It returns the result of the last
// attempt, and makes at least one attempt. A caller that must tell the end of ctx from a permanent error checks ctx.
//
// shouldRetry is called once after each failed attempt, with the error and the number of earlier failures. It may log
// the error, and it may limit the number of attempts or their total duration.
func (p Policy) Retry(ctx context.Context, attempt func() error, shouldRetry func(err error, retry int) bool) error {
	for retry := 0; ; retry++ {
		err := attempt()
		if err == nil || !shouldRetry(err, retry) || p.Wait(ctx, retry) != nil {
			return err
		}
	}
}

// Always is an argument for [Policy.Retry] that retries every error.
func Always(error, int) bool { return true }

// If returns an argument for [Policy.Retry] that retries the errors for which isTransient returns true.
func If(isTransient func(error) bool) func(error, int) bool {
	return func(err error, _ int) bool { return isTransient(err) }
}

// Wait blocks for the delay before a retry, with [Jitter], or until ctx ends. It returns ctx.Err(). It is for loops
// that [Policy.Retry] cannot express, such as one that resets its count after progress.
func (p Policy) Wait(ctx context.Context, retry int) error {
	return pause.For(ctx, Jitter(p.Delay(retry)))
}

// Wait is like [Policy.Wait] for the next retry, and counts that retry.
func (c *Counter) Wait(ctx context.Context, p Policy) error {
	c.retries++
	return p.Wait(ctx, c.retries-1)
}

// Jitter shortens a delay by a random part of up to 20 %, so that clients that failed together do not retry together.
// The delay must not be negative. Kafka's clients also use a jitter of 20 % (KIP-580).
func Jitter(delay time.Duration) time.Duration {
	return delay - rand.N(delay/5+1)
}
