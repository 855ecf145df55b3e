// Package slots limits the number of concurrent operations to a value that may change at any time.
package slots

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// capacity is the weight of the semaphore. Each operation takes the share of it that the current limit allows.
const capacity = 1 << 40

// Pool admits operations in the order of their arrival. It is safe for concurrent use.
type Pool struct {
	limit     func() int
	semaphore *semaphore.Weighted
}

// New returns a Pool. limit returns the current number of slots, which must be positive.
func New(limit func() int) Pool {
	return Pool{limit: limit, semaphore: semaphore.NewWeighted(capacity)}
}

// Do waits for a free slot, and then returns the result of run. It returns ctx.Err() if ctx ends first.
func (p Pool) Do(ctx context.Context, run func() error) error {
	weight := capacity / int64(p.limit())
	if err := p.semaphore.Acquire(ctx, weight); err != nil {
		return err
	}
	defer p.semaphore.Release(weight)
	return run()
}
