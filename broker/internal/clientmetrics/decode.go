package clientmetrics

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/internal/base/protocount"
	"moldau.dev/moldau/internal/kafka/compress"
)

const (
	maxDepth = 16
	// elementBytes is the minimum size in bytes that is assumed for each element of a repeated Protobuf field when
	// telemetry.max.bytes is checked. The encoded size alone would not limit memory use: an empty element is only two
	// bytes, but needs up to 200 bytes of memory after decoding.
	elementBytes = 16
)

// decode decompresses and decodes a push, and returns only the metrics that the subscription requests.
func decode(req *kmsg.PushTelemetryRequest, s *subscription, maxBytes int) (*otlp.MetricsData, error) {
	var plain []byte
	var err error
	if len(req.Metrics) > maxBytes {
		err = compress.ErrTooLarge
	} else if len(req.Metrics) > 0 && len(s.prefixes) > 0 {
		plain, err = compress.Decompress(nil, compress.Codec(req.CompressionType), req.Metrics, maxBytes)
	}
	data := new(otlp.MetricsData)
	if errors.Is(err, compress.ErrTooLarge) ||
		protocount.Elements(plain, data.ProtoReflect().Descriptor(), maxDepth) > maxBytes/elementBytes {
		return nil, fmt.Errorf(
			"the metrics exceed %d bytes; subscribe to fewer metrics, or raise telemetry.max.bytes: %w",
			maxBytes, kerr.TelemetryTooLarge)
	}
	if err == nil {
		err = proto.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: maxDepth}.Unmarshal(plain, data)
	}
	if err != nil {
		return nil, fmt.Errorf(
			"the metrics are not valid OTLP (%w); upgrade the client, or set enable.metrics.push=false in it: %w",
			err, kerr.InvalidRecord)
	}
	data.ResourceMetrics = slices.DeleteFunc(data.ResourceMetrics, func(r *otlp.ResourceMetrics) bool {
		r.ScopeMetrics = slices.DeleteFunc(r.ScopeMetrics, func(scope *otlp.ScopeMetrics) bool {
			scope.Metrics = slices.DeleteFunc(scope.Metrics, func(m *otlp.Metric) bool {
				return m.Data == nil || !s.includes(m.Name)
			})
			return len(scope.Metrics) == 0
		})
		return len(r.ScopeMetrics) == 0
	})
	return data, nil
}
