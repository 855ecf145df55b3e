// Package otlp implements OtlpSourceConnector, a server for the OpenTelemetry protocol over HTTP.
//
// The package decodes requests as LogsData, MetricsData and TracesData. These have the same encoding as the requests of
// the collector services, whose Go packages would link gRPC.
package otlp

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	logs "go.opentelemetry.io/proto/otlp/logs/v1"
	metrics "go.opentelemetry.io/proto/otlp/metrics/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/fair"
	"moldau.dev/moldau/internal/connect/connectors/listener"
)

const (
	// requestTimeout limits the time to receive a request, and the time to write its records to Kafka.
	requestTimeout = 30 * time.Second
	// maxDecoded is the number of requests that may be in memory in decoded form, which is many times their size.
	maxDecoded = 2
	// maxExpansion limits the records of one request, as a multiple of max.request.bytes. Each record repeats its
	// resource, so a request of one kilobyte could otherwise become many gigabytes.
	maxExpansion = 64
)

// Plugins returns the OTLP connector.
func Plugins() []connect.Plugin {
	return []connect.Plugin{{
		Class: "moldau.connect.OtlpSourceConnector",
		Doc:   "Receives OpenTelemetry logs, metrics and traces over HTTP, and writes them to topics.",
		Settings: append([]connect.Setting{
			{Name: "logs.topic", Doc: "The topic for logs. Without it, logs are refused."},
			{Name: "metrics.topic", Doc: "The topic for metrics. It needs one of the OTLP formats."},
			{Name: "traces.topic", Doc: "The topic for traces. It needs one of the OTLP formats."},
			{
				Name: "format", Default: "structured", Values: []string{"structured", "otlp_proto", "otlp_json"},
				Doc: "With structured, each log record becomes a Kafka record with a schema. The OTLP formats keep " +
					"whole requests, for the Kafka receiver of the OpenTelemetry Collector.",
			},
			{
				Name: "max.request.bytes", Type: connect.SettingInt, Default: "4194304", Min: 1024, Max: 32 << 20,
				Doc: "The largest size of a request after decompression.",
			},
			{
				Name: "max.record.bytes", Type: connect.SettingInt, Default: "524288", Min: 128,
				Doc: "The largest size of a Kafka record before the converter. Larger requests are split.",
			},
		}, listener.Settings(4318, 1000)...),
		NewSource: newSource,
	}}
}

// signal is one kind of telemetry.
type signal struct {
	name, topic string
	newMessage  func() proto.Message
}

type source struct {
	*listener.Server
	// signals holds the signals that have a topic, by the path of their URL.
	signals map[string]signal
	// format is the encoding of raw records. It is nil for structured records.
	format                          *encoding
	maxRequestBytes, maxRecordBytes int
	schema                          *connect.Schema

	cluster connect.Cluster
	decoded *fair.Pool
}

func newSource(config *connect.Config) (connect.Source, error) {
	server, err := listener.New(config, "OTLP/HTTP")
	s := &source{
		Server: server, signals: map[string]signal{}, schema: logSchema(),
		decoded:         fair.NewPool(fair.Limit{Name: "decoded requests", Size: maxDecoded}),
		format:          map[string]*encoding{"otlp_proto": {}, "otlp_json": {isJSON: true}}[config.String("format")],
		maxRequestBytes: config.Int("max.request.bytes"), maxRecordBytes: config.Int("max.record.bytes"),
	}
	for name, newMessage := range map[string]func() proto.Message{
		"logs":    func() proto.Message { return new(logs.LogsData) },
		"metrics": func() proto.Message { return new(metrics.MetricsData) },
		"traces":  func() proto.Message { return new(trace.TracesData) },
	} {
		if topic := config.String(name + ".topic"); topic != "" {
			s.signals["/v1/"+name] = signal{name, topic, newMessage}
		}
	}
	return s, errors.Join(err, s.checkFormat(config))
}

func (s *source) checkFormat(config *connect.Config) error {
	switch {
	case len(s.signals) == 0:
		return connect.Invalidf("logs.topic", "set at least one of logs.topic, metrics.topic and traces.topic")
	case s.format == nil && config.String("metrics.topic")+config.String("traces.topic") != "":
		return connect.Invalidf("format", "only logs have a structured format. Use otlp_proto or otlp_json")
	case s.format != nil && !strings.Contains(config.WithPrefix("value.converter")[""], "ByteArray"):
		return connect.Invalidf("format", "the OTLP formats must be written unchanged. "+
			"Set value.converter=org.apache.kafka.connect.converters.ByteArrayConverter")
	}
	return nil
}

func (s *source) Open(ctx context.Context, task *connect.SourceTask) error {
	s.cluster = task.Cluster
	server := &http.Server{
		Handler: s, MaxHeaderBytes: 16 << 10, ErrorLog: slog.NewLogLogger(task.Logger.Handler(), slog.LevelWarn),
		ReadHeaderTimeout: listener.LoginTimeout, ReadTimeout: requestTimeout, WriteTimeout: 3 * requestTimeout,
		IdleTimeout: s.IdleTimeout,
		ConnContext: func(_ context.Context, accepted net.Conn) context.Context {
			conn := accepted.(*listener.Conn)
			return context.WithValue(conn.Context, clientKey{}, &client{Conn: conn})
		},
	}
	// Serve fails only when the task stops.
	return s.ServeListener(ctx, task, func(l net.Listener) { _ = server.Serve(l) })
}
