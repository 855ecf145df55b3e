package metrics

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/twmb/franz-go/pkg/kmsg"
	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/broker/internal/clientmetrics"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestBrokerMetricsDoNotUseClientMetricPrefix(t *testing.T) {
	for _, m := range metrics {
		for _, a := range append(m.aliases(), alias{name: m.Name()}) {
			if strings.HasPrefix(a.name, clientmetrics.Prefix) {
				t.Error(a.name)
			}
		}
	}
}

// A single line that Prometheus cannot parse would fail the whole scrape.
func FuzzPushedMetricsCanBeScraped(f *testing.F) {
	var seed otlp.MetricsData
	if err := prototext.Unmarshal([]byte(`resource_metrics {
		resource { attributes { key: "a-b" value { int_value: 1 } } }
		scope_metrics {
			metrics { name: "x.y" gauge {
				data_points { as_double: nan attributes { key: "a.b" value { string_value: "\"\n\\" } } }
				data_points {} } }
			metrics { name: "x-y" sum { is_monotonic: true aggregation_temporality: 2 data_points { as_int: 3 } } }
			metrics { name: "é\n" gauge { data_points { attributes { key: "__name__" value { bool_value: true } } } } }
			metrics { name: "h" histogram { data_points { count: 1 } } }
		} }`), &seed); err != nil {
		f.Fatal(err)
	}
	plain, _ := proto.Marshal(&seed)
	for codec := range compress.Zstd + 1 {
		packed, _ := compress.Compress(nil, codec, compress.DefaultLevel, plain)
		f.Add(packed, int8(codec), "app\xff\"")
	}
	f.Fuzz(func(t *testing.T, payload []byte, codec int8, clientID string) {
		logger := slog.New(slog.DiscardHandler)
		m := clientmetrics.New(clientmetrics.Options{
			MaxBytes:  1 << 16,
			MaxSeries: 100,
			Logger:    logger,
			Forwarder: clientmetrics.NewForwarder(clientmetrics.Receiver{}, logger),
		})
		m.SetSubscriptions([]*config.ClientMetrics{{MetricPrefixes: []string{"*"}}})
		s, _ := m.Subscribe(clientmetrics.Client{ID: clientID})
		m.Push(t.Context(), clientmetrics.Client{ID: clientID, InstanceID: s.ClientInstanceID},
			&kmsg.PushTelemetryRequest{SubscriptionID: s.SubscriptionID, CompressionType: codec, Metrics: payload})
		var text bytes.Buffer
		e := newExposition(&text)
		writeClients(e, m.Snapshot())
		e.flush()
		parser := expfmt.NewTextParser(model.LegacyValidation)
		families, err := parser.TextToMetricFamilies(bytes.NewReader(text.Bytes()))
		if err != nil || m.Snapshot().Lost > 0 ||
			codec == 0 && bytes.Equal(payload, plain) && len(families["kafka_client_x_y"].GetMetric()) != 2 {
			t.Fatalf("%v\n%s", err, &text)
		}
		seen := map[string]bool{}
		for line := range strings.Lines(text.String()) {
			series := line[:strings.LastIndex(line, " ")]
			if seen[series] {
				t.Fatalf("duplicate series: %s", series)
			}
			seen[series] = true
		}
	})
}
