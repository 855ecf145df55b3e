// Package backoff computes exponentially growing delays between retries, and has the loop that retries an operation.
//
// [Policy.Delay] and [Counter.Next] read no clock and use no randomness, so deterministic state machines can use them.
// Other code uses [Policy.Retry] or a Wait method, which add jitter.
package backoff

import "time"

// Policy describes delays that start at Min and double after each retry until they reach Max.
type Policy struct {
	// Min is the first delay. It must not be negative.
	Min time.Duration
	// Max is the longest delay. It takes precedence if it is less than Min.
	Max time.Duration
}

// Delay returns the delay before a retry. The first retry has the number 0, and negative numbers count as 0.
func (p Policy) Delay(retry int) time.Duration {
	retry = max(retry, 0)
	// Compare with Max>>retry, because Min<<retry could overflow.
	if p.Min > p.Max>>retry {
		return p.Max
	}
	return p.Min << retry
}

// Counter counts the retries since the last success. The zero value is ready to use. A Counter is not safe for
// concurrent use.
type Counter struct {
	retries int
}

// Next returns the policy's delay before the next retry, and counts that retry.
func (c *Counter) Next(p Policy) time.Duration {
	c.retries++
	return p.Delay(c.retries - 1)
}

// Reset makes the next delay the shortest one again. Call it after a success.
func (c *Counter) Reset() { c.retries = 0 }
