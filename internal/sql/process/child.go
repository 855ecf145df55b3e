package process

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/debug"
	"sync"

	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/sql/api"
)

// Runnable is an engine that works while its Run method does.
type Runnable interface {
	api.Engine
	Run(ctx context.Context) error
}

// Factory builds the engine of a process.
type Factory func(config.SQL, api.Host, *slog.Logger) (Runnable, error)

func kind() subprocess.Kind {
	return subprocess.Kind{Name: "moldau-sql", Variable: "MOLDAU_SQL_PROCESS"}
}

// IsChild reports whether an Engine has started this process. The program must then call Main before anything else.
func IsChild() bool { return kind().IsChild() }

// Main serves the parent until it disconnects, and returns the exit code. The caller must exit at once, because Main
// does not wait for the engine: other nodes may soon run the same tasks.
func Main(newEngine Factory) int {
	socket, err := kind().Attach()
	if err != nil {
		return subprocess.Fail(err)
	}
	c := &child{newEngine: newEngine, ready: make(chan struct{})}
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.link = newLink(socket, c.handle)
	go c.link.run()
	<-c.link.closed
	return 1
}

// LimitRuntime fits the Go runtime of a process that only runs SQL to the configured CPUs and memory.
func LimitRuntime(c config.SQL) {
	if c.CPUs > 0 {
		// The additional thread serves pull queries and heartbeats while the others are busy.
		runtime.GOMAXPROCS(c.CPUs + 1)
	}
	// Collect garbage early enough that only live data can reach the limit.
	debug.SetMemoryLimit(c.MemoryBytes / 4 * 3)
}

// child is the state of the child process.
type child struct {
	link      *link
	newEngine Factory
	// ctx ends when the parent calls methodStop.
	ctx  context.Context
	stop context.CancelFunc
	// ready is closed when engine is set.
	ready  chan struct{}
	engine Runnable
}

func (c *child) handle(ctx context.Context, m method, request []byte, emit itemFunc) ([]byte, error) {
	switch m {
	case methodRun:
		return apply(request, func(a runArgs) (none, error) { return none{}, c.run(a, emit) })
	case methodStop:
		c.stop()
		return json.Marshal(none{})
	case methodMemory:
		return json.Marshal(subprocess.RuntimeMemory())
	}
	<-c.ready
	switch e := c.engine; m {
	case methodExecute:
		return apply(request, func(r api.Request) (*api.Result, error) { return e.Execute(ctx, r, itemOutput(emit)) })
	case methodPrepare:
		return apply(request, func(r api.Request) (*api.Header, error) { return e.Prepare(ctx, r) })
	case methodInsert:
		return apply(request, func(a insertArgs) (none, error) {
			return none{}, e.Insert(ctx, a.User, a.Target, a.Rows)
		})
	case methodMetrics:
		return apply(request, func(none) ([]byte, error) { return e.Metrics(ctx) })
	case methodHandlePeer:
		return apply(request, func(message []byte) ([]byte, error) { return e.HandlePeer(ctx, message) })
	}
	return nil, fmt.Errorf("unknown method %d", m)
}

func (c *child) run(a runArgs, emit itemFunc) (err error) {
	LimitRuntime(a.Config)
	var emitting sync.Mutex
	notify := func(tag byte, data []byte) {
		emitting.Lock()
		defer emitting.Unlock()
		_ = emit(tag, data) // If the parent is gone, Main handles that.
	}
	logger := subprocess.NewLogger(a.Level, func(text string) string { return text }, func(e *subprocess.LogEntry) {
		data, _ := json.Marshal(e) // Strings cannot fail.
		notify(itemLog, data)
	})
	slog.SetDefault(logger)
	if c.engine, err = c.newEngine(a.Config, newRemoteHost(c.link, a), logger); err != nil {
		return err
	}
	close(c.ready)
	notify(itemReady, nil)
	return c.engine.Run(c.ctx)
}
