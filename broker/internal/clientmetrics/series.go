package clientmetrics

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	common "go.opentelemetry.io/proto/otlp/common/v1"
	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
)

// Prefix starts the name of every metric that a client pushed. None of the broker's own metrics has this prefix.
const Prefix = "kafka_client_"

// These constants limit the number of labels and the size in bytes of one time series that a client pushes.
const (
	maxLabels      = 16
	maxSeriesBytes = 1024
)

// Series is one Prometheus time series that a client has pushed.
type Series struct {
	Name string
	// Labels holds valid, distinct label names, and Values holds the corresponding values. No two series have the same
	// name and labels.
	Labels, Values []string
	Value          float64
	// Counter indicates that the value is monotonically increasing.
	Counter bool
}

// seriesOf converts the data points of OTLP gauges and sums, the only metric types in KIP-714, to Prometheus time
// series. It converts at most limit points. omitted is the number of points that were skipped because they exceed the
// limit, are too large or are duplicates.
func seriesOf(data *otlp.MetricsData, c *Client, limit int) (all []Series, omitted int) {
	seen, instanceID := map[string]bool{}, c.InstanceID.String()
	add := func(r *otlp.ResourceMetrics, m *otlp.Metric, point *otlp.NumberDataPoint) bool {
		limit--
		if limit < 0 {
			return false
		}
		s, ok := newSeries(m, point, r.Resource.GetAttributes())
		key := fmt.Sprintf("%s%q%q", s.Name, s.Labels, s.Values)
		if !ok || seen[key] {
			return false
		}
		s.Labels = append(s.Labels, "client_id", "client_instance_id")
		s.Values = append(s.Values, c.ID, instanceID)
		seen[key] = true
		all = append(all, s)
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
		value := formatAttribute(a.Value)
		size += len(a.Key) + len(value)
		if size > maxSeriesBytes {
			return Series{}, false
		}
		// Prometheus reserves label names that begin with underscores, and treats an empty value as a missing label.
		label := strings.TrimLeft(sanitizeName(a.Key), "_0123456789")
		i, twice := slices.BinarySearch(s.Labels, label)
		if !twice && label != "" && value != "" && label != "client_id" && label != "client_instance_id" {
			s.Labels = slices.Insert(s.Labels, i, label)
			s.Values = slices.Insert(s.Values, i, value)
		}
	}
	s.Name = Prefix + sanitizeName(strings.TrimPrefix(m.Name, "org.apache.kafka."))
	// An OTLP data point has either a double or an integer value. The unset one is zero, so the sum is the value.
	s.Value = point.GetAsDouble() + float64(point.GetAsInt())
	s.Counter = m.GetSum().GetIsMonotonic() &&
		m.GetSum().GetAggregationTemporality() == otlp.AggregationTemporality_AGGREGATION_TEMPORALITY_CUMULATIVE
	return s, true
}

func sanitizeName(name string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r >= 'a' && r <= 'z', r >= 'A' && r <= 'Z', r >= '0' && r <= '9':
			return r
		}
		return '_'
	}, name)
}

// formatAttribute formats a scalar attribute value. It returns "" for other values.
func formatAttribute(v *common.AnyValue) string {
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
