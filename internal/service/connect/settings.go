package connect

import (
	"errors"
	"log/slog"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/worker"
)

// These are the keys that both kinds of worker have in addition to worker.Declared.
const (
	taskMemoryKey       = "moldau.connect.task.memory.bytes"
	totalMemoryKey      = "moldau.connect.memory.bytes"
	heartbeatTimeoutKey = "moldau.connect.task.heartbeat.timeout.ms"
	environmentKey      = "moldau.connect.task.environment"
	anonymousDevicesKey = "moldau.connect.allow.anonymous.devices"
	defaultCreatorKey   = "moldau.connect.default.creator"
)

func hostSettings() []connect.Setting {
	return []connect.Setting{
		{
			Name: taskMemoryKey, Type: connect.SettingLong, Default: "1073741824", Min: 32 << 20,
			Doc: "The memory at which the process of a task is killed.",
		},
		{
			Name: totalMemoryKey, Type: connect.SettingLong, Min: 32 << 20,
			Doc: "The memory of all tasks of a worker at which a task with more than an equal share is killed.",
		},
		{
			Name: heartbeatTimeoutKey, Type: connect.SettingInt, Default: "30000", Min: 2000,
			Doc: "How long the process of a task may be unresponsive before it is killed.",
		},
		{
			Name: environmentKey, Type: connect.SettingList,
			Doc: "The environment variables of the worker that tasks may use. * matches any text.",
		},
		{
			Name: anonymousDevicesKey, Type: connect.SettingBool, Default: "false",
			Doc: "Whether a worker that has a certificate but no SASL accepts devices without a login.",
		},
		{Name: defaultCreatorKey, Doc: "The principal of connectors that a Java worker has stored."},
	}
}

// settings is the checked configuration of a hosted worker.
type settings struct {
	worker *worker.Settings
	// Config holds the values of hostSettings, and of the settings of the kind of worker.
	*connect.Config
}

// parseSettings checks the properties of a worker. more declares the keys of its kind.
func parseSettings(properties map[string]string, more []connect.Setting) (*settings, error) {
	parsed, err := worker.ParseSettings(properties)
	if err == nil {
		properties = parsed.Properties
	}
	own, ownErr := connect.NewConfig(slices.Concat(hostSettings(), more), properties)
	return &settings{parsed, own}, errors.Join(err, ownErr)
}

// warnOfUnusedKeys logs the keys that neither the worker nor more declares.
func warnOfUnusedKeys(logger *slog.Logger, properties map[string]string, more []connect.Setting) {
	declared := slices.Concat(worker.Declared(), hostSettings(), more)
	for _, key := range sorts.SortedKeys(properties) {
		if connect.Lookup(declared, key) != nil {
			continue
		}
		// A line of a private key becomes a key if the previous line lacks its backslash.
		if strings.Trim(key, "abcdefghijklmnopqrstuvwxyz0123456789_.-") != "" {
			key = "(a line that is not a setting)"
		}
		logger.Warn("A setting of the Connect worker is unknown and has no effect", "key", key)
	}
}

// totalMemory returns the limit for all tasks. The default is a share of the container's memory limit, because the
// kernel may kill all processes of a container that exceeds it.
func (s *settings) totalMemory(percent uint64) int64 {
	if s.IsSet(totalMemoryKey) {
		return s.Long(totalMemoryKey)
	}
	limit, _ := memlimit.FromCgroup() // The limit is 0 after an error, which means that there is none.
	return int64(limit / 100 * percent)
}

// taskEnvironment returns the variables that tasks may use.
func (s *settings) taskEnvironment() map[string]string {
	patterns := append(s.List(environmentKey), "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "http_proxy", "https_proxy",
		"no_proxy")
	allowed := map[string]string{}
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		if slices.ContainsFunc(patterns, func(pattern string) bool {
			matches, _ := path.Match(pattern, name) // A malformed pattern matches nothing.
			return matches
		}) {
			allowed[name] = value
		}
	}
	return allowed
}
