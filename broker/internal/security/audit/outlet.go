package audit

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/loglimit"
)

const (
	// maxQueued is the maximum number of bytes of audit lines that are queued for a Sink. maxBatch is the approximate
	// maximum size in bytes of one write to it.
	maxQueued = 16 << 20
	maxBatch  = 256 << 10
	// writeInterval is the minimum time between two flushes of the queued audit lines. It limits the fsync rate.
	writeInterval = 100 * time.Millisecond
	// sinkTimeout is how long a Sink may keep failing before an error is logged. It also limits the final flush at
	// shutdown.
	sinkTimeout = 5 * time.Second
)

// Sink is a destination for audit lines.
type Sink interface {
	// Write returns once the lines are durable. The lines contain no newlines. After an error, the caller retries with
	// the same lines.
	Write(ctx context.Context, lines [][]byte) error
}

// Outlet is the queue of lines for one Sink. Run and Flush must not be called concurrently.
type Outlet struct {
	// Name identifies the destination of the audit lines, and is "file" or "topic".
	Name string
	// Written counts the lines that reached the Sink, and Lost counts those dropped because the queue was full.
	Written, Lost atomic.Int64

	trail  *Trail
	logger *slog.Logger
	wake   chan struct{} // wake signals Run that lines are queued. Its capacity is 1.

	mu    sync.Mutex // mu guards the following fields. No other lock is acquired while it is held.
	lines [][]byte
	size  int
	// unreported counts the dropped audit lines whose loss has not been recorded in the audit log yet.
	unreported int64
}

func (t *Trail) newOutlet(name string, logger *slog.Logger) *Outlet {
	o := &Outlet{Name: name, trail: t, logger: logger, wake: make(chan struct{}, 1)}
	t.outlets = append(t.outlets, o)
	return o
}

// add queues an audit log line, or drops it if the queue would then hold more than limit bytes.
func (o *Outlet) add(line []byte, limit int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.size+len(line) > limit {
		o.unreported++
		o.Lost.Add(1)
		return
	}
	o.lines = append(o.lines, line)
	o.size += len(line)
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// Run writes queued lines to the sink until ctx is canceled. It retries failed writes.
func (o *Outlet) Run(ctx context.Context, sink Sink) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-o.wake:
		}
		for since, done := time.Now(), false; !done; {
			err := o.drain(ctx, sink)
			done = err == nil
			if !done && time.Since(since) > sinkTimeout {
				since = time.Now()
				o.logger.Error("Cannot write the audit trail; lines are queued, and dropped when the queue is full",
					"to", loglimit.Source("moldau.audit."+o.Name), "error", err, "lost", o.Lost.Load())
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(writeInterval):
			}
		}
	}
}

// Flush writes all pending events, including repeat counts. It does not retry, and fails after sinkTimeout.
func (o *Outlet) Flush(ctx context.Context, sink Sink) error {
	ctx, cancel := context.WithTimeout(ctx, sinkTimeout)
	defer cancel()
	o.trail.writeRepeats()
	if err := o.drain(ctx, sink); err != nil {
		return err
	}
	// Drain the queue again, because the first pass may have queued a line that reports dropped lines.
	return o.drain(ctx, sink)
}

// drain writes the lines that are currently queued.
func (o *Outlet) drain(ctx context.Context, sink Sink) error {
	for lines := o.queuedLines(); len(lines) > 0; {
		n, size := 0, 0
		for ; n < len(lines) && size < maxBatch; n++ {
			size += len(lines[n])
		}
		if err := sink.Write(ctx, lines[:n]); err != nil {
			return err
		}
		lines = lines[n:]
		o.markWritten(n, size)
	}
	return nil
}

func (o *Outlet) queuedLines() [][]byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lines
}

// markWritten removes the first n lines from the queue. If lines were dropped in the meantime, it queues a line that
// reports their number.
func (o *Outlet) markWritten(n, size int) {
	o.Written.Add(int64(n))
	o.mu.Lock()
	clear(o.lines[:n])
	lost := o.unreported
	o.lines = o.lines[n:]
	o.size -= size
	o.unreported = 0
	o.mu.Unlock()
	if lost > 0 {
		o.add(Line{Event: kindLost, Count: lost}.encode(o.trail.node), 2*maxQueued)
	}
}
