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
	// checkedAt is the time at which the CPU time was last read.
	checkedAt time.Time
}

// Pace reports the CPU time of the whole process to the parent's admission control, and pauses for at most
// admission.MaxWait if the parent demands it. A child calls it between two pieces of background work. The goroutines
// that do not call it keep running, so heartbeats and interactive requests are never paused. It is safe for concurrent
// use.
func (p *Parent) Pace(ctx context.Context) {
	if u, isDue := p.debt.take(time.Now()); isDue {
		// After an error, the parent is gone or ctx has ended. The child is then about to stop.
		delay, _ := Call[time.Duration](ctx, p.Link, methodCharge, u, nil)
		p.debt.pauseFor(delay)
	}
	_ = pause.For(ctx, p.debt.remainingPause()) // The caller checks ctx.
}

// take returns the unpaid usage if a payment is due, and counts it as paid.
func (d *debt) take(now time.Time) (u usage, isDue bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.Before(d.resumeAt) || now.Sub(d.checkedAt) < chargeQuantum {
		return u, false
	}
	d.checkedAt = now
	u = usage{Used: admission.ProcessCPUTime() - d.paid, Elapsed: now.Sub(d.resumeAt)}
	if u.Used < chargeQuantum {
		return u, false
	}
	d.paid, d.resumeAt = d.paid+u.Used, now
	return u, true
}

func (d *debt) pauseFor(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.resumeAt = time.Now().Add(delay)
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
