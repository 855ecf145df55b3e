package process

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/connect/task"
)

// Options configures a Runner.
type Options struct {
	// Clients returns the current settings with which a new child connects to Kafka.
	Clients   func() access.Clients
	Authority access.Authority
	Logger    *slog.Logger
	// Environment holds the variables that a child gets in addition to harmless ones such as TZ. They may be secret.
	Environment map[string]string
	// MemoryBytes limits the memory of each child, and TotalMemoryBytes that of all children. 0 is unlimited.
	MemoryBytes, TotalMemoryBytes int64
	// ShutdownTimeout is the time that a child has to exit after its context has ended.
	ShutdownTimeout time.Duration
	// HeartbeatTimeout is the time without a heartbeat after which a child is killed.
	HeartbeatTimeout time.Duration
	// Admission, if not nil, paces the tasks.
	Admission *admission.Controller
}

// maxShortJobs limits the children that run a method other than Run. Requests to the REST API start them.
const maxShortJobs = 4

// Runner is a task.Runner that starts a child process for each call. It is safe for concurrent use.
type Runner struct {
	opts Options
	// shortJobs has one element for each child that runs a method other than Run.
	shortJobs chan struct{}
	// children is the number of running children, and memoryBytes is the sum of their memory.
	children, memoryBytes atomic.Int64
}

// NewRunner returns a Runner that has no children yet.
func NewRunner(opts Options) *Runner {
	return &Runner{opts: opts, shortJobs: make(chan struct{}, maxShortJobs)}
}

// Run implements task.Runner. It returns an error if the task had to be killed, also after ctx has ended.
func (r *Runner) Run(ctx context.Context, spec task.Spec, supervisor task.Supervisor) error {
	_, err := r.execute(ctx, job{Method: methodRun, Spec: spec}, supervisor)
	return err
}

// Check implements task.Runner.
func (r *Runner) Check(ctx context.Context, spec task.Spec) (task.Verdict, error) {
	result, err := r.executeShort(ctx, job{Method: methodCheck, Spec: spec})
	return result.Verdict, err
}

// Try implements task.Runner.
func (r *Runner) Try(ctx context.Context, spec task.Spec, limit int, wait time.Duration) ([]task.Sample, error) {
	result, err := r.executeShort(ctx, job{Method: methodTry, Spec: spec, Limit: limit, Wait: wait})
	return result.Samples, err
}

// Offsets implements task.Runner.
func (r *Runner) Offsets(ctx context.Context, spec task.Spec) ([]connect.Offset, error) {
	result, err := r.executeShort(ctx, job{Method: methodOffsets, Spec: spec})
	return result.Offsets, err
}

// EditOffsets implements task.Runner.
func (r *Runner) EditOffsets(ctx context.Context, spec task.Spec, offsets []connect.Offset) error {
	_, err := r.executeShort(ctx, job{Method: methodEditOffsets, Spec: spec, Offsets: offsets})
	return err
}

func (r *Runner) executeShort(ctx context.Context, j job) (result, error) {
	select {
	case r.shortJobs <- struct{}{}:
		defer func() { <-r.shortJobs }()
		return r.execute(ctx, j, nil)
	case <-ctx.Done():
		return result{}, fmt.Errorf("this worker is busy with %d other requests that run a connector. Try again: %w",
			maxShortJobs, ctx.Err())
	}
}

func (r *Runner) execute(ctx context.Context, j job, supervisor task.Supervisor) (result, error) {
	p := &parent{
		runner: r, job: &j, supervisor: supervisor, registry: r.opts.Authority.Registry(j.Spec.Creator),
		logger: r.opts.Logger.With("connector", j.Spec.Connector),
	}
	if j.Method == methodRun {
		p.logger = p.logger.With("task", j.Spec.Index)
	}
	j.Clients, j.HasRegistry, j.Environment = r.opts.Clients(), p.registry != nil, r.opts.Environment
	j.MemoryBytes, j.Level = r.opts.MemoryBytes, subprocess.LevelOf(p.logger)
	if err := p.start(); err != nil {
		return result{}, fmt.Errorf("start the process of the task: %w", err)
	}
	r.children.Add(1)
	defer r.children.Add(-1)
	return p.wait(ctx)
}
