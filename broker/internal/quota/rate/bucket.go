package rate

import "time"

// Bucket is a token bucket whose token count may become negative (KIP-599). It admits one burst of any size, and then
// throttles until the count is no longer negative. The zero value is a full bucket.
type Bucket struct {
	taken float64 // taken is the number of tokens missing from a full bucket.
	at    time.Time
}

// Take removes n tokens, where n may be 0, and returns the number that remain. The result is negative if more tokens
// were taken than the bucket held. The parameter bound is the refill rate in tokens per second. The bucket's capacity
// is that rate times the total duration of the quota windows.
func (b *Bucket) Take(now time.Time, n, bound float64, w Windows) (left float64) {
	b.taken = max(b.taken-bound*max(now.Sub(b.at).Seconds(), 0), 0) + n
	b.at = now
	return bound*w.Total().Seconds() - b.taken
}

// RefillTime returns how long a token bucket takes to refill to zero. left is the current token count, and bound is the
// refill rate in tokens per second. It returns 0 if left is not negative.
func RefillTime(left, bound float64) time.Duration {
	return time.Duration(min(max(-left, 0)/bound*float64(time.Second), float64(maxThrottleTime)))
}
