package engine

import (
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/sql/types"
)

// leaseSize is the unit in which a query takes memory from the pool, in bytes.
const leaseSize = 256 << 10

// budget is the memory of one push or pull query. If the engine's pool is full, it cancels a query of the user who has
// the most memory. One goroutine uses a budget. It implements batch.Budget.
type budget struct {
	pool        *fair.Pool
	client      fair.Client
	used, limit int64
	leases      []*fair.Lease
}

// newBudget returns a budget that may grow to half of the pool. The caller must close it.
func (c *call) newBudget() *budget {
	revoke := func(error) { c.cancel(errOutOfMemory()) }
	return &budget{
		pool: c.engine.memory, limit: c.config.Limits.Memory / 4,
		client: fair.Client{Principal: c.user.Principal, Addr: c.user.Addr, Revoke: revoke},
	}
}

func errOutOfMemory() error {
	return types.ErrLimit.Errorf("the query needs more than its share of the memory for queries").
		WithHint("filter more rows, run fewer queries at once, or use CREATE TABLE AS, which keeps its state on disk")
}

func (b *budget) reserve(size int64) error {
	if !b.TryAcquire(size) {
		return errOutOfMemory()
	}
	return nil
}

// TryAcquire implements batch.Budget.
func (b *budget) TryAcquire(size int64) bool {
	if size > b.limit-b.used {
		return false
	}
	for b.used += size; int64(len(b.leases))*leaseSize < b.used; {
		lease, err := b.pool.TryAcquire(b.client, leaseSize)
		if err != nil {
			b.Release(size)
			return false
		}
		b.leases = append(b.leases, lease)
	}
	return true
}

// Release implements batch.Budget.
func (b *budget) Release(size int64) {
	b.used -= size
	for last := len(b.leases) - 1; last >= 0 && int64(last)*leaseSize >= b.used; last-- {
		b.leases[last].Release()
		b.leases = b.leases[:last]
	}
}

func (b *budget) close() { b.Release(b.used) }
