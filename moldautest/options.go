package moldautest

import (
	"log/slog"
	"slices"
)

// Option configures [Start] and [StartCluster].
type Option func(*options)

type options struct {
	config         []string
	topics         []topic
	tempDir        bool
	virtualNetwork bool
	logger         *slog.Logger
	racks          []string
}

type topic struct {
	name       string
	partitions int
	config     []string
}

// WithTopic creates a topic at the start. Each element of config is a topic setting of the form key=value.
func WithTopic(name string, partitions int, config ...string) Option {
	return func(o *options) {
		o.topics = append(o.topics, topic{name, partitions, slices.Clone(config)})
	}
}

// WithConfig sets broker settings. Each has the form key=value, with a key of Kafka's server.properties. If a key is
// set more than once, the last value wins.
func WithConfig(settings ...string) Option {
	return func(o *options) { o.config = append(o.config, settings...) }
}

// WithTempDir stores the data in t.TempDir instead of in memory. Use it if the test inspects the files or has more data
// than fits in memory.
func WithTempDir() Option { return func(o *options) { o.tempDir = true } }

// WithVirtualNetwork serves clients over an in-memory network instead of TCP. Clients must dial with
// Broker.DialContext. This option is required inside testing/synctest, because virtual time does not advance while a
// goroutine waits for a real socket.
func WithVirtualNetwork() Option { return func(o *options) { o.virtualNetwork = true } }

// WithLogger sends the broker's log to the given logger instead of the test's output.
func WithLogger(logger *slog.Logger) Option { return func(o *options) { o.logger = logger } }

// WithRacks assigns the brokers of a cluster to the given racks in round-robin order. The replicas of a partition are
// then spread across racks. To let consumers with a client.rack fetch from their own rack, also set
// replica.selector.class.
func WithRacks(racks ...string) Option { return func(o *options) { o.racks = slices.Clone(racks) } }
