package admission

import (
	"context"
	"io"
	"runtime"
	"time"

	"moldau.dev/moldau/internal/base/pause"
)

const (
	// yieldInterval is the time for which a goroutine works before it offers its CPU to other threads.
	yieldInterval = 50 * time.Microsecond
	// payInterval is the time for which a goroutine works before it pays for that work.
	payInterval = time.Millisecond
	// If a yield lasts longer than slowYield, the CPU is saturated. The goroutine then works for a quarter of that time
	// before it yields again, so that yielding cannot starve it.
	slowYield = 2 * time.Millisecond
	// maxRead is the number of bytes that the kernel copies in about yieldInterval.
	maxRead = 64 << 10
)

// Work is the background work of one goroutine, which alone may use it.
//
// It locks the goroutine to its thread and reads the thread's clock, so waiting for a disk or the network costs
// nothing. The thread keeps its normal weight in the kernel's scheduler. A thread with a low weight could be starved
// while it holds a lock, or while the garbage collector waits for it, and would then stall all requests.
type Work struct {
	// IsUrgent may be set at any time. Urgent work still yields its CPU, but it does not pause, and does not count
	// against the share of its kind. See Backlog.
	IsUrgent bool

	controller *Controller
	kind       Kind
	// paidAt is the end of the last payment, and nextCheck is the time from which Pace has something to do.
	paidAt, nextCheck time.Time
	// began and paid are the thread's CPU time at the start and at paidAt.
	began, paid time.Duration
	// isYielding is true while the thread has a long time slice and yields.
	isYielding bool
}

// Begin starts to measure the calling goroutine. The goroutine must call Pace often, and finally End.
func (c *Controller) Begin(k Kind) *Work {
	c.Delay(k) // This updates IsProtecting, which may describe much earlier work.
	runtime.LockOSThread()
	cpu := threadCPUTime()
	w := &Work{controller: c, kind: k, paidAt: time.Now(), began: cpu, paid: cpu}
	w.setYielding(c.IsProtecting())
	return w
}

// Pace lets waiting threads run, and pauses for at most MaxWait if the kind has used its share. Call it about every
// 50 µs of work, without holding a lock that requests need. It is cheap enough to be called for each record. It fails
// only if ctx has ended.
func (w *Work) Pace(ctx context.Context) error {
	if time.Until(w.nextCheck) > 0 {
		return nil
	}
	if time.Since(w.paidAt) >= payInterval {
		w.pay(ctx)
		w.setYielding(w.controller.IsProtecting())
	}
	w.Yield()
	return ctx.Err()
}

// Yield is like Pace, but never pauses. It suits a short piece of work that holds a resource, which the caller releases
// before End.
func (w *Work) Yield() {
	if time.Until(w.nextCheck) > 0 {
		return
	}
	now := time.Now()
	w.nextCheck = now.Add(payInterval)
	if w.isYielding {
		yieldThread()
		took := time.Since(now)
		w.nextCheck = now.Add(took + timeAfterYield(took))
	}
}

// timeAfterYield returns the time for which a goroutine works after a yield of the given duration.
func timeAfterYield(took time.Duration) time.Duration {
	if took < slowYield {
		return yieldInterval
	}
	return min(took, longSlice) / 4
}

// Pacer returns Pace as a callback, for work that notices the end of ctx by itself.
func (w *Work) Pacer(ctx context.Context) func() { return func() { _ = w.Pace(ctx) } }

// Reader returns a reader that reads from r in small pieces, and calls Pace before each of them.
func (w *Work) Reader(ctx context.Context, r io.Reader) io.Reader {
	return pacedReader{r, w.Pacer(ctx)}
}

type pacedReader struct {
	source io.Reader
	pace   func()
}

func (r pacedReader) Read(p []byte) (int, error) {
	r.pace()
	return r.source.Read(p[:min(len(p), maxRead)])
}

// End pays for the remaining work, which may pause like Pace. It returns the total CPU time.
func (w *Work) End(ctx context.Context) time.Duration {
	w.pay(ctx)
	w.setYielding(false)
	runtime.UnlockOSThread()
	return w.paid - w.began
}

func (w *Work) pay(ctx context.Context) {
	cpu := threadCPUTime()
	if w.IsUrgent {
		w.controller.count(w.kind, cpu-w.paid)
	} else {
		_ = pause.For(ctx, w.controller.Charge(w.kind, cpu-w.paid, time.Since(w.paidAt))) // The caller checks ctx.
	}
	w.paidAt, w.paid = time.Now(), cpu
}

func (w *Work) setYielding(isYielding bool) {
	switch {
	case isYielding == w.isYielding:
	case isYielding:
		setThreadSlice(longSlice)
	default:
		setThreadSlice(0)
	}
	w.isYielding = isYielding
}

// longSlice is the longest time slice that Linux grants. Since Linux 6.12, a thread that wakes up preempts a thread
// with a longer slice. It would otherwise wait for the next tick, up to 4 ms later. The slice does not change a
// thread's share of CPU time.
const longSlice = 100 * time.Millisecond

// StartBackgroundProcess calls start, which must start a process. All threads of that process inherit a long time
// slice, so that the node's threads can preempt them.
func StartBackgroundProcess(start func() error) error {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	setThreadSlice(longSlice)
	defer setThreadSlice(0)
	return start()
}
