package batch

import (
	"cmp"
	"context"

	"moldau.dev/moldau/internal/sql/types"
)

const (
	defaultMemory = 64 << 20
	defaultSteps  = 10_000_000
	// stepsPerInputRow is the work that each row of a relation adds to the bound of a run.
	stepsPerInputRow = 50
	// reservationSize is the least memory that a run takes from the shared budget at a time.
	reservationSize = 64 << 10
	// entrySize is the approximate overhead of an entry in a hash table.
	entrySize = 64
)

// meter enforces the Limits and the context of a run.
type meter struct {
	ctx       context.Context
	limits    Limits
	stepsLeft int64
	used      int64 // bytes that operators hold
	reserved  int64 // bytes taken from limits.Budget
}

func newMeter(ctx context.Context, limits Limits) meter {
	limits.Memory = cmp.Or(limits.Memory, defaultMemory)
	return meter{ctx: ctx, limits: limits, stepsLeft: cmp.Or(limits.Steps, defaultSteps)}
}

// countInput records that a row was read from a relation for the first time.
func (m *meter) countInput() error {
	m.stepsLeft += stepsPerInputRow
	return m.ctx.Err()
}

func (m *meter) spend(steps int) error {
	m.stepsLeft -= int64(steps)
	if m.stepsLeft < 0 {
		return types.ErrLimit.Errorf("the query examines too many combinations of rows").
			WithHint("join on equal columns that have few duplicates, or filter the rows with WHERE")
	}
	return m.ctx.Err()
}

// spendRow spends the steps of building a row. A very wide row counts several times.
func (m *meter) spendRow(width int) error { return m.spend(1 + width/64) }

func (m *meter) close() {
	if m.reserved > 0 {
		m.limits.Budget.Release(m.reserved)
	}
}

// account is the memory that one operator holds. An account that is not released lasts until the run ends.
type account struct {
	meter   *meter
	purpose string // for errors
	size    int64
}

func (m *meter) account(purpose string) *account { return &account{meter: m, purpose: purpose} }

// charge counts size more bytes of memory as used. A negative size releases memory.
func (a *account) charge(size int) error {
	m := a.meter
	a.size += int64(size)
	m.used += int64(size)
	if m.used > m.limits.Memory {
		return types.ErrLimit.Errorf("%s exceeds the query's memory limit of %d bytes", a.purpose, m.limits.Memory).
			WithHint("filter the rows with WHERE, add LIMIT to ORDER BY, or name the smaller side of a join last")
	}
	if m.limits.Budget == nil || m.used <= m.reserved {
		return nil
	}
	more := max(m.used-m.reserved, reservationSize)
	if !m.limits.Budget.TryAcquire(more) {
		return types.ErrLimit.Errorf("%s needs more memory than the running queries have left", a.purpose).
			WithHint("filter the rows with WHERE, or try again when other queries have ended")
	}
	m.reserved += more
	return nil
}

func (a *account) release() {
	a.meter.used -= a.size
	a.size = 0
}
