// Package worker is a distributed Kafka Connect worker.
package worker

import (
	"context"
	"log/slog"

	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
)

// Options holds the parts of a worker.
type Options struct {
	Settings *Settings
	// ID is the worker_id in statuses. By convention, it is the host and port of the worker's REST API.
	ID      string
	Catalog catalog.Catalog
	Runner  task.Runner
	// Host provides the worker's own clients. The worker calls only NewClient.
	Host   task.Host
	Logger *slog.Logger
	// Level is the level of the logs of the worker and its tasks. If it is nil, the REST API cannot change the level.
	Level *slog.LevelVar
	// IsDormant makes Run wait for Wake, or for the creation of a connector. Until then, the worker has no clients,
	// topics or group, and reports that there are no connectors.
	IsDormant bool
}

// Worker runs its share of the tasks of a Connect cluster. Workers communicate only through Kafka, so each of them
// serves every request itself. Its methods are safe for concurrent use.
type Worker struct{ opts Options }

// New returns a worker that does nothing until Run is called.
func New(opts Options) *Worker { return &Worker{opts: opts} }

// Run takes part in the Connect cluster until ctx ends. It then stops the tasks, hands them over, and returns nil. It
// waits for Kafka without a limit, and returns an error only if an operator must act, for example because Java workers
// use the group. It can then be called again.
func (w *Worker) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// Wake ends the dormancy of the worker. Call it when the config topic exists. Further calls have no effect.
func (w *Worker) Wake() {}

// Health reports whether the worker is a member of its group. A dormant worker is healthy.
func (w *Worker) Health() api.Health { return api.Health{Status: api.Healthy} }

// LocalTask is a task that is assigned to this worker.
type LocalTask struct {
	Connector string
	Kind      catalog.Kind
	api.TaskDetail
}

// LocalTasks returns the tasks of this worker, sorted by connector and number. It does no I/O.
func (w *Worker) LocalTasks() []LocalTask { return nil }
