package config

import (
	"net/url"
	"regexp"
	"strings"
	"time"
)

// TelemetrySettings configures how a broker handles the metrics that clients push (KIP-714).
type TelemetrySettings struct {
	TelemetryMaxBytes      int               // telemetry.max.bytes
	MetricsMaxClientSeries int               // moldau.metrics.max.client.series
	TelemetryURL           string            // moldau.telemetry.otlp.url; empty disables forwarding.
	TelemetryHeaders       map[string]string // moldau.telemetry.otlp.headers, by header name; the values are secrets.
}

func (b *Broker) setTelemetry(v values) error {
	b.TelemetrySettings = TelemetrySettings{
		TelemetryMaxBytes:      v.int("telemetry.max.bytes"),
		MetricsMaxClientSeries: v.int("moldau.metrics.max.client.series"),
		TelemetryURL:           v.text("moldau.telemetry.otlp.url"),
		TelemetryHeaders:       map[string]string{},
	}
	const key = "moldau.telemetry.otlp.headers"
	headers, _ := b.Value(key)
	for pair := range strings.FieldsFuncSeq(headers, func(r rune) bool { return r == ',' }) {
		name, escaped, ok := strings.Cut(pair, "=")
		value, err := url.PathUnescape(escaped)
		name = strings.TrimSpace(name)
		if !ok || name == "" || err != nil {
			return withKey(messageError("%s: expected comma-separated name=value pairs; "+
				"in a value, write a comma as %%2C and a percent sign as %%25", key), key)
		}
		b.TelemetryHeaders[name] = strings.TrimSpace(value)
	}
	return nil
}

// ClientMetrics is a client-metrics subscription (KIP-714).
type ClientMetrics struct {
	MetricPrefixes []string      // The subscription's key "metrics" lists the prefixes of the requested metric names.
	PushInterval   time.Duration // The subscription's key "interval.ms" sets how often clients push their metrics.
	// ClientPatterns selects the clients that the subscription applies to. It is the "match" setting, parsed by
	// ParseClientMatch.
	ClientPatterns map[string]*regexp.Regexp
}

// ResolveClientMetrics parses the values of a subscription and fills in the defaults. It returns an error if a value is
// invalid.
func ResolveClientMetrics(subscription map[string]string) (*ClientMetrics, error) {
	parsed, err := clientMetricsDef.parseAll(subscription)
	if err != nil {
		return nil, err
	}
	v := values(parsed)
	for _, k := range clientMetricsDef.keys {
		if v[k.Name] == nil {
			v[k.Name] = k.Default
		}
	}
	s := &ClientMetrics{MetricPrefixes: v.list("metrics"), PushInterval: v.duration("interval.ms", time.Millisecond)}
	s.ClientPatterns, err = ParseClientMatch(v.list("match"))
	return s, err
}
