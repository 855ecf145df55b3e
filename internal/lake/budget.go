package lake

import (
	"context"
	"runtime"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"moldau.dev/moldau/internal/base/cpus"
	"moldau.dev/moldau/internal/base/pause"
)

const (
	// slice is the time for which a goroutine works before it pays for that work. It is short, because the broker's
	// requests may have to wait for the CPU during that time.
	slice = time.Millisecond
	// maxCredit is the unused time that the budget remembers. It makes up for timers that fire late.
	maxCredit = 2 * time.Millisecond
)

// budget limits the total CPU time of several goroutines to a share of the CPUs.
type budget struct {
	// percent returns the current share, from 1 to 100.
	percent func() int

	mu sync.Mutex
	// paidUntil is the time at which all work so far is within the share.
	paidUntil time.Time
}

// charge accounts for CPU time that was just used, and returns how long the caller must wait.
func (b *budget) charge(now time.Time, used time.Duration) time.Duration {
	cost := used * 100 / time.Duration(b.percent()*cpus.Available())
	b.mu.Lock()
	defer b.mu.Unlock()
	if earliest := now.Add(-used - maxCredit); b.paidUntil.Before(earliest) {
		b.paidUntil = earliest
	}
	b.paidUntil = b.paidUntil.Add(cost)
	return b.paidUntil.Sub(now)
}

// meter charges the CPU time of one goroutine to a budget. It locks the goroutine to its thread and reads the thread's
// clock, so waiting for the store or the broker costs nothing.
type meter struct {
	budget *budget
	// paidAt is the time of the last payment. began and paid are the thread's CPU time at the start and at paidAt.
	paidAt      time.Time
	began, paid time.Duration
}

// newMeter starts to measure the calling goroutine, which must later call close.
func (b *budget) newMeter() *meter {
	runtime.LockOSThread()
	cpu := threadCPUTime()
	return &meter{budget: b, paidAt: time.Now(), began: cpu, paid: cpu}
}

// pace waits if the goroutine has worked for a slice and the budget is used up. It fails only if ctx has ended.
func (m *meter) pace(ctx context.Context) error {
	if time.Since(m.paidAt) < slice {
		return nil
	}
	return m.pay(ctx)
}

// pacer returns pace as a callback for work that notices the end of ctx by itself.
func (m *meter) pacer(ctx context.Context) func() { return func() { _ = m.pace(ctx) } }

func (m *meter) pay(ctx context.Context) error {
	cpu := threadCPUTime()
	if delay := m.budget.charge(time.Now(), cpu-m.paid); delay > 0 {
		_ = pause.For(ctx, delay) // The end of ctx is reported below.
	}
	m.paidAt, m.paid = time.Now(), cpu
	return ctx.Err()
}

// close pays for the remaining work, and returns the total CPU time.
func (m *meter) close(ctx context.Context) time.Duration {
	defer runtime.UnlockOSThread()
	_ = m.pay(ctx) // The caller notices the end of ctx by itself.
	return m.paid - m.began
}

func threadCPUTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // Linux and macOS both have this clock.
	return time.Duration(t.Nano())
}
