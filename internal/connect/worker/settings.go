package worker

import (
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/task"
)

// Settings is the checked configuration of a worker.
//
// In Apache Kafka: DistributedConfig.
type Settings struct {
	// Settings holds the part that tasks need.
	task.Settings
	// Properties holds all given properties, with the references to config providers resolved. The caller reads the
	// settings of the connection and of the listeners from it.
	Properties map[string]string
	// ConfigTopic is config.storage.topic.
	ConfigTopic string
	// ShutdownTimeout is task.shutdown.graceful.timeout.ms. The runner should kill a task that takes longer to stop.
	ShutdownTimeout time.Duration

	configs, offsets, statuses                          topicSettings
	canCreateInternalTopics                             bool
	sessionTimeout, heartbeatInterval, rebalanceTimeout time.Duration
	tracksTopics, canResetTopics                        bool
	fencesTasks                                         bool
	maxConnectors, maxTasks                             int
	restartBackoff                                      backoff.Policy
	providers                                           providers
	// allowedOverrides lists the client settings that a connector may override. It is nil if all are allowed.
	allowedOverrides []string
}

// topicSettings describes one of the three internal topics.
type topicSettings struct {
	name              string
	partitions        int32
	replicationFactor int16
	configs           map[string]*string
}

// Declared returns the keys that ParseSettings knows.
func Declared() []connect.Setting {
	return slices.Concat(storageSettings(), groupSettings(), connectorSettings(), ignoredSettings())
}

func storageSettings() []connect.Setting {
	settings := []connect.Setting{{
		Name: "internal.topics.automatic.creation.enable", Type: connect.SettingBool, Default: "true",
		Doc: "Create the three internal topics if they are missing.",
	}}
	for _, t := range []struct{ kind, contents, partitions string }{
		{"config", "the configurations of connectors", ""},
		{"offset", "the offsets of source connectors", "25"},
		{"status", "the states of connectors and tasks", "5"},
	} {
		prefix := t.kind + ".storage."
		settings = append(settings,
			connect.Setting{Name: prefix + "topic", Required: true, Doc: "The topic that stores " + t.contents + "."},
			connect.Setting{
				Name:    prefix + "replication.factor",
				Type:    connect.SettingInt,
				Default: "3",
				Min:     -1,
				Max:     math.MaxInt16,
				Doc:     "The replication factor with which the topic is created. -1 is the broker's default.",
			},
			connect.Setting{Name: prefix + "*", Doc: "Further settings with which the topic is created."})
		if t.partitions != "" {
			settings = append(settings, connect.Setting{
				Name: prefix + "partitions", Type: connect.SettingInt, Default: t.partitions, Min: -1,
				Doc: "The number of partitions with which the topic is created. -1 is the broker's default.",
			})
		}
	}
	return settings
}

func positive(name, defaultValue, doc string) connect.Setting {
	return connect.Setting{Name: name, Type: connect.SettingInt, Default: defaultValue, Min: 1, Doc: doc}
}

func enabled(name, doc string) connect.Setting {
	return connect.Setting{Name: name, Type: connect.SettingBool, Default: "true", Doc: doc}
}

// Differs from Kafka: session.timeout.ms and heartbeat.interval.ms default to 6 and 1 seconds instead of 10 and 3, and
// scheduled.rebalance.max.delay.ms is ignored. The tasks of a killed worker therefore move within 10 seconds.
func groupSettings() []connect.Setting {
	return []connect.Setting{
		{
			Name:     "group.id",
			Required: true,
			Doc:      "The name of the Connect cluster, which is also the name of its group.",
		},
		positive("session.timeout.ms", "6000", "The time without a heartbeat after which a worker loses its tasks."),
		positive("heartbeat.interval.ms", "1000", "The time between two heartbeats."),
		positive("rebalance.timeout.ms", "60000", "How long the group waits for a live worker to rejoin."),
	}
}

func connectorSettings() []connect.Setting {
	return []connect.Setting{
		{Name: "key.converter", Required: true, Doc: "The default class that serializes keys."},
		{Name: "value.converter", Required: true, Doc: "The default class that serializes values."},
		{
			Name: "header.converter", Default: "org.apache.kafka.connect.storage.SimpleHeaderConverter",
			Doc: "The default class that serializes header values.",
		},
		{Name: "key.converter.*"},
		{Name: "value.converter.*"},
		{Name: "header.converter.*"},
		{Name: "producer.*"},
		{Name: "consumer.*"},
		{Name: "admin.*"},
		{
			Name:    "exactly.once.source.support",
			Default: "disabled",
			Values:  []string{"disabled", "preparing", "enabled"},
			Doc:     "With enabled, sources write their records and offsets in transactions (KIP-618).",
		},
		positive("offset.flush.interval.ms", "60000", "The maximum time between two commits of a task's offsets."),
		positive("task.shutdown.graceful.timeout.ms", "5000", "How long a task may take to stop."),
		enabled("topic.creation.enable", "Allow source connectors to create their topics (KIP-158)."),
		enabled("topic.tracking.enable", "Record the topics that each connector uses (KIP-558)."),
		enabled("topic.tracking.allow.reset", "Allow requests that clear the recorded topics."),
		{
			Name: overridePolicyKey, Default: "All",
			Doc: "The client settings that a connector may override: All, None, Principal or Allowlist.",
		},
		{Name: overrideAllowlistKey, Type: connect.SettingList, Doc: "The client settings that Allowlist allows."},
		{Name: "config.providers", Type: connect.SettingList, Doc: "The names of the config providers."},
		{Name: "config.providers.*"},
		{
			Name: "moldau.connect.allowed.paths", Type: connect.SettingList,
			Doc: "The directories that connectors and config providers may use.",
		},
		{
			Name: "moldau.connect.allowed.buckets", Type: connect.SettingList,
			Doc: "The S3 buckets for which connectors may use the worker's own AWS credentials.",
		},
		positive("moldau.connect.max.connectors", "1000", "The maximum number of connectors in the Connect cluster."),
		positive("moldau.connect.max.tasks", "2000", "The maximum number of tasks in the Connect cluster."),
		positive("moldau.connect.restart.backoff.ms", "1000", "The delay before the first restart of a failed task."),
		positive("moldau.connect.restart.backoff.max.ms", "60000", "The maximum delay before a restart."),
	}
}

func ignoredSettings() (settings []connect.Setting) {
	for _, name := range []string{
		"connect.protocol", "scheduled.rebalance.max.delay.ms", "worker.sync.timeout.ms", "worker.unsync.backoff.ms",
		"inter.worker.*", "offset.flush.timeout.ms", "plugin.path", "plugin.discovery", "metrics.*", "metric.reporters",
		"internal.key.converter*", "internal.value.converter*",
	} {
		settings = append(settings, connect.Setting{Name: name, Support: connect.Ignored})
	}
	return settings
}

// ParseSettings checks the properties of a worker, which are those of Kafka's connect-distributed.properties. It does
// not check the keys that Declared lacks, such as bootstrap.servers and listeners. The error joins one
// *connect.SettingError for each mistake.
func ParseSettings(properties map[string]string) (*Settings, error) {
	unresolved, _ := connect.NewConfig(Declared(), properties) // The resolved values are checked below.
	providers, err := parseProviders(unresolved)
	if err != nil {
		return nil, err
	}
	properties, _, err = providers.unrestricted().resolve(properties)
	if err != nil {
		return nil, err
	}
	c, err := connect.NewConfig(Declared(), properties)
	if err != nil {
		return nil, err
	}
	s := &Settings{
		Settings:                parseTaskSettings(c, properties),
		Properties:              properties,
		ConfigTopic:             c.String("config.storage.topic"),
		ShutdownTimeout:         c.Millis("task.shutdown.graceful.timeout.ms"),
		configs:                 parseTopic(c, "config.storage.", 1),
		offsets:                 parseTopic(c, "offset.storage.", c.Int("offset.storage.partitions")),
		statuses:                parseTopic(c, "status.storage.", c.Int("status.storage.partitions")),
		canCreateInternalTopics: c.Bool("internal.topics.automatic.creation.enable"),
		sessionTimeout:          c.Millis("session.timeout.ms"),
		heartbeatInterval:       c.Millis("heartbeat.interval.ms"),
		rebalanceTimeout:        c.Millis("rebalance.timeout.ms"),
		tracksTopics:            c.Bool("topic.tracking.enable"),
		canResetTopics:          c.Bool("topic.tracking.allow.reset"),
		fencesTasks:             c.String("exactly.once.source.support") != "disabled",
		maxConnectors:           c.Int("moldau.connect.max.connectors"),
		maxTasks:                c.Int("moldau.connect.max.tasks"),
		providers:               providers,
		restartBackoff: backoff.Policy{
			Min: c.Millis("moldau.connect.restart.backoff.ms"), Max: c.Millis("moldau.connect.restart.backoff.max.ms"),
		},
	}
	s.allowedOverrides, err = parseOverridePolicy(c)
	if err = errors.Join(err, s.check()); err != nil {
		return nil, err
	}
	return s, nil
}

func (s *Settings) check() error {
	if s.heartbeatInterval >= s.sessionTimeout {
		return connect.Invalidf("heartbeat.interval.ms", "the value must be less than session.timeout.ms")
	}
	if s.configs.name == s.offsets.name || s.statuses.name == s.configs.name || s.statuses.name == s.offsets.name {
		return connect.Invalidf(
			"config.storage.topic",
			"the config, offset and status topics must have different names",
		)
	}
	return nil
}

func parseTaskSettings(c *connect.Config, properties map[string]string) task.Settings {
	converters := withPrefixes(properties, "key.converter", "value.converter", "header.converter")
	converters["header.converter"] = c.String("header.converter")
	clients := withPrefixes(properties, "producer.", "consumer.", "admin.")
	// These keys configure the REST server, and may hold the password of its key store.
	maps.DeleteFunc(clients, func(key, _ string) bool { return strings.HasPrefix(key, "admin.listeners") })
	return task.Settings{
		Environment: catalog.Environment{
			Converters:    converters,
			Files:         c.List("moldau.connect.allowed.paths"),
			Buckets:       c.List("moldau.connect.allowed.buckets"),
			IsExactlyOnce: c.String("exactly.once.source.support") == "enabled",
		},
		GroupID:             c.String("group.id"),
		OffsetsTopic:        c.String("offset.storage.topic"),
		OffsetFlushInterval: c.Millis("offset.flush.interval.ms"),
		CanCreateTopics:     c.Bool("topic.creation.enable"),
		Clients:             clients,
		ControlTopics: []string{
			c.String("config.storage.topic"), c.String("offset.storage.topic"), c.String("status.storage.topic"),
		},
	}
}

// withPrefixes returns the properties whose keys start with one of the prefixes.
func withPrefixes(properties map[string]string, prefixes ...string) map[string]string {
	selected := map[string]string{}
	for key, value := range properties {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) }) {
			selected[key] = value
		}
	}
	return selected
}

func parseTopic(c *connect.Config, prefix string, partitions int) topicSettings {
	configs := map[string]*string{}
	for key, value := range c.WithPrefix(prefix) {
		if key != "topic" && key != "partitions" && key != "replication.factor" {
			configs[key] = &value
		}
	}
	configs["cleanup.policy"] = new("compact")
	if configs["segment.bytes"] == nil {
		// Workers and tasks read these topics whole when they start, and compaction leaves out the active segment.
		configs["segment.bytes"] = new(strconv.Itoa(16 << 20))
	}
	return topicSettings{
		name: c.String(prefix + "topic"), partitions: int32(partitions),
		replicationFactor: int16(c.Int(prefix + "replication.factor")), configs: configs,
	}
}

const (
	overridePolicyKey    = "connector.client.config.override.policy"
	overrideAllowlistKey = "connector.client.config.override.allowlist"
)

func parseOverridePolicy(c *connect.Config) ([]string, error) {
	class := strings.TrimPrefix(c.String(overridePolicyKey), "org.apache.kafka.connect.connector.policy.")
	switch strings.TrimSuffix(class, "ConnectorClientConfigOverridePolicy") {
	case "All":
		return nil, nil
	case "None":
		return []string{}, nil
	case "Principal":
		return []string{"security.protocol", "sasl.mechanism", "sasl.jaas.config"}, nil
	case "Allowlist":
		return append([]string{}, c.List(overrideAllowlistKey)...), nil
	}
	return nil, connect.Invalidf(overridePolicyKey, "%q is not supported. Use All, None, Principal or Allowlist", class)
}
