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
	// maxQueued bounds the bytes that wait for a Sink, maxBatch about those of one write.
	maxQueued = 16 << 20
	maxBatch  = 256 << 10
	// pause is the least time between two rounds of writing, which bounds the syncs.
	pause = 100 * time.Millisecond
	// patience is how long a Sink may fail before the log is told, and how long a stop waits for it.
	patience = 5 * time.Second
)

// Sink is where lines go.
type Sink interface {
	// Write returns when the lines, which have no line feeds, are durable. After an error they come again.
	Write(ctx context.Context, lines [][]byte) error
}

// Outlet is the queue before one Sink. Run and Flush are for one goroutine at a time.
type Outlet struct {
	// Name is "file" or "topic".
	Name string
	// Written and Lost count lines.
	Written, Lost atomic.Int64

	trail  *Trail
	logger *slog.Logger
	wake   chan struct{} // Capacity 1.

	mu    sync.Mutex // Guards the fields below; leaf lock.
	lines [][]byte
	size  int
	// untold counts the lost lines of which no line tells yet.
	untold int64
}

func (t *Trail) newOutlet(name string, logger *slog.Logger) *Outlet {
	o := &Outlet{Name: name, trail: t, logger: logger, wake: make(chan struct{}, 1)}
	t.outlets = append(t.outlets, o)
	return o
}

// add queues a line, unless that takes the queue beyond room bytes.
func (o *Outlet) add(line []byte, room int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.size+len(line) > room {
		o.untold++
		o.Lost.Add(1)
		return
	}
	o.lines, o.size = append(o.lines, line), o.size+len(line)
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// Run writes to the sink until ctx ends, and tries again what fails.
func (o *Outlet) Run(ctx context.Context, sink Sink) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-o.wake:
		}
		for since, done := time.Now(), false; !done; {
			err := o.drain(ctx, sink)
			if done = err == nil; !done && time.Since(since) > patience {
				since = time.Now()
				o.logger.Error("The audit trail cannot be written: its lines wait, and are lost when the queue is full",
					"to", loglimit.Source("moldau.audit."+o.Name), "error", err, "lost", o.Lost.Load())
			}
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(pause):
			}
		}
	}
}

// Flush writes all that has happened, repeats too. It tries once, for some seconds at most.
func (o *Outlet) Flush(ctx context.Context, sink Sink) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	o.trail.writeRepeats()
	if err := o.drain(ctx, sink); err != nil {
		return err
	}
	return o.drain(ctx, sink) // The line that tells of lost ones.
}

// drain writes what waits now.
func (o *Outlet) drain(ctx context.Context, sink Sink) error {
	for lines := o.waiting(); len(lines) > 0; {
		n, size := 0, 0
		for ; n < len(lines) && size < maxBatch; n++ {
			size += len(lines[n])
		}
		if err := sink.Write(ctx, lines[:n]); err != nil {
			return err
		}
		lines = lines[n:]
		o.written(n, size)
	}
	return nil
}

func (o *Outlet) waiting() [][]byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lines
}

// written takes the first n lines off the queue, which makes room to tell of those that had none.
func (o *Outlet) written(n, size int) {
	o.Written.Add(int64(n))
	o.mu.Lock()
	clear(o.lines[:n])
	lost := o.untold
	o.lines, o.size, o.untold = o.lines[n:], o.size-size, 0
	o.mu.Unlock()
	if lost > 0 {
		o.add(Line{Event: kindLost, Count: lost}.encode(o.trail.node), 2*maxQueued)
	}
}
