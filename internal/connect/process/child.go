package process

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"sync"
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
	// heartbeatInterval is the maximum time between two heartbeats.
	heartbeatInterval = time.Second
)

func kind() subprocess.Kind {
	return subprocess.Kind{Name: "moldau-task", Variable: "MOLDAU_CONNECT_TASK"}
}

// IsChild reports whether a Runner has started this process. The program must then call Main before anything else.
func IsChild() bool { return kind().IsChild() }

// Main does the job for which a Runner has started this process, and returns the exit code.
func Main(plugins catalog.Catalog) int {
	return serve(func(host task.Host, logger *slog.Logger) task.Runner {
		return &task.Local{Catalog: plugins, Host: host, Logger: logger}
	})
}

func serve(newRunner func(task.Host, *slog.Logger) task.Runner) int {
	socket, err := kind().Attach()
	if err != nil {
		return subprocess.Fail(err)
	}
	c := newChild(newChannel(socket))
	first, err := c.receive()
	if err != nil || first.Job == nil {
		return subprocess.Fail(fmt.Errorf("only a Connect worker may set $%s", kind().Variable))
	}
	c.job = first.Job
	c.configureRuntime()
	logger := subprocess.NewLogger(&c.level, c.job.Spec.Redact, func(e *subprocess.LogEntry) {
		c.notify(message{Log: e})
	})
	slog.SetDefault(logger)
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	go c.listen(stop)
	finished := make(chan struct{})
	var beating sync.WaitGroup
	beating.Go(func() { c.sendHeartbeats(finished) })
	host := &access.Host{Clients: func() access.Clients { return c.job.Clients }, Authority: c}
	r := c.do(ctx, newRunner(host, logger))
	close(finished)
	beating.Wait()
	if err := c.send(message{Result: r}); err != nil {
		c.notify(message{Result: &result{Error: encodeError(fmt.Errorf("return the result: %w", err))}})
	}
	return 0
}

// child is the state of a child process. It implements task.Supervisor and access.Authority by calling the parent.
type child struct {
	*channel
	job   *job
	level slog.LevelVar
	// reports holds the report that the next heartbeat carries.
	reports chan task.Report
	// slots has one element for each call to which the parent has not replied.
	slots chan struct{}
	// logins divides maxLogins of the slots among the addresses of clients.
	logins *fair.Pool

	mu      sync.Mutex // mu guards the fields below.
	lastID  uint64
	pending map[uint64]chan *reply
}

func newChild(parent *channel) *child {
	return &child{
		channel: parent,
		reports: make(chan task.Report, 1),
		slots:   make(chan struct{}, maxCalls),
		logins:  fair.NewPool(fair.Limit{Name: "logins", Size: maxLogins}),
		pending: map[uint64]chan *reply{},
	}
}

func (c *child) configureRuntime() {
	c.level.Set(c.job.Level)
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
	r.Error = encodeError(err)
	return &r
}

// listen handles the messages of the parent. It ends the process if the parent has died, because another worker may
// soon run the same task.
func (c *child) listen(stop func()) {
	for {
		switch m, err := c.receive(); {
		case err != nil:
			os.Exit(1)
		case m.Stop:
			stop()
		case m.Level != nil:
			c.level.Set(*m.Level)
		case m.Reply != nil:
			c.deliver(m.Reply)
		}
	}
}

// deliver passes a reply to its caller.
func (c *child) deliver(r *reply) {
	c.mu.Lock()
	c.pending[r.ID] <- r // The channel has room for this one reply.
	delete(c.pending, r.ID)
	c.mu.Unlock()
	<-c.slots
}

// notify sends a message that has no reply. If the parent is gone, listen handles that.
func (c *child) notify(m message) { _ = c.send(m) }

func (c *child) sendHeartbeats(finished <-chan struct{}) {
	timer := time.NewTimer(0)
	for isLast := false; !isLast || len(c.reports) > 0; timer.Reset(heartbeatInterval) {
		var h heartbeat
		select {
		case report := <-c.reports:
			h.Report = &report
		case <-timer.C:
		case <-finished:
			isLast = true
			continue
		}
		adjustGC()
		h.MemoryBytes = subprocess.RuntimeMemory()
		if c.send(message{Heartbeat: &h}) != nil {
			h.Report = nil // JSON cannot represent a gauge that is not a number.
			c.notify(message{Heartbeat: &h})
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
	_, err := c.call(ctx, call{Method: methodConfirm})
	return err
}

// Authorize implements access.Authority.
func (c *child) Authorize(ctx context.Context, s access.Subject, p connect.Permission) error {
	_, err := c.call(ctx, call{Method: methodAuthorize, Subject: s, Permission: p})
	return err
}

// Login implements access.Authority.
func (c *child) Login(ctx context.Context, user, password string, from netip.Addr) (access.Subject, error) {
	lease, err := c.logins.Acquire(fair.NewContext(ctx, fair.Client{Addr: from}), 1)
	if err != nil {
		return access.Subject{}, err
	}
	request := call{Method: methodLogin, User: []byte(user), Password: []byte(password), From: from}
	var r reply
	done := make(chan struct{})
	go func() {
		// The call keeps its slot until the parent replies, even if the client has left. The lease must last as long.
		defer close(done)
		defer lease.Release()
		r, err = c.call(context.WithoutCancel(ctx), request)
	}()
	select {
	case <-done:
		return r.Subject, err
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
		r, err := c.call(ctx, call{Method: methodRegistry, HTTPMethod: method, Target: target, Body: body})
		if err != nil {
			return err
		}
		return json.Unmarshal(r.Body, out)
	}
}

func (c *child) call(ctx context.Context, request call) (reply, error) {
	select {
	case c.slots <- struct{}{}:
	case <-ctx.Done():
		return reply{}, ctx.Err()
	}
	replies := make(chan *reply, 1)
	c.mu.Lock()
	c.lastID++
	request.ID, c.pending[c.lastID] = c.lastID, replies
	c.mu.Unlock()
	if err := c.send(message{Call: &request}); err != nil {
		c.mu.Lock()
		delete(c.pending, request.ID)
		c.mu.Unlock()
		<-c.slots
		return reply{}, fmt.Errorf("call the worker: %w", err)
	}
	select {
	case r := <-replies:
		return *r, r.Error.Decode(sentinels())
	case <-ctx.Done():
		return reply{}, ctx.Err()
	}
}
