package rate

import "time"

// Bucket is a quota that lets a large use pass, and remembers it until it is paid for, however
// long that takes (KIP-599). The zero value is full.
type Bucket struct {
	taken float64 // What is missing of a full one.
	at    time.Time
}

// Take takes n tokens, which may be 0, of a bucket that gains bound tokens a second and holds those of
// all windows. It gives how many are left: fewer than 0 is a debt.
func (b *Bucket) Take(now time.Time, n, bound float64, w Windows) (left float64) {
	b.taken, b.at = max(b.taken-bound*max(now.Sub(b.at).Seconds(), 0), 0)+n, now
	return bound*w.All().Seconds() - b.taken
}

// PaidAfter returns how long a bucket with so many tokens left stays in debt.
func PaidAfter(left, bound float64) time.Duration {
	return time.Duration(min(max(-left, 0)/bound*float64(time.Second), float64(maxThrottleTime)))
}
