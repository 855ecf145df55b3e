package histogram

import (
	"sync/atomic"
	"time"
)

// Durations is a histogram of durations. The zero value is empty and ready to
// use. It is safe for concurrent use, and must not be copied.
type Durations struct {
	counts [len(durationBounds) + 1]atomic.Uint64
	sum    atomic.Int64 // sum is the total of the observed durations in nanoseconds.
}

// durationBounds are inclusive upper bounds, in nanoseconds.
var durationBounds = [...]int64{
	1e5, 25e4, 5e5, 1e6, 25e5, 5e6, 1e7, 25e6, 5e7, 1e8, 25e7, 5e8, 1e9, 25e8, 5e9, 1e10, 3e10,
}

// Observe records a duration. A negative duration, which a clock adjustment can cause, is recorded as zero.
func (h *Durations) Observe(d time.Duration) {
	d = max(d, 0)
	h.counts[bucket(durationBounds[:], int64(d))].Add(1)
	h.sum.Add(int64(d))
}

// Add adds the observations of other to h.
func (h *Durations) Add(other *Durations) {
	AddCounts(h.counts[:], other.counts[:])
	h.sum.Add(other.sum.Load())
}

// Snapshot returns the current state of the histogram, in milliseconds.
func (h *Durations) Snapshot() Snapshot {
	const perMs = float64(time.Millisecond)
	return snapshot(h.counts[:], durationBounds[:], perMs, &h.sum)
}

// Sizes is a histogram of sizes in bytes. The zero value is empty and ready to
// use. It is safe for concurrent use, and must not be copied.
type Sizes struct {
	counts [len(sizeBounds) + 1]atomic.Uint64
	sum    atomic.Int64
}

// sizeBounds are inclusive upper bounds: powers of four from 64 bytes to 64 MiB.
var sizeBounds = [...]int64{
	1 << 6, 1 << 8, 1 << 10, 1 << 12, 1 << 14, 1 << 16, 1 << 18, 1 << 20, 1 << 22, 1 << 24, 1 << 26,
}

// Observe records a size in bytes. A negative size is recorded as zero.
func (h *Sizes) Observe(n int64) {
	n = max(n, 0)
	h.counts[bucket(sizeBounds[:], n)].Add(1)
	h.sum.Add(n)
}

// Add adds the observations of other to h.
func (h *Sizes) Add(other *Sizes) {
	AddCounts(h.counts[:], other.counts[:])
	h.sum.Add(other.sum.Load())
}

// Snapshot returns the current state of the histogram, in bytes.
func (h *Sizes) Snapshot() Snapshot { return snapshot(h.counts[:], sizeBounds[:], 1, &h.sum) }

// Snapshot is the state of a histogram.
type Snapshot struct {
	Buckets []Bucket
	// Count is the number of observed values, and Sum is their sum.
	Count uint64
	Sum   float64
}

// Bucket is the cumulative count of the values that are less than or equal to UpperBound. A Snapshot has no +Inf
// bucket, because Snapshot.Count holds that count.
type Bucket struct {
	UpperBound float64
	Count      uint64
}

// AddCounts adds each counter of from to the counter of to with the same index.
func AddCounts(to, from []atomic.Uint64) {
	for i := range from {
		if n := from[i].Load(); n > 0 {
			to[i].Add(n)
		}
	}
}

// bucket returns the index of the bucket for v. A linear search is fast because most values are small.
func bucket(bounds []int64, v int64) int {
	for i, bound := range bounds {
		if v <= bound {
			return i
		}
	}
	return len(bounds)
}

// snapshot computes the cumulative counts. It reads each counter once and derives the total from them, so the total is
// never less than a bucket's count, even during concurrent updates.
func snapshot(counts []atomic.Uint64, bounds []int64, unit float64, sum *atomic.Int64) Snapshot {
	s := Snapshot{Buckets: make([]Bucket, len(bounds))}
	for i := range counts {
		s.Count += counts[i].Load()
		if i < len(bounds) {
			s.Buckets[i] = Bucket{UpperBound: float64(bounds[i]) / unit, Count: s.Count}
		}
	}
	s.Sum = float64(sum.Load()) / unit
	return s
}
