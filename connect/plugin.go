package connect

import "context"

// Plugin describes a connector, a converter, a transform or a predicate. Exactly one of its constructors must be set.
//
// A constructor receives a configuration that matches Settings. It checks the settings against each other, and returns
// a *SettingError for a mistake. It must not connect to anything or start a goroutine, because the worker also calls it
// only to validate a configuration.
type Plugin struct {
	// Class is the name by which configurations select the plug-in, such as com.example.WeatherSourceConnector. As in
	// Kafka, the part after the last dot also works, with or without a suffix such as Connector.
	Class string
	// TaskClass is the class of the tasks in the equivalent Java connector, if there is one. It is stored with the
	// task configurations, so that a Java worker can take over.
	TaskClass string
	// Doc describes the plug-in in one sentence.
	Doc      string
	Settings []Setting
	// HasOneTask is true if the connector cannot divide its work, and so ignores tasks.max.
	HasOneTask bool
	// IsExactlyOnce is true for a source that continues exactly after its offsets, and for a sink that does not repeat
	// writes after a crash. A source must set it to accept exactly.once.support=required.
	IsExactlyOnce bool
	// DefaultConverter, if not empty, is the class of the key, value and header converters that a configuration does
	// not name. It replaces the worker's defaults, for a connector whose data makes sense in only one format.
	DefaultConverter string
	// TakesSnapshots reports whether a source with this configuration handles SourceTask.SnapshotRequests. Claims names
	// a resource that only one connector may use, such as "the queue jobs on example.com", or returns "". The worker
	// rejects a second connector with the same claim.
	//
	// Both may be nil. The worker calls them in its own process, and does not resolve references to config providers
	// for them. They must only read the configuration, and a claim must not contain a secret.
	TakesSnapshots func(*Config) bool
	Claims         func(*Config) string

	NewSource    func(*Config) (Source, error)
	NewSink      func(*Config) (Sink, error)
	NewTransform func(*Config) (Transform, error)
	NewPredicate func(*Config) (Predicate, error)
	NewConverter func(*Config, ConverterOptions) (Converter, error)
}

// ConverterOptions tells a converter how it is used.
type ConverterOptions struct {
	// IsKey is true if the converter serializes keys.
	IsKey bool
	// Registry sends a request to the worker's own schema registry with the permissions of the connector's creator, and
	// decodes the JSON response into out. target is the path and query. Registry is nil if the worker has no registry.
	Registry func(ctx context.Context, method, target string, body []byte, out any) error
	// IsDryRun is true if the converter must not register schemas.
	IsDryRun bool
}
