package memstore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/objstore"
)

// Kind is the name of a method of objstore.Store.
type Kind string

// These are the kinds of operations.
const (
	Create  Kind = "create"
	Replace Kind = "replace"
	Open    Kind = "open"
	List    Kind = "list"
	Delete  Kind = "delete"
)

// Op describes one operation. For List, Key is the prefix.
type Op struct {
	Kind Kind
	Key  string
}

// Fault is what goes wrong in one operation.
type Fault int

const (
	// None lets the operation succeed.
	None Fault = iota
	// Hang blocks the operation, without any effect, until its context ends.
	Hang
	// FailBefore fails the operation without any effect.
	FailBefore
	// FailAfter fails the operation after it has taken effect.
	FailAfter
	// BreakRead makes Open and List fail after half of their result. It does not affect other operations.
	BreakRead
	// HangRead is like BreakRead, but blocks until the context ends.
	HangRead
)

// ErrInjected is matched by the errors that faults cause.
var ErrInjected = errors.New("injected store failure")

// Faults describes how a Store misbehaves. The zero value is a perfect store.
type Faults struct {
	// Latency is the delay before each operation.
	Latency time.Duration
	// BytesPerSecond limits the bandwidth of each request. 0 means no limit.
	BytesPerSecond int64
	// ListDelay is the time for which List omits a new object.
	ListDelay time.Duration
	// Inject, if not nil, chooses the fault of each operation. It may be called concurrently.
	Inject func(Op) Fault
}

// Always returns a function for Faults.Inject that injects f into every operation.
func Always(f Fault) func(Op) Fault { return func(Op) Fault { return f } }

// Phase says when a Hook is called.
type Phase int

const (
	// Before is the start of an operation.
	Before Phase = iota
	// After is the moment when an operation is about to return, whether or not it has succeeded. For Open and List, it
	// comes before the caller reads the result.
	After
)

// Hook is called in the goroutine of each operation, without any lock held. It may block and may use the store. If ctx
// ends during the phase Before, the operation has no effect.
type Hook func(ctx context.Context, op Op, phase Phase)

// request is a running operation, with the faults that were set when it began.
type request struct {
	Op
	Faults
	ctx   context.Context //nolint:containedctx // A request lives as long as one call.
	fault Fault
}

func (r *request) wrap(err error) error {
	return fmt.Errorf("%s %q in %s: %w", r.Kind, r.Key, url, err)
}

// interrupt returns the error of the request's fault. If the fault is a hang, it first waits for the context to end.
func (r *request) interrupt() error {
	if r.fault == Hang || r.fault == HangRead {
		<-r.ctx.Done()
		return r.ctx.Err()
	}
	return ErrInjected
}

// breaksRead reports whether the request ends after half of its result.
func (r *request) breaksRead() bool { return r.fault == BreakRead || r.fault == HangRead }

// transfer waits for as long as it takes to send n bytes.
func (r *request) transfer(n int) error {
	if r.BytesPerSecond > 0 {
		for remaining := time.Duration(n) * time.Second / time.Duration(r.BytesPerSecond); remaining > 0; {
			step := min(remaining, 50*time.Millisecond)
			if err := pause.For(r.ctx, step); err != nil {
				return err
			}
			objstore.ReportProgress(r.ctx)
			remaining -= step
		}
	}
	return r.ctx.Err()
}
