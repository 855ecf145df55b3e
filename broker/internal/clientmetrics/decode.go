package clientmetrics

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"moldau.dev/moldau/internal/kafka/compress"
)

const (
	maxDepth = 16
	// elementBytes is what an element of a list counts as at least. An empty one is two bytes in a
	// push, next to none compressed, and up to 200 decoded.
	elementBytes = 16
)

// decode gives of a push what the subscription wants.
func decode(req *kmsg.PushTelemetryRequest, s *subscription, maxBytes int) (*otlp.MetricsData, error) {
	var plain []byte
	var err error
	if len(req.Metrics) > maxBytes {
		err = compress.ErrTooLarge
	} else if len(req.Metrics) > 0 && len(s.prefixes) > 0 {
		plain, err = compress.Decompress(nil, compress.Codec(req.CompressionType), req.Metrics, maxBytes)
	}
	data := new(otlp.MetricsData)
	if errors.Is(err, compress.ErrTooLarge) || elements(plain, data.ProtoReflect().Descriptor(), maxDepth) > maxBytes/elementBytes {
		return nil, fmt.Errorf("they take more than %d bytes; subscribe to fewer, or raise telemetry.max.bytes: %w", maxBytes, kerr.TelemetryTooLarge)
	}
	if err == nil {
		err = proto.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: maxDepth}.Unmarshal(plain, data)
	}
	if err != nil {
		return nil, fmt.Errorf("they are no OTLP (%w); upgrade the client, or set enable.metrics.push=false in it: %w", err, kerr.InvalidRecord)
	}
	data.ResourceMetrics = slices.DeleteFunc(data.ResourceMetrics, func(r *otlp.ResourceMetrics) bool {
		r.ScopeMetrics = slices.DeleteFunc(r.ScopeMetrics, func(scope *otlp.ScopeMetrics) bool {
			scope.Metrics = slices.DeleteFunc(scope.Metrics, func(m *otlp.Metric) bool { return m.Data == nil || !s.wants(m.Name) })
			return len(scope.Metrics) == 0
		})
		return len(r.ScopeMetrics) == 0
	})
	return data, nil
}

// elements counts those of all lists in an encoded message, as far as it can be decoded.
func elements(encoded []byte, message protoreflect.MessageDescriptor, depth int) (n int) {
	for message != nil && depth > 0 && len(encoded) > 0 {
		number, kind, size := protowire.ConsumeField(encoded)
		if size < 0 {
			break
		}
		if field := message.Fields().ByNumber(number); field != nil && kind == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(encoded)
			inner, _ := protowire.ConsumeBytes(encoded[tagSize:])
			if n += elements(inner, field.Message(), depth-1); field.IsList() {
				n++
			}
		}
		encoded = encoded[size:]
	}
	return n
}
