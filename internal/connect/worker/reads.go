package worker

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/api"
)

// These are Kafka's messages for a connector that does not exist. Each endpoint has one of them.
const (
	notFound           = "Connector %s not found"
	noStatus           = "No status found for connector %s"
	unknownForTarget   = "Unknown connector %s"
	unknownForRestarts = "Unknown connector: %s"
)

// lookup returns a connector, or nil if it does not exist.
func (w *Worker) lookup(ctx context.Context, name string) (h *herder, c *connector, err error) {
	if h, err = w.refreshed(ctx); err == nil {
		h.locked(func() { c = h.configs.connectors[name] })
	}
	return h, c, err
}

// find returns a connector. If it does not exist, the error has the status 404, and format is its message.
func (w *Worker) find(ctx context.Context, name, format string) (*herder, *connector, error) {
	h, c, err := w.lookup(ctx, name)
	if err == nil && c == nil {
		err = api.Errorf(http.StatusNotFound, format, name)
	}
	return h, c, err
}

// Expansions selects the fields of api.Expanded.
type Expansions struct{ Status, Info, Explain bool }

// Connectors returns all connectors by name.
func (w *Worker) Connectors(ctx context.Context, expand Expansions) (map[string]api.Expanded, error) {
	h, err := w.refreshed(ctx)
	if err != nil {
		return nil, err
	}
	var connectors []*connector
	h.locked(func() { connectors = slices.Collect(maps.Values(h.configs.connectors)) })
	if expand.Explain {
		h.collectReports(ctx, connectors)
	}
	all := make(map[string]api.Expanded, len(connectors))
	for _, c := range connectors {
		var e api.Expanded
		if expand.Info {
			e.Info = w.info(c)
		}
		if expand.Status {
			e.Status = h.status(c)
		}
		if expand.Explain {
			e.Explain = h.explanation(c)
		}
		all[c.name] = e
	}
	return all, nil
}

func (w *Worker) info(c *connector) *api.Connector {
	info := &api.Connector{
		Name: c.name, Config: mask(w.opts.Catalog, c.config), Tasks: []api.TaskID{}, Type: string(c.kind()),
		Version: c.version(),
	}
	for index := range c.tasks {
		info.Tasks = append(info.Tasks, api.TaskID{Connector: c.name, Task: index})
	}
	return info
}

// version identifies the stored configuration. A connector that is deleted and created again gets a new version.
func (c *connector) version() string { return strconv.FormatInt(c.configOffset, 10) }

// Connector returns the configuration of a connector, and the IDs of its tasks.
func (w *Worker) Connector(ctx context.Context, name string) (*api.Connector, error) {
	_, c, err := w.find(ctx, name, notFound)
	if err != nil {
		return nil, err
	}
	return w.info(c), nil
}

// Compare returns the keys of config whose values differ from the stored ones. It lets a client that sees only masks
// find out whether a secret has changed. A caller could guess secrets with it, so it is only for callers that may also
// replace them.
func (w *Worker) Compare(ctx context.Context, name string, config api.Config) (*api.Comparison, error) {
	_, c, err := w.find(ctx, name, notFound)
	if err != nil {
		return nil, err
	}
	result := &api.Comparison{Different: []string{}}
	config = unmask(w.opts.Catalog, config, c.config)
	for _, key := range sorts.SortedKeys(config) {
		if stored, ok := c.config[key]; !ok || stored != config[key] {
			result.Different = append(result.Different, key)
		}
	}
	return result, nil
}

// Tasks returns the configurations of a connector's tasks.
func (w *Worker) Tasks(ctx context.Context, name string) ([]api.Task, error) {
	_, c, err := w.find(ctx, name, notFound)
	if err != nil {
		return nil, err
	}
	tasks := []api.Task{}
	var masked api.Config
	for index, config := range c.tasks {
		if index == 0 || !maps.Equal(config, c.tasks[index-1]) {
			masked = mask(w.opts.Catalog, config)
		}
		tasks = append(tasks, api.Task{ID: api.TaskID{Connector: name, Task: index}, Config: masked})
	}
	return tasks, nil
}

// Status returns the states of a connector and its tasks.
func (w *Worker) Status(ctx context.Context, name string) (*api.Status, error) {
	h, c, err := w.find(ctx, name, noStatus)
	if err != nil {
		return nil, err
	}
	return h.status(c), nil
}

// TaskStatus returns the state of one task.
func (w *Worker) TaskStatus(ctx context.Context, id api.TaskID) (*api.TaskStatus, error) {
	h, c, err := w.lookup(ctx, id.Connector)
	if err != nil {
		return nil, err
	}
	if c != nil {
		for _, status := range h.status(c).Tasks {
			if status.ID == id.Task {
				return &status, nil
			}
		}
	}
	return nil, api.Errorf(http.StatusNotFound, "No status found for task %s", id)
}

// Explain says whether the records of a connector flow, and why not.
func (w *Worker) Explain(ctx context.Context, name string) (*api.Explanation, error) {
	h, c, err := w.find(ctx, name, notFound)
	if err != nil {
		return nil, err
	}
	h.collectReports(ctx, []*connector{c})
	return h.explanation(c), nil
}

// ActiveTopics returns the topics that a connector has used since its creation, or since ResetActiveTopics (KIP-558).
func (w *Worker) ActiveTopics(ctx context.Context, name string) (topics []string, _ error) {
	if !w.opts.Settings.tracksTopics {
		return nil, api.Errorf(http.StatusForbidden, trackingDisabled)
	}
	h, err := w.refreshed(ctx)
	if err == nil {
		h.locked(func() { topics = h.statuses.topicsOf(name) })
	}
	return topics, err
}

const trackingDisabled = "Topic tracking is disabled."
