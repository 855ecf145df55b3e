package clientmetrics

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	common "go.opentelemetry.io/proto/otlp/common/v1"
	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
)

// Prefix begins the name of every Series, and of none of the broker's own metrics.
const Prefix = "kafka_client_"

// Bounds of one series, of what the client has said.
const (
	maxLabels      = 16
	maxSeriesBytes = 1024
)

// Series is one value of a client, in the terms of Prometheus.
type Series struct {
	Name string
	// Labels are valid and distinct names, and Values theirs. No two series have the same name and labels.
	Labels, Values []string
	Value          float64
	// Counter says that the value only grows.
	Counter bool
}

// seriesOf makes series of the first points, at most limit, of gauges and sums, which are all that
// KIP-714 defines. omitted counts the others, and those that are too large or there twice.
func seriesOf(data *otlp.MetricsData, c *Client, limit int) (all []Series, omitted int) {
	seen, instanceID := map[string]bool{}, c.InstanceID.String()
	add := func(r *otlp.ResourceMetrics, m *otlp.Metric, point *otlp.NumberDataPoint) bool {
		if limit--; limit < 0 {
			return false
		}
		s, ok := newSeries(m, point, r.Resource.GetAttributes())
		key := fmt.Sprintf("%s%q%q", s.Name, s.Labels, s.Values)
		if !ok || seen[key] {
			return false
		}
		s.Labels, s.Values = append(s.Labels, "client_id", "client_instance_id"), append(s.Values, c.ID, instanceID)
		seen[key], all = true, append(all, s)
		return true
	}
	for _, r := range data.ResourceMetrics {
		for _, scope := range r.ScopeMetrics {
			for _, m := range scope.Metrics {
				for _, point := range slices.Concat(m.GetGauge().GetDataPoints(), m.GetSum().GetDataPoints()) {
					if !add(r, m, point) {
						omitted++
					}
				}
			}
		}
	}
	return all, omitted
}

func newSeries(m *otlp.Metric, point *otlp.NumberDataPoint, resource []*common.KeyValue) (s Series, ok bool) {
	size := len(m.Name)
	if size > maxSeriesBytes || len(point.Attributes)+len(resource) > maxLabels {
		return Series{}, false
	}
	for _, a := range slices.Concat(point.Attributes, resource) {
		value := text(a.Value)
		if size += len(a.Key) + len(value); size > maxSeriesBytes {
			return Series{}, false
		}
		// Prometheus keeps names that begin with underscores to itself, and takes an empty value for none.
		label := strings.TrimLeft(identifier(a.Key), "_0123456789")
		if i, twice := slices.BinarySearch(s.Labels, label); !twice && label != "" && value != "" && label != "client_id" && label != "client_instance_id" {
			s.Labels, s.Values = slices.Insert(s.Labels, i, label), slices.Insert(s.Values, i, value)
		}
	}
	s.Name = Prefix + identifier(strings.TrimPrefix(m.Name, "org.apache.kafka."))
	s.Value = point.GetAsDouble() + float64(point.GetAsInt()) // One of them is there.
	s.Counter = m.GetSum().GetIsMonotonic() && m.GetSum().GetAggregationTemporality() == otlp.AggregationTemporality_AGGREGATION_TEMPORALITY_CUMULATIVE
	return s, true
}

func identifier(name string) string {
	return strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, name)
}

// text is empty for a value that is no scalar.
func text(v *common.AnyValue) string {
	switch scalar := v.GetValue().(type) {
	case *common.AnyValue_IntValue:
		return strconv.FormatInt(scalar.IntValue, 10)
	case *common.AnyValue_DoubleValue:
		return strconv.FormatFloat(scalar.DoubleValue, 'g', -1, 64)
	case *common.AnyValue_BoolValue:
		return strconv.FormatBool(scalar.BoolValue)
	default:
		return v.GetStringValue()
	}
}
