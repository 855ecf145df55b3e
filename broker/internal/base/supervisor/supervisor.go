package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
)

// Supervisor shuts down a node's components in reverse order of registration, and records the node's first failure.
// OnStop, OnClose, Go and Stop must not be called concurrently. The other methods are safe for concurrent use.
type Supervisor struct {
	logger *slog.Logger
	stops  []stop
	done   chan struct{}

	mu  sync.Mutex // mu guards err and the closing of the done channel.
	err error
}

type stop struct {
	name string
	fn   func(context.Context) error
}

// New returns a supervisor without tasks.
func New(logger *slog.Logger) *Supervisor {
	return &Supervisor{logger: logger, done: make(chan struct{})}
}

// OnStop registers a shutdown function. Stop calls these functions in reverse order of registration. If the function
// fails, the error that Stop returns includes name.
func (s *Supervisor) OnStop(name string, fn func(context.Context) error) {
	s.stops = append(s.stops, stop{name: name, fn: fn})
}

// OnClose is like OnStop for a function that cannot fail and needs no deadline.
func (s *Supervisor) OnClose(fn func()) {
	s.OnStop("", func(context.Context) error {
		fn()
		return nil
	})
}

// Go runs a task in a new goroutine. It also registers a shutdown step, like OnStop, that cancels the task's context
// and waits for the task to return. If the task returns an error before it is canceled, the node fails.
func (s *Supervisor) Go(name string, task func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := task(ctx); err != nil && ctx.Err() == nil {
			s.logger.Error("A part of the node failed: the node stops", "part", name, "error", err)
			s.Fail(fmt.Errorf("%s: %w", name, err))
		}
	})
	s.OnClose(func() {
		cancel()
		running.Wait()
	})
}

// Stop calls the registered functions in reverse order, and then closes the Done channel. It returns their errors
// joined with the failure of the node, if there was one.
func (s *Supervisor) Stop(ctx context.Context) error {
	var errs []error
	for _, stop := range slices.Backward(s.stops) {
		if err := stop.fn(ctx); err != nil {
			errs = append(errs, fmt.Errorf("stop %s: %w", stop.name, err))
		}
	}
	s.stops = nil
	s.Fail(nil)
	return errors.Join(append(errs, s.Err())...)
}

// Fail marks the node as failed by closing the Done channel. Only the err of the first call is stored. Fail does not
// call Stop.
func (s *Supervisor) Fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err == nil {
		s.err = err
	}
	select {
	case <-s.done:
	default:
		close(s.done)
	}
}

// Done returns a channel that is closed when the node has failed or Stop has finished.
func (s *Supervisor) Done() <-chan struct{} { return s.done }

// Err returns the first failure, or nil if the node has not failed.
func (s *Supervisor) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// CancelOnFailure returns a copy of ctx that is canceled when the node fails, so that the caller does not keep waiting
// for a component that has died. The caller must call the returned function.
func (s *Supervisor) CancelOnFailure(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-s.done:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
