package subprocess

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"moldau.dev/moldau/internal/base/admission"
)

const (
	// watchInterval is the time between two checks of a child's limits.
	watchInterval = 200 * time.Millisecond
	pingInterval  = time.Second

	// methodCharge reports the child's usage to the parent, and returns how long the child must pause.
	methodCharge Method = 253
	// methodPing passes on the log level, returns the child's RuntimeMemory, and shows that the child responds.
	methodPing Method = 254
	// methodStop ends Parent.Stopping.
	methodStop Method = 255
)

// Supervision has the limits of a child, and the functions with which its parent attends to it.
type Supervision struct {
	// Subject names the child at the start of an error message.
	Subject string
	// Logger is the source of Parent.LogLevel.
	Logger *slog.Logger
	// Work makes the call that lasts as long as the child is needed.
	Work func() error
	// ReadOutput calls Child.ReadOutput and returns the crash report.
	ReadOutput func() string
	// CheckMemory gets the child's memory in bytes at each check. If it returns an error, the child is killed.
	CheckMemory func(used int64) error
	// SilenceTimeout is the time without a response to a ping after which the child is killed.
	SilenceTimeout time.Duration
	// StopTimeout is the time that Work has to return after the context has ended. StopTimeoutText describes it.
	StopTimeout     time.Duration
	StopTimeoutText string
	// Admission, if not nil, decides the pauses of Parent.Pace. It charges the child's CPU time to Kind.
	Admission *admission.Controller
	Kind      admission.Kind
}

// Supervise runs the link until Work returns or the child exceeds a limit. When ctx ends, it asks the child to stop.
// Finally it kills the child, and waits for the child and all handlers. No step depends on the child's cooperation.
//
// If the child has exceeded a limit, crashed or disconnected, the error says so. Otherwise it is the error of Work.
func (c *Child) Supervise(ctx context.Context, s Supervision) error {
	var (
		helpers sync.WaitGroup
		crash   string
		workErr error
	)
	c.admission, c.work = s.Admission, s.Kind
	ended := make(chan struct{})
	helpers.Go(c.Link.Run)
	helpers.Go(func() { c.ping(s.Logger) })
	helpers.Go(func() {
		select {
		case <-ctx.Done():
			_, _ = Call[None](context.WithoutCancel(ctx), c.Link, methodStop, None{}, nil) // watch handles a failure.
		case <-ended:
		}
	})
	helpers.Go(func() { crash = s.ReadOutput() })
	helpers.Go(func() {
		defer close(ended)
		workErr = s.Work()
	})
	reason := c.watch(ctx, s, ended)
	c.Kill()
	// A process that has left the child's group could keep the pipe and the socket open.
	defer time.AfterFunc(time.Second, c.closeFiles).Stop()
	helpers.Wait()
	switch state := c.Wait(); {
	case reason != nil:
		return fmt.Errorf("%s was killed, because %w", s.Subject, reason)
	case crash != "":
		return fmt.Errorf("%s crashed: %s", s.Subject, crash)
	case errors.Is(workErr, ErrDisconnected):
		return fmt.Errorf("%s ended unexpectedly (%v). Unless an operator has killed it, check the kernel's log for a "+
			"lack of memory", s.Subject, state)
	}
	return workErr
}

// ping calls methodPing until the link has closed.
func (c *Child) ping(logger *slog.Logger) {
	for {
		select {
		case <-c.Link.Closed():
			return
		case <-time.After(pingInterval):
		}
		if size, err := Call[int64](context.Background(), c.Link, methodPing, LevelOf(logger), nil); err == nil {
			c.reportedBytes.Store(size)
			c.silence.Store(0)
		}
	}
}

// watch returns nil when ended is closed, or the reason for which the child must be killed.
func (c *Child) watch(ctx context.Context, s Supervision, ended <-chan struct{}) error {
	var deadline <-chan time.Time
	for ticks, stopping := time.Tick(watchInterval), ctx.Done(); ; {
		select {
		case <-ended:
			return nil
		case <-stopping:
			stopping, deadline = nil, time.After(s.StopTimeout)
		case <-deadline:
			return fmt.Errorf("it did not stop within %s", s.StopTimeoutText)
		case <-ticks:
			if time.Duration(c.silence.Add(1))*watchInterval > s.SilenceTimeout {
				return fmt.Errorf("it did not respond for %v", s.SilenceTimeout)
			}
			used, ok := residentBytes(c.PID())
			if !ok {
				used = c.reportedBytes.Load()
			}
			if err := s.CheckMemory(used); err != nil {
				return err
			}
		}
	}
}
