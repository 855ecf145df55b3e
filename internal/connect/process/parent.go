package process

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"strconv"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/schema/registryclient"
)

const (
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

	child *subprocess.Child
	// slots has one element for each call of the child that is being served.
	slots chan struct{}
	// memoryBytes is the latest measurement of the child's memory.
	memoryBytes atomic.Int64
}

func (p *parent) start() (err error) {
	label := fmt.Sprintf("--%s=%q", p.job.Method, p.job.Spec.Connector)
	p.slots = make(chan struct{}, maxCalls)
	p.child, err = kind().Start(p.handleCall, niceness, label, strconv.Itoa(p.job.Spec.Index))
	return err
}

// wait serves the child until it has exited, and returns its result. Calls are served after ctx has ended, because a
// task that stops still commits.
func (p *parent) wait(ctx context.Context) (result, error) {
	var final *result
	opts := &p.runner.opts
	err := p.child.Supervise(ctx, subprocess.Supervision{
		Subject: "the process of the task", Logger: p.logger, ReadOutput: p.readOutput, CheckMemory: p.checkMemory,
		Work: func() error {
			r, err := subprocess.Call[result](context.WithoutCancel(ctx), p.child.Link, callJob, p.job, p.handleItem)
			if err == nil {
				final = &r
			}
			return err
		},
		SilenceTimeout: opts.HeartbeatTimeout, StopTimeout: opts.ShutdownTimeout,
		StopTimeoutText: fmt.Sprintf("task.shutdown.graceful.timeout.ms (%v)", opts.ShutdownTimeout),
		Admission:       opts.Admission, Kind: admission.Connect,
	})
	p.runner.memoryBytes.Add(-p.memoryBytes.Load())
	if final == nil {
		return result{}, err
	}
	if final.Error != nil {
		final.Error.Message = p.job.Spec.Redact(final.Error.Message)
	}
	return *final, final.Error.Decode(sentinels())
}

func (p *parent) checkMemory(used int64) error {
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

func (p *parent) handleItem(tag byte, data []byte) error {
	if tag == itemLog {
		return subprocess.LogItem(p.logger, data)
	}
	var report task.Report
	err := json.Unmarshal(data, &report)
	if err == nil && p.supervisor != nil {
		report.MemoryBytes = cmp.Or(p.memoryBytes.Load(), report.MemoryBytes)
		p.supervisor.Report(report)
	}
	return err
}

func (p *parent) handleCall(ctx context.Context, request *subprocess.Request) ([]byte, error) {
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	authority := p.runner.opts.Authority
	switch m := request.Method; {
	case m == callAuthorize:
		return subprocess.Apply(request, func(a authorizeArgs) (none, error) {
			return none{}, authority.Authorize(ctx, a.Subject, a.Permission)
		})
	case m == callLogin:
		return subprocess.Apply(request, func(a loginArgs) (access.Subject, error) {
			return authority.Login(ctx, string(a.User), string(a.Password), a.From)
		})
	case m == callConfirm && p.supervisor != nil:
		return subprocess.Apply(request, func(none) (none, error) { return none{}, p.supervisor.Confirm(ctx) })
	case m == callSnapshotRequests && p.supervisor != nil:
		return subprocess.Apply(request, func(none) ([]connect.SnapshotRequest, error) {
			return p.supervisor.SnapshotRequests(ctx)
		})
	case m == callRegistry && p.registry != nil:
		return subprocess.Apply(request, func(a registryArgs) (response json.RawMessage, err error) {
			err = p.registry(ctx, a.Method, a.Target, a.Body, &response)
			return response, err
		})
	}
	return nil, fmt.Errorf("unexpected call of method %d", request.Method)
}

// readOutput logs the child's standard output and standard error until they close. If the child has crashed, it returns
// the start of the crash report instead of logging it.
func (p *parent) readOutput() string {
	logger := subprocess.NewLogger(slog.LevelInfo, p.job.Spec.Redact, func(e *subprocess.LogEntry) { e.Log(p.logger) })
	return p.job.Spec.Redact(p.child.ReadOutput(func(line string) {
		logger.Info("A task has written to its standard output", "line", line)
	}))
}
