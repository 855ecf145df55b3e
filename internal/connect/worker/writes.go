package worker

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/connect/api"
)

// Stored is the result of a request that stores a configuration.
type Stored struct {
	// Connector has the new configuration. As in Kafka, its tasks are those before the change.
	Connector *api.Connector
	IsCreated bool
	// Warnings describes the settings that are harmful or have no effect.
	Warnings []string
}

// Create stores a new connector, which has the permissions of principal.
func (w *Worker) Create(ctx context.Context, request api.CreateRequest, principal string) (*Stored, error) {
	name := strings.TrimSpace(request.Name)
	initial, err := initialTarget(request.InitialState)
	if err != nil {
		return nil, err
	}
	return w.store(ctx, name, principal, initial, func(old *connector) (api.Config, error) {
		if old != nil {
			return nil, api.Errorf(http.StatusConflict, "Connector %s already exists", name)
		}
		return request.Config, nil
	})
}

func initialTarget(state api.State) (target, error) {
	state = api.State(strings.ToUpper(string(state)))
	switch state {
	case "", api.Running:
		return targetStarted, nil
	case api.Paused, api.Stopped:
		return target(state), nil
	default:
		return "", api.Errorf(
			http.StatusBadRequest,
			"The initial_state %q is invalid. Use RUNNING, PAUSED or STOPPED",
			state,
		)
	}
}

// Put creates a connector or replaces its configuration. The connector then has the permissions of principal.
func (w *Worker) Put(ctx context.Context, name string, config api.Config, principal string) (*Stored, error) {
	return w.store(ctx, name, principal, targetStarted, func(*connector) (api.Config, error) { return config, nil })
}

// Patch changes some keys of a connector's configuration (KIP-477). The connector then has the permissions of
// principal. If version is not empty, Patch fails with the status 412 unless it equals api.Connector.Version.
func (w *Worker) Patch(ctx context.Context, name, version string, patch api.Patch, principal string) (*Stored, error) {
	return w.store(ctx, name, principal, targetStarted, func(old *connector) (api.Config, error) {
		if old == nil {
			return nil, api.Errorf(http.StatusNotFound, notFound, name)
		}
		if version != "" && version != old.version() {
			return nil, api.Errorf(http.StatusPreconditionFailed,
				"The configuration of %s has changed since you read it. Read it again, and repeat the change", name)
		}
		return patch.Apply(old.config), nil
	})
}

// withName returns a copy of a configuration that has the key name.
func withName(config api.Config, name string) (api.Config, error) {
	if included, ok := config["name"]; ok && included != name {
		return nil, api.Errorf(http.StatusBadRequest,
			"Connector name configuration (%s) doesn't match connector name in the URL (%s)", included, name)
	}
	return api.Patch{"name": &name}.Apply(config), nil
}

var errChanged = errors.New("the connector has changed")

// store validates and writes the configuration that derive returns for the current connector, which may be nil. The
// validation can be slow, so it happens before the write. If the connector changes in between, store starts again.
func (w *Worker) store(
	ctx context.Context, name, principal string, initial target, derive func(old *connector) (api.Config, error),
) (*Stored, error) {
	for {
		_, old, err := w.lookup(ctx, name)
		if err != nil {
			return nil, err
		}
		next, warnings, err := w.prepare(ctx, name, principal, old, derive)
		if err != nil {
			return nil, err
		}
		next.target = initial
		err = w.change(ctx, func(s *configState) ([]*kgo.Record, error) {
			current := s.connectors[name]
			if (current == nil) != (old == nil) || current != nil && current.configOffset != old.configOffset {
				return nil, errChanged
			}
			if current != nil {
				next.target, next.tasks = current.target, current.tasks
			}
			return w.opts.Settings.connectorRecords(s, next)
		})
		if errors.Is(err, errChanged) {
			continue
		} else if err != nil {
			return nil, err
		}
		w.opts.Logger.Info("Stored the configuration of a connector", "connector", name, "principal", principal)
		for _, warning := range warnings {
			w.opts.Logger.Warn("The configuration of a connector has a flaw", "connector", name, "warning", warning)
		}
		return &Stored{Connector: w.info(next), IsCreated: old == nil, Warnings: warnings}, nil
	}
}

// prepare returns the validated successor of old, and the warnings.
func (w *Worker) prepare(
	ctx context.Context, name, principal string, old *connector, derive func(old *connector) (api.Config, error),
) (*connector, []string, error) {
	config, err := derive(old)
	if err == nil {
		config, err = withName(config, name)
	}
	if err != nil {
		return nil, nil, err
	}
	if old != nil {
		config = unmask(w.opts.Catalog, config, old.config)
	}
	v, err := w.validate(ctx, config, principal, Online)
	if err != nil {
		return nil, nil, err
	}
	next := newConnector(w.opts.Catalog, name, config)
	next.creator, next.creatorKnownAtMs = principal, w.knownAtMs(ctx, old, principal)
	return next, v.Warnings, v.err()
}

// connectorRecords returns the records that store a connector and its tasks, or nil if they would change nothing.
func (s *Settings) connectorRecords(state *configState, next *connector) (records []*kgo.Record, _ error) {
	current := state.connectors[next.name]
	if current != nil && current.creator == next.creator && current.creatorKnownAtMs == next.creatorKnownAtMs &&
		maps.Equal(current.config, next.config) {
		return nil, nil
	}
	if err := s.checkLimits(state, next); err != nil {
		return nil, err
	}
	if err := state.checkClaim(next); err != nil {
		return nil, err
	}
	// The target state comes first, so that a Java worker that reads record by record does not start the connector.
	// A copied connector needs one too, or it would get the state that it has in the other cluster.
	_, isLeftOver := state.targets[next.name]
	if current == nil && (next.target != targetStarted || isLeftOver) || current != nil && current.isCopied {
		records = append(records, targetRecord(next.name, next.target))
	}
	records = append(records, newRecord(connectorPrefix+next.name, next.storedValue()))
	return append(records, s.taskRecords(state, next)...), nil
}

func (c *connector) storedValue() configValue {
	return configValue{Properties: c.config, Creator: c.creator, CreatorKnownAtMs: c.creatorKnownAtMs}
}

// checkLimits rejects a change that adds a connector or tasks beyond the limits. Stopped connectors count, so that they
// can always be resumed.
func (s *Settings) checkLimits(state *configState, next *connector) error {
	current := state.connectors[next.name]
	if current == nil && len(state.connectors) >= s.maxConnectors {
		return api.Errorf(http.StatusBadRequest, "The Connect cluster already has %d connectors. Delete one, or raise "+
			"the worker's moldau.connect.max.connectors", len(state.connectors))
	}
	total := next.parallelism
	for _, c := range state.connectors {
		if c != current {
			total += c.parallelism
		}
	}
	if total > s.maxTasks && (current == nil || next.parallelism > current.parallelism) {
		return api.Errorf(http.StatusBadRequest, "The Connect cluster would have %d tasks, but the limit is %d. Lower "+
			"tasks.max, or raise the worker's moldau.connect.max.tasks", total, s.maxTasks)
	}
	return nil
}

// checkClaim rejects a change after which a connector newly claims the resource of another one.
func (s *configState) checkClaim(next *connector) error {
	claim := next.claim()
	if claim == "" || claim == s.connectors[next.name].claim() {
		return nil
	}
	for name, other := range s.connectors {
		if other.claim() == claim {
			return api.Errorf(http.StatusBadRequest, "The connector %s already uses %s, which two connectors cannot "+
				"share. Choose another one, or delete that connector", name, claim)
		}
	}
	return nil
}

// changeConnector writes the records that decide returns for an existing connector. If the connector does not exist,
// the error has the status 404, and format is its message.
func (w *Worker) changeConnector(
	ctx context.Context, name, format string, decide func(*configState, *connector) ([]*kgo.Record, error),
) error {
	return w.change(ctx, func(s *configState) ([]*kgo.Record, error) {
		if c := s.connectors[name]; c != nil {
			return decide(s, c)
		}
		return nil, api.Errorf(http.StatusNotFound, format, name)
	})
}

// Delete removes a connector. As in Kafka, its offsets remain.
func (w *Worker) Delete(ctx context.Context, name string) error {
	err := w.changeConnector(ctx, name, notFound, func(s *configState, _ *connector) ([]*kgo.Record, error) {
		records := []*kgo.Record{newRecord(connectorPrefix+name, nil), newRecord(targetPrefix+name, nil)}
		return append(records, s.forgetSnapshots(name)...), nil
	})
	if err != nil {
		return err
	}
	w.opts.Logger.Info("Deleted a connector", "connector", name)
	return w.forgetTopics(ctx, name)
}

// Pause stops the tasks of a connector, but keeps them assigned.
//
// Differs from Kafka: a paused task is closed, and holds no connections or partitions.
func (w *Worker) Pause(ctx context.Context, name string) error {
	return w.setTarget(ctx, name, targetPaused)
}

// Resume starts the tasks of a paused or stopped connector.
//
// Differs from Kafka: a connector that a restore or a mirror has copied from another cluster is stopped until a user
// resumes it. Kafka starts it, so that it writes to the same systems as the original.
func (w *Worker) Resume(ctx context.Context, name string) error {
	return w.setTarget(ctx, name, targetStarted)
}

// Stop removes the tasks of a connector, so that its offsets can be changed (KIP-875).
func (w *Worker) Stop(ctx context.Context, name string) error {
	return w.setTarget(ctx, name, targetStopped)
}

func (w *Worker) setTarget(ctx context.Context, name string, t target) error {
	return w.changeConnector(ctx, name, unknownForTarget, func(s *configState, c *connector) ([]*kgo.Record, error) {
		if c.target == t && !c.isCopied && c.copiedTarget == "" {
			return nil, nil
		}
		next := *c
		next.target = t
		records := []*kgo.Record{targetRecord(name, t)}
		if c.isCopied {
			records = append(records, newRecord(connectorPrefix+name, c.storedValue()))
			next.areTasksCurrent = false
		}
		return append(records, w.opts.Settings.taskRecords(s, &next)...), nil
	})
}

// Restart restarts all or only the failed tasks of a connector, if includeTasks is true (KIP-745). It returns the
// status, in which the selected parts are RESTARTING. The connector itself has nothing that could be restarted.
func (w *Worker) Restart(ctx context.Context, name string, includeTasks, onlyFailed bool) (*api.Status, error) {
	h, c, err := w.find(ctx, name, unknownForRestarts)
	if err != nil {
		return nil, err
	}
	request, status := restartValue{IncludeTasks: includeTasks, OnlyFailed: onlyFailed}, h.status(c)
	if !onlyFailed && c.plugin != nil {
		status.Connector.State = api.Restarting
	}
	for i, t := range status.Tasks {
		if request.selects(t.ID, t.State) {
			status.Tasks[i].State, status.Tasks[i].Trace = api.Restarting, ""
		}
	}
	if !includeTasks {
		return status, nil
	}
	return status, w.requestRestart(ctx, name, request)
}

// RestartTask restarts one task, on whichever worker it runs.
func (w *Worker) RestartTask(ctx context.Context, id api.TaskID) error {
	return w.requestRestart(ctx, id.Connector, restartValue{Task: &id.Task})
}

func (w *Worker) requestRestart(ctx context.Context, name string, request restartValue) error {
	return w.changeConnector(ctx, name, unknownForRestarts, func(_ *configState, c *connector) ([]*kgo.Record, error) {
		if index := request.Task; index != nil && (*index < 0 || *index >= len(c.tasks)) {
			return nil, api.Errorf(http.StatusNotFound, "Unknown task: %s", api.TaskID{Connector: name, Task: *index})
		}
		return []*kgo.Record{newRecord(restartPrefix+name, request)}, nil
	})
}

// ResetActiveTopics clears the list of ActiveTopics.
func (w *Worker) ResetActiveTopics(ctx context.Context, name string) error {
	if !w.opts.Settings.tracksTopics {
		return api.Errorf(http.StatusForbidden, trackingDisabled)
	} else if !w.opts.Settings.canResetTopics {
		return api.Errorf(http.StatusForbidden, "Topic tracking reset is disabled.")
	} else if w.IsDormant() {
		return nil
	}
	return w.forgetTopics(ctx, name)
}

func (w *Worker) forgetTopics(ctx context.Context, name string) error {
	h, err := w.started(ctx)
	if err == nil {
		err = h.statusLog.readToEnd(ctx)
	}
	if err != nil {
		return err
	}
	var tombstones []*kgo.Record
	h.locked(func() {
		for _, topic := range h.statuses.topicsOf(name) {
			tombstones = append(tombstones, newRecord(activeTopic{name, topic}.key(), nil))
		}
	})
	return h.statusLog.append(ctx, tombstones...)
}
