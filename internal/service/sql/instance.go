package sql

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/service"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/engine"
	"moldau.dev/moldau/internal/sql/process"
	"moldau.dev/moldau/internal/sql/restapi"
)

// definition returns the fields that all ways of hosting have in common.
func definition(open func(*service.Host) (service.Handler, error)) service.Definition {
	return service.Definition{
		Name: service.SQL, Title: "SQL API", Path: "/sql", ListenerKey: "moldau.sql.listener", Open: open,
		Eager: true, NeedsNode: true, Relayable: true, HTTP2: true,
		IsStream: restapi.IsStream, ErrorBody: restapi.ErrorBody,
	}
}

// NewEngine is the process.Factory of the binary. pace may be nil.
func NewEngine(c config.SQL, host api.Host, logger *slog.Logger, pace func(context.Context)) (process.Runnable, error) {
	return engine.New(engine.Config{
		Host: host, Logger: logger, ServiceID: c.ServiceID, StateDir: filepath.Join(c.StateDir, c.ServiceID),
		ReplicationFactor: c.ReplicationFactor, StandbyReplicas: c.StandbyReplicas, ProtectedTopics: c.ProtectedTopics,
		Pace: pace,
		Limits: engine.Limits{
			// The rest of the memory is for garbage, and for allocations that no budget counts.
			Memory: c.MemoryBytes / 4, CPUs: c.CPUs, Definitions: c.MaxDefinitions,
			PersistentQueries: c.MaxPersistentQueries, ConcurrentQueries: c.MaxConcurrentQueries,
		},
	})
}

const minMemory, defaultMemory = 256 << 20, 2 << 30

// withMemoryLimit resolves c.MemoryBytes. The default is at most 1/divisor of the container's limit, because the kernel
// may kill all processes of a container that exceeds it.
func withMemoryLimit(c config.SQL, divisor uint64) config.SQL {
	if c.MemoryBytes == 0 {
		c.MemoryBytes = defaultMemory
		if limit, err := memlimit.FromCgroup(); err == nil && limit > 0 {
			c.MemoryBytes = int64(min(defaultMemory, limit/divisor))
		}
	}
	c.MemoryBytes = max(c.MemoryBytes, minMemory)
	return c
}

// instance is a running engine with its front ends. It stops when the context of its service.Host ends.
type instance struct {
	host    *service.Host
	engine  process.Runnable
	rest    func() http.Handler
	running sync.WaitGroup
	// stopped ends when the engine has stopped. Its cause is the engine's error.
	stopped context.Context
}

func start(h *engineHost, e process.Runnable) (*instance, error) {
	stopped, onStop := context.WithCancelCause(context.Background())
	i := &instance{host: h.host, engine: e, stopped: stopped}
	if err := i.startPostgres(); err != nil {
		onStop(err)
		return nil, err
	}
	i.rest = sync.OnceValue(func() http.Handler {
		return restapi.New(restapi.Options{
			Engine: e, ServiceID: i.host.Config.SQL.ServiceID, Address: h.address, IsReadOnly: i.host.Config.ReadOnly,
			ClusterID: i.host.ClusterID, IsHealthy: i.isHealthy,
			User:      func(r *http.Request) api.User { return userOf(service.IdentityOf(r)) },
			NewStream: func(w http.ResponseWriter) restapi.Stream { return service.NewStream(w) },
			NewBody:   func(r *http.Request) restapi.Body { return i.host.NewBody(r) },
		})
	})
	i.running.Go(func() { onStop(e.Run(i.host.Context())) })
	return i, nil
}

func userOf(id *service.Identity) api.User {
	return api.User{Principal: id.Principal, Addr: id.Addr, KnownAtMs: id.KnownAtMs()}
}

func (i *instance) isHealthy() bool {
	if child, ok := i.engine.(*process.Engine); ok {
		return child.IsHealthy()
	}
	return i.stopped.Err() == nil
}

func (i *instance) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	// Only a broker can relay a request, and it never relays one of a user to this service.
	if r.URL.Path == PeerPath && service.IdentityOf(r).Forwarded {
		message, _ := io.ReadAll(r.Body) // The request and the response are in memory.
		_, _ = w.Write(encodePeerResult(i.engine.HandlePeer(r.Context(), message)))
		return
	}
	i.rest().ServeHTTP(w, r)
}

// metricsTimeout keeps a busy engine from delaying the metrics of the broker.
const metricsTimeout = 2 * time.Second

func (i *instance) WriteMetrics(w io.Writer) error {
	ctx, cancel := context.WithTimeout(i.host.Context(), metricsTimeout)
	defer cancel()
	text, _ := i.engine.Metrics(ctx) // An engine without metrics must not hide those of the broker.
	_, err := w.Write(text)
	return err
}

func (i *instance) Close() { i.running.Wait() }
