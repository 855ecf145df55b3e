package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
)

const (
	// startTimeout is how long a request waits for a worker that is starting.
	startTimeout = 30 * time.Second
	// refreshTimeout is how long a request that only reads waits for the latest records of a topic.
	refreshTimeout = 2 * time.Second
	// maxRunnerCalls limits the concurrent requests that use the runner, because each of them can be a process.
	maxRunnerCalls = 8
)

// Options holds the parts of a worker.
type Options struct {
	Settings *Settings
	// ID is the worker_id in statuses. By convention, it is the host and port of the worker's REST API.
	ID string
	// Catalog declares the plug-ins. Only Runner calls their constructors, which parse schemas, expressions and keys.
	// A configuration therefore cannot exhaust or crash the worker's process, which may be a broker.
	Catalog catalog.Catalog
	Runner  task.Runner
	// Host provides the worker's own clients. The worker calls only NewClient.
	Host   task.Host
	Logger *slog.Logger
	// Users knows the creators of connectors. If it is nil, all creators exist and see all fields.
	Users Users
	// Level is the level of the logs of the worker and its tasks. If it is nil, the REST API cannot change the level.
	Level *slog.LevelVar
	// IsDormant makes Run wait for Wake, or for the creation of a connector. Until then, the worker has no clients,
	// topics or group, and reports that there are no connectors.
	IsDormant bool
}

// Worker runs its share of the tasks of a Connect cluster. Workers communicate only through Kafka, so each of them
// serves every request itself. Its methods are safe for concurrent use. If a request is wrong, the error is an
// *api.Error. The configurations in all results are masked.
type Worker struct {
	opts Options
	// awake is closed when the dormancy ends.
	awake    chan struct{}
	wakeOnce sync.Once
	// herder holds the current state. Before the first call of Run, it is empty.
	herder      atomic.Pointer[herder]
	clusterID   atomic.Pointer[string]
	runnerCalls *fair.Pool
	// levelChanged is the time at which a request last set the log level, in milliseconds since the Unix epoch.
	levelChanged atomic.Pointer[int64]
}

// New returns a worker that does nothing until Run is called.
func New(opts Options) *Worker {
	w := &Worker{
		opts: opts, awake: make(chan struct{}),
		runnerCalls: fair.NewPool(fair.Limit{Name: "requests that run a connector", Size: maxRunnerCalls}),
	}
	w.herder.Store(newHerder(w))
	if !opts.IsDormant {
		w.Wake()
	}
	return w
}

// Run takes part in the Connect cluster until ctx ends. It then stops the tasks, hands them over, and returns nil. It
// waits for Kafka without a limit, and returns an error only if an operator must act, for example because Java workers
// use the group. It can then be called again.
func (w *Worker) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-w.awake:
	}
	for ctx.Err() == nil {
		if w.herder.Load().wasStarted.Swap(true) {
			next := newHerder(w)
			next.wasStarted.Store(true)
			close(w.herder.Swap(next).replaced)
		}
		if err := w.herder.Load().run(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Wake ends the dormancy of the worker. Call it when the config topic exists. Further calls have no effect.
func (w *Worker) Wake() { w.wakeOnce.Do(func() { close(w.awake) }) }

// IsDormant reports whether the worker still waits for Wake or for its first connector.
func (w *Worker) IsDormant() bool {
	select {
	case <-w.awake:
		return false
	default:
		return true
	}
}

// Health reports whether the worker is a member of its group. A dormant worker is healthy.
func (w *Worker) Health() api.Health {
	if w.IsDormant() {
		return healthy()
	}
	return w.herder.Load().health()
}

// ServerInfo returns the version of the worker and the ID of its Kafka cluster.
func (w *Worker) ServerInfo(ctx context.Context) (api.ServerInfo, error) {
	if w.clusterID.Load() == nil {
		client, err := w.opts.Host.NewClient(nil)
		if err != nil {
			return api.ServerInfo{}, err
		}
		defer client.Close()
		metadata, err := kadm.NewClient(client).BrokerMetadata(ctx)
		if err != nil {
			return api.ServerInfo{}, fmt.Errorf("cannot read the ID of the Kafka cluster: %w", err)
		}
		w.clusterID.Store(&metadata.Cluster)
	}
	return api.ServerInfo{Version: version.Number, Commit: version.Commit(), ClusterID: *w.clusterID.Load()}, nil
}

// LocalTask is a task that is assigned to this worker.
type LocalTask struct {
	Connector string
	Kind      catalog.Kind
	api.TaskDetail
	// Incidents lacks the alerts in Report.
	Incidents []api.Incident
}

// LocalTasks returns the tasks of this worker, sorted by connector and number. It does no I/O.
func (w *Worker) LocalTasks() (tasks []LocalTask) {
	h := w.herder.Load()
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, id := range sorts.SortedKeysFunc(h.tasks, compareIDs) {
		if c := h.configs.connectors[id.Connector]; c != nil {
			detail := h.taskDetail(c, id.Task)
			tasks = append(tasks, LocalTask{
				Connector: c.name, Kind: c.kind(), TaskDetail: detail, Incidents: h.shownIncidents(id, detail.Report),
			})
		}
	}
	return tasks
}

// started returns the herder when it has joined its group. It wakes a dormant worker.
func (w *Worker) started(ctx context.Context) (*herder, error) {
	w.Wake()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		h := w.herder.Load()
		var stopReason error
		err := h.await(ctx, func() bool {
			stopReason = h.stopReason
			return h.hasStarted || stopReason != nil
		})
		if err == nil && stopReason == nil {
			return h, nil
		}
		if errors.Is(stopReason, errRestarting) {
			select {
			case <-h.replaced:
				continue
			case <-ctx.Done():
			}
		}
		return nil, api.Errorf(http.StatusServiceUnavailable, "%s", h.health().Message)
	}
}

// writable is like started, but fails while a mirror makes the config topic read-only. It asks a broker first, so that
// a request succeeds directly after a failover.
func (w *Worker) writable(ctx context.Context) (*herder, error) {
	h, err := w.started(ctx)
	if err == nil && h.checkOrigin(ctx) != nil {
		h, err = w.started(ctx) // If Kafka is unavailable, this is the same herder, and the write reports the error.
	}
	if err != nil {
		return nil, err
	}
	if mirror := h.origin().Mirror; mirror != "" {
		return nil, api.Errorf(http.StatusBadRequest, "The connectors are read-only because the mirror %s copies them "+
			"from another cluster. Change them there, or run 'moldau mirrors promote %[1]s' first", mirror)
	}
	return h, nil
}

// refreshed returns the herder for a request that reads. The herder has seen the changes of all earlier requests to any
// worker, unless Kafka is unavailable. For a dormant worker, it has no connectors.
func (w *Worker) refreshed(ctx context.Context) (*herder, error) {
	if w.IsDormant() {
		return newHerder(w), nil
	}
	h, err := w.started(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	_ = h.configLog.readToEnd(ctx) // Operators need the last known state most when Kafka is unavailable.
	return h, nil
}

// change is like herder.change. It wakes a dormant worker only if there is something to write.
func (w *Worker) change(ctx context.Context, decide decision) error {
	if w.IsDormant() {
		if records, err := decide(newConfigState(w.opts.Catalog)); err != nil || len(records) == 0 {
			return err
		}
	}
	h, err := w.writable(ctx)
	if err != nil {
		return err
	}
	return h.change(ctx, decide)
}

// callRunner calls do when fewer than maxRunnerCalls other calls are in progress. Waiting users take turns.
func callRunner[T any](ctx context.Context, w *Worker, do func(task.Runner) (T, error)) (zero T, _ error) {
	lease, err := w.runnerCalls.Acquire(ctx, 1)
	if err != nil {
		return zero, err
	}
	defer lease.Release()
	return do(w.opts.Runner)
}

// newSpec resolves the references to config providers. The spec is usable even if there is an error.
func (w *Worker) newSpec(config api.Config, creator string) (task.Spec, error) {
	settings := w.opts.Settings
	resolved, secrets, err := settings.providers.resolve(config)
	for _, values := range []map[string]string{resolved, settings.Converters, settings.Clients} {
		secrets = append(secrets, findSecrets(w.opts.Catalog, values)...)
	}
	hidden, visible := splitSecrets(w.opts.Catalog, config, secrets)
	provided := slices.DeleteFunc(sorts.SortedKeys(config), func(key string) bool {
		return config[key] == resolved[key]
	})
	return task.Spec{
		Connector: config["name"], Count: 1, Config: resolved, Provided: provided, Secrets: hidden,
		VisibleSecrets: visible, Creator: creator, Worker: settings.Settings,
	}, err
}
