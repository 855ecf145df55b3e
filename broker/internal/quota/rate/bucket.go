package rate

import "time"

// Bucket is a token bucket that admits an arbitrarily large burst and then stays in debt until it has refilled
// (KIP-599). The zero value is a full bucket.
type Bucket struct {
	taken float64 // taken is the number of tokens missing from a full bucket.
	at    time.Time
}

// Take removes n tokens, where n may be 0, and returns the number that remain. A negative result is a debt. The bucket
// refills at bound tokens per second, and holds at most the tokens for the duration of all windows.
func (b *Bucket) Take(now time.Time, n, bound float64, w Windows) (left float64) {
	b.taken, b.at = max(b.taken-bound*max(now.Sub(b.at).Seconds(), 0), 0)+n, now
	return bound*w.Total().Seconds() - b.taken
}

// RefillTime returns how long a bucket with the given remaining tokens stays in debt.
func RefillTime(left, bound float64) time.Duration {
	return time.Duration(min(max(-left, 0)/bound*float64(time.Second), float64(maxThrottleTime)))
}
