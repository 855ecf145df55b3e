package restapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/task"
	"moldau.dev/moldau/internal/connect/worker"
)

// routes returns the endpoints by path and method.
func (s *server) routes() map[string]map[string]endpoint {
	const (
		ok, accepted, noContent = http.StatusOK, http.StatusAccepted, http.StatusNoContent
		connector               = "/connectors/{connector}"
	)
	w := s.worker
	return map[string]map[string]endpoint{
		"/{$}":        {"GET": {Read, s.serverInfo, ok}},
		"/health":     {"GET": {0, s.health, ok}},
		"/connectors": {"GET": {Read, s.list, ok}, "POST": {Write, s.create, ok}},

		connector: {"GET": {ReadConfig, show(w.Connector), ok}, "DELETE": {Write, act(w.Delete), noContent}},
		connector + "/config": {
			"GET": {ReadConfig, s.config, ok}, "PUT": {Write, s.put, ok}, "PATCH": {Write, s.patch, ok},
		},
		connector + "/offsets": {
			"GET": {Read, s.offsets, ok}, "PATCH": {Write, s.alterOffsets, ok}, "DELETE": {Write, s.resetOffsets, ok},
		},
		connector + "/config/compare":       {"POST": {Write, s.compare, ok}},
		connector + "/status":               {"GET": {Read, show(w.Status), ok}},
		connector + "/explain":              {"GET": {Read, show(w.Explain), ok}},
		connector + "/pause":                {"PUT": {Write, act(w.Pause), accepted}},
		connector + "/resume":               {"PUT": {Write, act(w.Resume), accepted}},
		connector + "/stop":                 {"PUT": {Write, act(w.Stop), noContent}},
		connector + "/restart":              {"POST": {Write, s.restart, accepted}},
		connector + "/snapshot":             {"POST": {Write, s.snapshot, accepted}},
		connector + "/tasks":                {"GET": {ReadConfig, show(w.Tasks), ok}},
		connector + "/tasks/{task}/status":  {"GET": {Read, s.taskStatus, ok}},
		connector + "/tasks/{task}/restart": {"POST": {Write, s.restartTask, noContent}},
		connector + "/topics":               {"GET": {Read, s.topics, ok}},
		connector + "/topics/reset":         {"PUT": {Write, act(w.ResetActiveTopics), accepted}},

		"/connector-plugins":                          {"GET": {Read, s.plugins, ok}},
		"/connector-plugins/{plugin}/config":          {"GET": {Read, s.pluginSettings, ok}},
		"/connector-plugins/{plugin}/config/validate": {"PUT": {Write, s.validate, ok}},

		"/admin/loggers":          {"GET": {Read, s.loggers, ok}},
		"/admin/loggers/{logger}": {"GET": {Read, s.logger, ok}, "PUT": {Write, s.setLogger, ok}},
		"/moldau/try":             {"POST": {Write, s.try, ok}},
	}
}

// show adapts a method of the worker that describes a connector.
func show[T any](method func(context.Context, string) (T, error)) func(context.Context, *call) (any, error) {
	return func(ctx context.Context, c *call) (any, error) { return method(ctx, c.connector()) }
}

// act adapts a method of the worker that changes a connector and has no result.
func act(method func(context.Context, string) error) func(context.Context, *call) (any, error) {
	return func(ctx context.Context, c *call) (any, error) { return nil, method(ctx, c.connector()) }
}

func (s *server) serverInfo(ctx context.Context, _ *call) (any, error) {
	return s.worker.ServerInfo(ctx)
}

func (s *server) health(_ context.Context, c *call) (any, error) {
	health := s.worker.Health()
	switch health.Status {
	case api.Starting:
		c.status = http.StatusServiceUnavailable
	case api.Unhealthy:
		c.status = http.StatusInternalServerError
	}
	return health, nil
}

func (s *server) list(ctx context.Context, c *call) (any, error) {
	expand := c.request.URL.Query()["expand"]
	if slices.Contains(expand, "info") {
		if err := s.authorize(c, ReadConfig); err != nil {
			return nil, err
		}
	}
	all, err := s.worker.Connectors(ctx, worker.Expansions{
		Status: slices.Contains(expand, "status"), Info: slices.Contains(expand, "info"),
		Explain: slices.Contains(expand, "explain"),
	})
	if expand == nil {
		return append([]string{}, sorts.SortedKeys(all)...), err
	}
	return all, err
}

func (s *server) create(ctx context.Context, c *call) (any, error) {
	var request api.CreateRequest
	if err := c.decode(&request); err != nil {
		return nil, err
	}
	return c.stored(s.worker.Create(ctx, request, c.principal))
}

func (s *server) config(ctx context.Context, c *call) (any, error) {
	info, err := s.worker.Connector(ctx, c.connector())
	if err != nil {
		return nil, err
	}
	c.response.Header().Set("ETag", `"`+info.Version+`"`)
	return info.Config, nil
}

func (s *server) compare(ctx context.Context, c *call) (any, error) {
	var config api.Config
	if err := c.decode(&config); err != nil {
		return nil, err
	}
	return s.worker.Compare(ctx, c.connector(), config)
}

func (s *server) put(ctx context.Context, c *call) (any, error) {
	var config api.Config
	if err := c.decode(&config); err != nil {
		return nil, err
	}
	return c.stored(s.worker.Put(ctx, c.connector(), config, c.principal))
}

func (s *server) patch(ctx context.Context, c *call) (any, error) {
	var patch api.Patch
	if err := c.decode(&patch); err != nil {
		return nil, err
	}
	// A proxy that compresses responses may have marked the tag as weak, or added a suffix such as -gzip.
	version, _, _ := strings.Cut(strings.Trim(strings.TrimPrefix(c.request.Header.Get("If-Match"), "W/"), `"*`), "-")
	return c.stored(s.worker.Patch(ctx, c.connector(), version, patch, c.principal))
}

func (s *server) restart(ctx context.Context, c *call) (any, error) {
	includeTasks, onlyFailed := c.flag("includeTasks"), c.flag("onlyFailed")
	status, err := s.worker.Restart(ctx, c.connector(), includeTasks, onlyFailed)
	if !includeTasks && !onlyFailed {
		c.status = http.StatusNoContent
		return nil, err
	}
	return status, err
}

func (s *server) snapshot(ctx context.Context, c *call) (any, error) {
	var request api.SnapshotRequest
	if err := c.decode(&request); err != nil {
		return nil, err
	}
	return s.worker.RequestSnapshot(ctx, c.connector(), request, c.principal)
}

func (c *call) task() (api.TaskID, error) {
	index, err := strconv.Atoi(c.request.PathValue("task"))
	if err != nil {
		return api.TaskID{}, noSuchPath()
	}
	return api.TaskID{Connector: c.connector(), Task: index}, nil
}

func (s *server) taskStatus(ctx context.Context, c *call) (any, error) {
	id, err := c.task()
	if err != nil {
		return nil, err
	}
	return s.worker.TaskStatus(ctx, id)
}

func (s *server) restartTask(ctx context.Context, c *call) (any, error) {
	id, err := c.task()
	if err != nil {
		return nil, err
	}
	return nil, s.worker.RestartTask(ctx, id)
}

func (s *server) topics(ctx context.Context, c *call) (any, error) {
	topics, err := s.worker.ActiveTopics(ctx, c.connector())
	return map[string]api.ActiveTopics{c.connector(): {Topics: topics}}, err
}

func (s *server) offsets(ctx context.Context, c *call) (any, error) {
	offsets, err := s.worker.Offsets(ctx, c.connector())
	return api.Offsets{Offsets: append([]connect.Offset{}, offsets...)}, err
}

func (s *server) alterOffsets(ctx context.Context, c *call) (any, error) {
	var request api.Offsets
	if err := c.decode(&request); err != nil {
		return nil, err
	}
	if len(request.Offsets) == 0 {
		return nil, api.Errorf(
			http.StatusBadRequest,
			"Partitions / offsets need to be provided for an alter offsets request",
		)
	}
	err := s.worker.EditOffsets(ctx, c.connector(), request.Offsets)
	return api.Message{Message: "The offsets for this connector have been altered successfully"}, err
}

func (s *server) resetOffsets(ctx context.Context, c *call) (any, error) {
	err := s.worker.EditOffsets(ctx, c.connector(), nil)
	return api.Message{Message: "The offsets for this connector have been reset successfully"}, err
}

func (s *server) plugins(_ context.Context, c *call) (any, error) {
	plugins := s.worker.Plugins(!c.request.URL.Query().Has("connectorsOnly") || c.flag("connectorsOnly"))
	if !slices.Contains(c.request.URL.Query()["expand"], "description") {
		for i := range plugins {
			plugins[i].Description = ""
		}
	}
	return plugins, nil
}

func (s *server) pluginSettings(_ context.Context, c *call) (any, error) {
	return s.worker.PluginSettings(c.request.PathValue("plugin"))
}

func (s *server) validate(ctx context.Context, c *call) (any, error) {
	var config api.Config
	if err := c.decode(&config); err != nil {
		return nil, err
	}
	scope := worker.Online
	if c.flag("offline") {
		scope = worker.Offline
	}
	result, warnings, err := s.worker.Validate(ctx, c.request.PathValue("plugin"), config, c.principal, scope)
	c.warn(warnings)
	return result, err
}

func (s *server) loggers(ctx context.Context, _ *call) (any, error) {
	return map[string]api.LoggerLevel{worker.RootLogger: s.worker.LogLevel(ctx)}, nil
}

func (c *call) checkLogger() error {
	if name := c.request.PathValue("logger"); !strings.EqualFold(name, worker.RootLogger) {
		return api.Errorf(http.StatusNotFound, "Logger %s not found.", name)
	}
	return nil
}

func (s *server) logger(ctx context.Context, c *call) (any, error) {
	return s.worker.LogLevel(ctx), c.checkLogger()
}

func (s *server) setLogger(ctx context.Context, c *call) (any, error) {
	var request api.LoggerLevel
	if err := cmp.Or(c.checkLogger(), c.decode(&request)); err != nil {
		return nil, err
	}
	if request.Level == "" {
		return nil, api.Errorf(http.StatusBadRequest, "Desired 'level' parameter was not specified in request.")
	}
	isClusterWide := strings.EqualFold(c.request.URL.Query().Get("scope"), "cluster")
	err := s.worker.SetLogLevel(ctx, request.Level, isClusterWide)
	if isClusterWide {
		c.status = http.StatusNoContent
		return nil, err
	}
	return []string{worker.RootLogger}, err
}

// These are the bounds of the parameters of POST /moldau/try.
const (
	maxSamples = 1000
	// maxWait leaves time for the validation before the HTTP server ends the request after 30 s (service.Timeout).
	maxWait = 25 * time.Second
)

func (s *server) try(ctx context.Context, c *call) (any, error) {
	limit, err := strconv.Atoi(cmp.Or(c.request.URL.Query().Get("limit"), "10"))
	if err != nil || limit < 1 || limit > maxSamples {
		return nil, api.Errorf(http.StatusBadRequest, "The parameter limit must be a number from 1 to %d", maxSamples)
	}
	wait, err := time.ParseDuration(cmp.Or(c.request.URL.Query().Get("wait"), "10s"))
	if err != nil || wait <= 0 || wait > maxWait {
		return nil, api.Errorf(http.StatusBadRequest,
			"The parameter wait must be a duration such as 10s, and at most %v", maxWait)
	}
	var request api.CreateRequest
	if err := c.decode(&request); err != nil {
		return nil, err
	}
	samples, warnings, err := s.worker.Try(ctx, request, c.principal, limit, wait)
	c.warn(warnings)
	return api.Samples{Records: append([]task.Sample{}, samples...)}, err
}
