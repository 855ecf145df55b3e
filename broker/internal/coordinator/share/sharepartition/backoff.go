package sharepartition

import (
	"math"
	"math/rand/v2"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator/share/sharestate"
)

// MaxUnfinished limits the records below the end offset that are not complete, in a group with a back-off. Complete
// records are merged, so a partition has at most twice as many runs. That bounds the cost of an operation, and keeps a
// share state snapshot below 1 MiB.
const MaxUnfinished = 10_000

// maxRetryGap is the number of offsets that an acquisition passes over at once in a group with a back-off. A response
// contains all batches between its first and its last record, and two retries can be millions of offsets apart.
const maxRetryGap = 100

// HasBackoff reports whether records wait after a failed delivery.
func (c *Config) HasBackoff() bool { return c.Queue.Backoff > 0 }

func (c *Config) maxBackoff() time.Duration { return max(c.Queue.Backoff, c.Queue.MaxBackoff) }

func (f *recordState) isRetrying() bool {
	return f.state == sharestate.Available && !f.deadline.IsZero()
}

// startBackoff delays the next delivery of records that have just become available again.
func (p *Partition) startBackoff(now time.Time, r *run) {
	if r.state != sharestate.Available || !p.Config.HasBackoff() {
		return
	}
	q := &p.Config.Queue
	// Derive the jitter from the arguments, so that the state machine stays deterministic.
	random := rand.New(rand.NewPCG(uint64(now.UnixNano()), uint64(r.first))).Float64()
	delay := float64(q.Backoff) * math.Pow(q.BackoffMultiplier, float64(r.count-1)) * (1 + q.BackoffJitter*random)
	r.deadline = now.Add(time.Duration(min(delay, float64(p.Config.maxBackoff()))))
}

// resumeBackoff continues a stored back-off on the monotonic clock of now.
func (p *Partition) resumeBackoff(now time.Time, f *recordState, retryAtMs int64) {
	left := time.UnixMilli(retryAtMs).Sub(now)
	if left <= 0 {
		return
	}
	if left > p.Config.maxBackoff() {
		// A clock was wrong, or the maximum was lowered. Store the correction, or each leader would wait again.
		left = p.Config.maxBackoff()
		p.markChanged(f)
	}
	f.deadline = now.Add(left)
}

// EndBackoffs makes the records deliverable whose back-off has ended or was turned off. It reports whether there were
// any.
func (p *Partition) EndBackoffs(now time.Time) (ended bool) {
	for i := range p.runs {
		r := &p.runs[i]
		switch {
		case !r.isRetrying(), r.deadline.After(now) && p.Config.HasBackoff():
			continue
		}
		if r.deadline.After(now) {
			p.markChanged(&r.recordState)
		}
		r.deadline = time.Time{}
		ended = true
	}
	return ended
}

// room returns how many records beyond the end offset can be acquired. An acquisition may exceed soft in order to reach
// the end of a log batch, but never hard.
//
// Differs from Kafka: in a share group with a back-off, share.partition.max.record.locks limits the records that are
// acquired or wait for the dead-letter queue, and not the distance from the start offset.
func (p *Partition) room() (soft, hard int) {
	span := int(min(p.end-p.start, math.MaxInt32))
	if !p.Config.HasBackoff() {
		return p.Config.MaxRecordLocks - span, maxInFlight - span
	}
	// The lag is computed from a count of complete records that has 32 bits.
	return p.Config.MaxRecordLocks - p.locked, min(MaxUnfinished-p.unfinished, math.MaxInt32-span)
}
