package process

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/schema/registryclient"
)

const (
	// watchInterval is the time between two checks of a child's memory and heartbeats.
	watchInterval = 200 * time.Millisecond
	// callTimeout limits the time that the parent spends on one call of a child.
	callTimeout = time.Minute
	// niceness is the scheduling priority of a child. The broker gets three times as much CPU time as a busy task.
	niceness = 5
)

// parent supervises one child.
type parent struct {
	runner     *Runner
	job        *job
	supervisor task.Supervisor // supervisor is nil unless the method is Run.
	registry   registryclient.Transport
	logger     *slog.Logger

	child   *subprocess.Child
	channel *channel
	// reportedBytes is the memory in the latest heartbeat, and memoryBytes is the latest measurement.
	reportedBytes, memoryBytes atomic.Int64
	// silence counts the checks since the latest heartbeat. A clock would also advance while the machine is suspended.
	silence atomic.Int64
}

func (p *parent) start() (err error) {
	label := fmt.Sprintf("--%s=%q", p.job.Method, p.job.Spec.Connector)
	if p.child, err = kind().Start(niceness, label, strconv.Itoa(p.job.Spec.Index)); err == nil {
		p.channel = newChannel(p.child.Socket)
	}
	return err
}

// wait serves the child until it has exited, and returns its result. No step depends on the child's cooperation: a
// goroutine that waits for the child ends at the latest when watch has killed it.
func (p *parent) wait(ctx context.Context) (result, error) {
	var (
		helpers sync.WaitGroup
		crash   string
		final   *result
	)
	// Calls are served after ctx has ended, because a task that stops still commits.
	callCtx, cancelCalls := context.WithCancel(context.WithoutCancel(ctx))
	defer cancelCalls()
	disconnected := make(chan struct{})
	helpers.Go(func() { crash = p.readOutput() })
	helpers.Go(func() {
		p.notify(message{Job: p.job})
		select {
		case <-ctx.Done():
			p.notify(message{Stop: true})
		case <-disconnected:
		}
	})
	helpers.Go(func() {
		defer close(disconnected)
		final = p.listen(callCtx, &helpers)
	})
	reason := p.watch(ctx, disconnected)
	p.child.Kill()
	cancelCalls()
	// A process that has left the child's group could keep the pipe and the socket open.
	defer time.AfterFunc(time.Second, p.child.CloseFiles).Stop()
	helpers.Wait()
	state := p.child.Wait()
	p.runner.memoryBytes.Add(-p.memoryBytes.Load())
	switch {
	case final != nil:
		if final.Error != nil {
			final.Error.Message = p.job.Spec.Redact(final.Error.Message)
		}
		return *final, final.Error.Decode(sentinels())
	case reason != nil:
		return result{}, fmt.Errorf("the process of the task was killed, because %w", reason)
	case crash != "":
		return result{}, fmt.Errorf("the process of the task crashed: %s", crash)
	}
	return result{}, fmt.Errorf("the process of the task ended unexpectedly (%v). Unless an operator has killed it, "+
		"check the kernel's log for a lack of memory", state)
}

// notify sends a message. If the child is gone, listen handles that.
func (p *parent) notify(m message) { _ = p.channel.send(m) }

// watch returns nil when the child has disconnected, or the reason for which it must be killed.
func (p *parent) watch(ctx context.Context, disconnected <-chan struct{}) error {
	opts := &p.runner.opts
	var deadline <-chan time.Time
	for ticks, stopping := time.Tick(watchInterval), ctx.Done(); ; {
		select {
		case <-disconnected:
			return nil
		case <-stopping:
			stopping, deadline = nil, time.After(opts.ShutdownTimeout)
		case <-deadline:
			return fmt.Errorf("it did not stop within task.shutdown.graceful.timeout.ms (%v)", opts.ShutdownTimeout)
		case <-ticks:
			if time.Duration(p.silence.Add(1))*watchInterval > opts.HeartbeatTimeout {
				return fmt.Errorf("it did not respond for %v", opts.HeartbeatTimeout)
			}
			if err := p.checkMemory(); err != nil {
				return err
			}
		}
	}
}

func (p *parent) checkMemory() error {
	used, ok := p.child.ResidentBytes()
	if !ok {
		used = p.reportedBytes.Load()
	}
	r := p.runner
	total := r.memoryBytes.Add(used - p.memoryBytes.Swap(used))
	if limit := r.opts.MemoryBytes; limit > 0 && used > limit {
		return fmt.Errorf("it used %s of memory, and the limit is %s. Use smaller batches, or raise "+
			"moldau.connect.task.memory.bytes", human.Bytes(used), human.Bytes(limit))
	}
	if limit := r.opts.TotalMemoryBytes; limit > 0 && total > limit && used > limit/r.children.Load() {
		// Release the memory now, so that no other task is killed for the same excess.
		r.memoryBytes.Add(-p.memoryBytes.Swap(0))
		return fmt.Errorf(
			"it used %s of memory, and all tasks of this worker exceeded their limit of %s. Add workers, "+
				"or raise moldau.connect.memory.bytes",
			human.Bytes(used),
			human.Bytes(limit),
		)
	}
	return nil
}

// listen handles the messages of the child. It returns the result, or nil if the child has disconnected without one.
func (p *parent) listen(ctx context.Context, calls *sync.WaitGroup) *result {
	level, slots := p.job.Level, make(chan struct{}, maxCalls)
	for {
		switch m, err := p.channel.receive(); {
		case err != nil:
			return nil
		case m.Result != nil:
			return m.Result
		case m.Log != nil:
			m.Log.Log(p.logger)
		case m.Heartbeat != nil:
			p.handleHeartbeat(m.Heartbeat)
			if now := subprocess.LevelOf(p.logger); now != level {
				level = now
				p.notify(message{Level: &now})
			}
		case m.Call != nil:
			slots <- struct{}{}
			calls.Go(func() {
				defer func() { <-slots }()
				p.notify(message{Reply: p.handleCall(ctx, m.Call)})
			})
		}
	}
}

func (p *parent) handleHeartbeat(h *heartbeat) {
	p.silence.Store(0)
	p.reportedBytes.Store(h.MemoryBytes)
	if h.Report != nil && p.supervisor != nil {
		h.Report.MemoryBytes = p.memoryBytes.Load()
		if h.Report.MemoryBytes == 0 {
			h.Report.MemoryBytes = h.MemoryBytes
		}
		p.supervisor.Report(*h.Report)
	}
}

func (p *parent) handleCall(ctx context.Context, c *call) *reply {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	r := &reply{ID: c.ID}
	var err error
	switch authority := p.runner.opts.Authority; {
	case c.Method == methodAuthorize:
		err = authority.Authorize(ctx, c.Subject, c.Permission)
	case c.Method == methodLogin:
		r.Subject, err = authority.Login(ctx, string(c.User), string(c.Password), c.From)
	case c.Method == methodConfirm && p.supervisor != nil:
		err = p.supervisor.Confirm(ctx)
	case c.Method == methodRegistry && p.registry != nil:
		err = p.registry(ctx, c.HTTPMethod, c.Target, c.Body, &r.Body)
	default:
		err = fmt.Errorf("unexpected call of %q", c.Method)
	}
	r.Error = encodeError(err)
	return r
}

// readOutput logs the child's standard output and standard error until they close. If the child has crashed, it returns
// the start of the crash report instead of logging it.
func (p *parent) readOutput() string {
	logger := subprocess.NewLogger(slog.LevelInfo, p.job.Spec.Redact, func(e *subprocess.LogEntry) { e.Log(p.logger) })
	return p.job.Spec.Redact(p.child.ReadOutput(func(line string) {
		logger.Info("A task has written to its standard output", "line", line)
	}))
}
