package process

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/schema/registryclient"
)

const (
	// gcPercent is higher than Go's default, because most tasks have a small heap and allocate quickly.
	gcPercent = 200
	// largeGCPercent applies while a task has more than largeTaskBytes of live data and stacks, for example because it
	// has thousands of connections. With gcPercent, its garbage would take twice as much memory again.
	largeGCPercent, largeTaskBytes = 50, 48 << 20
	// gcCheckInterval is the maximum time between two checks for that.
	gcCheckInterval = time.Second
)

func kind() subprocess.Kind {
	return subprocess.Kind{
		Name: "moldau-task", Variable: "MOLDAU_CONNECT_TASK",
		Errors: subprocess.ErrorCodec{Encode: encodeError, Decode: decodeError, TooLarge: errTooLarge},
	}
}

// IsChild reports whether a Runner has started this process. The program must then call Main before anything else.
func IsChild() bool { return kind().IsChild() }

// Main does the job for which a Runner has started this process. The parent kills the process when it has the result.
// Main returns an exit code if the parent disconnects instead. The caller must then exit at once, because Main does not
// wait for the task: another worker may soon run the same task.
func Main(plugins catalog.Catalog) int {
	return serve(func(host task.Host, logger *slog.Logger, pace func(context.Context)) task.Runner {
		return &task.Local{Catalog: plugins, Host: host, Logger: logger, Pace: pace}
	})
}

// runnerFactory returns the Runner of a child. Its tasks must call pace between two pieces of work.
type runnerFactory func(host task.Host, logger *slog.Logger, pace func(context.Context)) task.Runner

func serve(newRunner runnerFactory) int {
	c := newChild(newRunner)
	parent, err := kind().Attach(c.handleJob)
	if err != nil {
		return subprocess.Fail(err)
	}
	c.parent = parent
	go parent.Link.Run()
	<-parent.Link.Closed()
	if !c.hasJob.Load() {
		return subprocess.Fail(fmt.Errorf("only a Connect worker may set $%s", kind().Variable))
	}
	return 1
}

// child is the state of a child process. It implements task.Supervisor and access.Authority by calling the parent.
type child struct {
	parent    *subprocess.Parent
	newRunner runnerFactory
	job       job
	hasJob    atomic.Bool
	// reports holds the report that has not been sent yet.
	reports chan task.Report
	// slots has one element for each call that waits for the parent.
	slots chan struct{}
	// logins divides maxLogins of the slots among the addresses of clients.
	logins *fair.Pool
}

func newChild(newRunner runnerFactory) *child {
	return &child{
		newRunner: newRunner,
		reports:   make(chan task.Report, 1),
		slots:     make(chan struct{}, maxCalls),
		logins:    fair.NewPool(fair.Limit{Name: "logins", Size: maxLogins}),
	}
}

func (c *child) handleJob(_ context.Context, request *subprocess.Request) ([]byte, error) {
	c.hasJob.Store(true)
	data, err := subprocess.Apply(request, func(j job) (*result, error) {
		c.job = j
		return c.run(request), nil
	})
	if len(data) > subprocess.MaxFrameBytes {
		err = errTooLarge
	}
	if err != nil {
		return nil, errors.New(c.job.Spec.Redact("return the result: " + err.Error()))
	}
	return data, nil
}

func (c *child) run(request *subprocess.Request) *result {
	c.configureRuntime()
	logger := subprocess.NewLogger(&c.parent.LogLevel, c.job.Spec.Redact, func(e *subprocess.LogEntry) {
		_ = request.Notify(itemLog, e) // If the parent is gone, serve handles that.
	})
	slog.SetDefault(logger)
	finished := make(chan struct{})
	var reporting sync.WaitGroup
	reporting.Go(func() { c.sendReports(request, finished) })
	host := &access.Host{Clients: func() access.Clients { return c.job.Clients }, Authority: c}
	r := c.do(c.parent.Stopping, c.newRunner(host, logger, c.parent.Pace))
	close(finished)
	reporting.Wait()
	return r
}

func (c *child) configureRuntime() {
	c.parent.LogLevel.Set(c.job.Level)
	for name, value := range c.job.Environment {
		_ = os.Setenv(name, value) // The parent has the same variable, so it is valid.
	}
	debug.SetGCPercent(gcPercent)
	if c.job.MemoryBytes > 0 {
		// Collect garbage early enough that only live data can reach the limit.
		debug.SetMemoryLimit(c.job.MemoryBytes / 4 * 3)
	}
}

func (c *child) do(ctx context.Context, runner task.Runner) *result {
	var r result
	var err error
	switch j := c.job; j.Method {
	case methodRun:
		err = runner.Run(ctx, j.Spec, c)
	case methodCheck:
		r.Verdict, err = runner.Check(ctx, j.Spec)
	case methodTry:
		r.Samples, err = runner.Try(ctx, j.Spec, j.Limit, j.Wait)
	case methodOffsets:
		r.Offsets, err = runner.Offsets(ctx, j.Spec)
	case methodEditOffsets:
		err = runner.EditOffsets(ctx, j.Spec, j.Offsets)
	default:
		err = fmt.Errorf("unknown method %q", j.Method)
	}
	r.Error = subprocess.EncodeError(err, sentinels())
	return &r
}

// sendReports sends the task's reports until finished is closed and the last one has been sent. It also runs adjustGC.
func (c *child) sendReports(request *subprocess.Request, finished <-chan struct{}) {
	for isLast := false; !isLast || len(c.reports) > 0; adjustGC() {
		select {
		case report := <-c.reports:
			report.MemoryBytes, report.Goroutines = subprocess.RuntimeMemory(), int64(runtime.NumGoroutine())
			_ = request.Notify(itemReport, report) // JSON cannot represent a gauge that is not a number.
		case <-time.After(gcCheckInterval):
		case <-finished:
			isLast = true
		}
	}
}

func adjustGC() {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}, {Name: "/gc/gogc:percent"},
	}
	metrics.Read(samples)
	percent := gcPercent
	if samples[0].Value.Uint64()+samples[1].Value.Uint64() > largeTaskBytes {
		percent = largeGCPercent
	}
	// SetGCPercent stops all goroutines, so call it only for a change.
	if samples[2].Value.Uint64() != uint64(percent) {
		debug.SetGCPercent(percent)
	}
}

// Report implements task.Supervisor. It replaces a report that has not been sent yet.
func (c *child) Report(r task.Report) {
	for {
		select {
		case c.reports <- r:
			return
		default:
		}
		select {
		case <-c.reports:
		default:
		}
	}
}

// Confirm implements task.Supervisor.
func (c *child) Confirm(ctx context.Context) error {
	_, err := call[none](ctx, c, callConfirm, none{})
	return err
}

// SnapshotRequests implements task.Supervisor.
func (c *child) SnapshotRequests(ctx context.Context) ([]connect.SnapshotRequest, error) {
	return call[[]connect.SnapshotRequest](ctx, c, callSnapshotRequests, none{})
}

// Authorize implements access.Authority.
func (c *child) Authorize(ctx context.Context, s access.Subject, p connect.Permission) error {
	_, err := call[none](ctx, c, callAuthorize, authorizeArgs{s, p})
	return err
}

// Login implements access.Authority.
func (c *child) Login(ctx context.Context, user, password string, from netip.Addr) (access.Subject, error) {
	lease, err := c.logins.Acquire(fair.NewContext(ctx, fair.Client{Addr: from}), 1)
	if err != nil {
		return access.Subject{}, err
	}
	args := loginArgs{[]byte(user), []byte(password), from}
	var subject access.Subject
	done := make(chan struct{})
	go func() {
		// The parent checks the password to the end, even if the client has left. The lease must last as long.
		defer close(done)
		defer lease.Release()
		subject, err = call[access.Subject](context.WithoutCancel(ctx), c, callLogin, args)
	}()
	select {
	case <-done:
		return subject, err
	case <-ctx.Done():
		return access.Subject{}, ctx.Err()
	}
}

// Registry implements access.Authority. The parent always uses the permissions of the connector's creator.
func (c *child) Registry(string) registryclient.Transport {
	if !c.job.HasRegistry {
		return nil
	}
	return func(ctx context.Context, method, target string, body []byte, out any) error {
		response, err := call[json.RawMessage](ctx, c, callRegistry, registryArgs{method, target, body})
		if err != nil {
			return err
		}
		return json.Unmarshal(response, out)
	}
}

// call waits for a free slot, and calls a method of the parent.
func call[R any](ctx context.Context, c *child, m subprocess.Method, args any) (result R, err error) {
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return result, ctx.Err()
	}
	result, err = subprocess.Call[R](ctx, c.parent.Link, m, args, nil)
	if errors.Is(err, errTooLarge) || errors.Is(err, subprocess.ErrDisconnected) {
		err = fmt.Errorf("call the worker: %w", err)
	}
	return result, err
}
