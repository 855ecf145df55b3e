package subprocess

import (
	"context"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/pause"
)

// chargeQuantum is the CPU time that a child uses before it pays for it. Each payment wakes the parent.
const chargeQuantum = 20 * time.Millisecond

// usage is the argument of methodCharge: the child has used so much CPU time during the time span Elapsed.
type usage struct{ Used, Elapsed time.Duration }

// debt tracks the CPU time for which a child has not paid yet.
type debt struct {
	mu sync.Mutex // mu guards the fields below.
	// paid is the CPU time of the process at the last payment, and resumeAt is the end of the pause that followed it.
	paid     time.Duration
	resumeAt time.Time
	isPaused bool
	// checkedAt is the time at which the CPU time was last read.
	checkedAt time.Time
}

// Pace reports the CPU time of the whole process to the parent's admission control, and pauses for at most
// admission.MaxWait if the parent demands it. A child calls it between two pieces of background work. The goroutines
// that do not call it keep running, so heartbeats and interactive requests are never paused. It is safe for concurrent
// use.
func (p *Parent) Pace(ctx context.Context) {
	if u, isDue := p.debt.take(time.Now(), admission.ProcessCPUTime); isDue {
		// After an error, the parent is gone, and the child is about to stop.
		delay, _ := Call[time.Duration](context.WithoutCancel(ctx), p.Link, methodCharge, u, nil)
		p.debt.pauseFor(time.Now(), delay)
	}
	_ = pause.For(ctx, p.debt.remainingPause()) // The caller checks ctx.
	p.debt.resume(time.Now(), admission.ProcessCPUTime)
}

// take returns the unpaid usage if a payment is due, and counts it as paid.
func (d *debt) take(now time.Time, cpuTime func() time.Duration) (u usage, isDue bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isPaused || now.Sub(d.checkedAt) < chargeQuantum {
		return u, false
	}
	d.checkedAt = now
	u = usage{Used: cpuTime() - d.paid, Elapsed: now.Sub(d.resumeAt)}
	if u.Used < chargeQuantum {
		return u, false
	}
	d.paid, d.resumeAt = d.paid+u.Used, now
	return u, true
}

// resume ends a pause that is over. The CPU time of a pause belongs partly to the paced work, such as its commits and
// garbage collections, and partly to requests that never pause. Those must not starve the paced work. The pause is
// therefore charged at most chargeQuantum, and the paced work gets that much time before the next payment.
func (d *debt) resume(now time.Time, cpuTime func() time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.isPaused && !now.Before(d.resumeAt) {
		d.paid, d.isPaused, d.checkedAt = max(d.paid, cpuTime()-chargeQuantum), false, now
	}
}

func (d *debt) pauseFor(now time.Time, delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if delay > 0 {
		d.resumeAt, d.isPaused = now.Add(delay), true
	}
}

func (d *debt) remainingPause() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Until(d.resumeAt)
}

// withCharges returns a handler that serves methodCharge, and passes all other calls to next.
func (c *Child) withCharges(next Handler) Handler {
	return func(ctx context.Context, r *Request) ([]byte, error) {
		if r.Method != methodCharge {
			return next(ctx, r)
		}
		return Apply(r, func(u usage) (time.Duration, error) {
			// The child runs code of third parties, so its numbers are bounded.
			bound := func(d time.Duration) time.Duration { return min(max(d, 0), time.Hour) }
			return c.admission.Charge(c.work, bound(u.Used), bound(u.Elapsed)), nil
		})
	}
}
