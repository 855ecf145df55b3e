package clientmetrics

import (
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kmsg"
	common "go.opentelemetry.io/proto/otlp/common/v1"
	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
	resource "go.opentelemetry.io/proto/otlp/resource/v1"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

func want[T any](t *testing.T, got, wanted T) {
	t.Helper()
	if diff := cmp.Diff(wanted, got); diff != "" {
		t.Errorf("(-want, +got):\n%s", diff)
	}
}

func wantCode(t *testing.T, err error, name string) {
	t.Helper()
	want(t, protocol.ErrorName(protocol.Code(err)), name)
}

// subscriptions parses subscriptions from lines of the form "metrics interval match".
func subscriptions(lines ...string) (all []*config.ClientMetrics) {
	for _, line := range lines {
		words := append(strings.Fields(line), "")
		s, _ := config.ResolveClientMetrics(map[string]string{
			"metrics":     words[0],
			"interval.ms": words[1],
			"match":       words[2],
		})
		all = append(all, s)
	}
	return all
}

func newManager(maxSeries int, f *Forwarder) *Manager {
	m := New(Options{MaxBytes: 1 << 20, MaxSeries: maxSeries, Forwarder: f, Logger: slog.New(slog.DiscardHandler)})
	m.SetSubscriptions(subscriptions("org. 1000"))
	return m
}

func attributes(pairs ...string) (all []*common.KeyValue) {
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		all = append(all, &common.KeyValue{
			Key:   key,
			Value: &common.AnyValue{Value: &common.AnyValue_StringValue{StringValue: value}},
		})
	}
	return all
}

// gauge returns a PushTelemetry payload with one gauge metric. Several such payloads can be concatenated into one.
func gauge(name string, labels ...string) string {
	point := &otlp.NumberDataPoint{Attributes: attributes(labels...), Value: &otlp.NumberDataPoint_AsInt{AsInt: 7}}
	encoded, _ := proto.Marshal(&otlp.MetricsData{ResourceMetrics: []*otlp.ResourceMetrics{{
		Resource: &resource.Resource{Attributes: attributes("group.id=g", "client_id=forged")},
		ScopeMetrics: []*otlp.ScopeMetrics{{
			Metrics: []*otlp.Metric{{
				Name: name,
				Data: &otlp.Metric_Gauge{Gauge: &otlp.Gauge{DataPoints: []*otlp.NumberDataPoint{point}}},
			}},
		}},
	}}})
	return string(encoded)
}

func gauges(n int) string {
	var all strings.Builder
	for i := range n {
		all.WriteString(gauge(fmt.Sprint("org.", i)))
	}
	return all.String()
}

// pusher is a test client that has fetched its subscription.
type pusher struct {
	Client
	kmsg.PushTelemetryRequest
	t *testing.T
	m *Manager
}

func newPusher(t *testing.T, m *Manager) *pusher {
	p := &pusher{Client: Client{ID: "app", Principal: "User:alice"}, t: t, m: m}
	p.subscribe("NONE")
	return p
}

func (p *pusher) subscribe(code string) {
	p.t.Helper()
	resp, err := p.m.Subscribe(p.Client)
	wantCode(p.t, err, code)
	if err == nil {
		p.InstanceID, p.SubscriptionID = resp.ClientInstanceID, resp.SubscriptionID
	}
}

func (p *pusher) push(payload, code string) {
	p.t.Helper()
	p.Metrics, _ = compress.Compress(nil, compress.Codec(p.CompressionType), compress.DefaultLevel, []byte(payload))
	wantCode(p.t, p.m.Push(p.t.Context(), p.Client, &p.PushTelemetryRequest), code)
}

func TestMatchingSubscriptionsAreMerged(t *testing.T) {
	all := subscriptions("b,a 2000 client_id=app.*",
		"a,c 1000 client_id=app-1,client_source_port=1", "* 900000 client_id=.*all")
	for id, wanted := range map[string]string{
		"other":   "[] 5m0s",
		"my-app":  "[] 5m0s",
		"app-12":  "[a b] 2s",
		"app-1":   "[a b c] 1s",
		"all":     "[*] 5m0s",
		"app-all": "[*] 2s",
	} {
		s := subscriptionFor(&Client{ID: id, Port: "1"}, all)
		want(t, fmt.Sprint(s.prefixes, s.interval), wanted)
	}
}

func TestClientInstanceLifecycle(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const early = "THROTTLING_QUOTA_EXCEEDED"
		m := newManager(10, nil)
		p := newPusher(t, m)
		p.subscribe(early)
		p.push(gauges(1), "NONE")
		time.Sleep(999 * time.Millisecond)
		p.push(gauges(1), early)
		time.Sleep(time.Millisecond)
		p.push(gauges(2), "NONE")
		want(t, m.series, 2)

		impostor, elsewhere := *p, *p
		impostor.Principal = "User:eve"
		impostor.Terminating = true
		elsewhere.m = newManager(10, nil)
		impostor.push("", "INVALID_REQUEST")
		elsewhere.push(gauges(1), "NONE")

		m.SetSubscriptions(subscriptions("* 60000"))
		p.push(gauges(1), "UNKNOWN_SUBSCRIPTION_ID")
		want(t, m.series, 0)
		p.subscribe("NONE")
		p.CompressionType = 5
		p.push("", "UNSUPPORTED_COMPRESSION_TYPE")
		p.subscribe("NONE")
		p.Port = "2"
		p.subscribe("NONE")
		p.CompressionType = 0
		p.push("nonsense", "INVALID_RECORD")
		p.Terminating = true
		p.push(gauges(1), "NONE")
		p.push(gauges(1), "INVALID_REQUEST")
		time.Sleep(minInstanceTTL)
		want(t, len(m.Snapshot().Reports), 1)
		time.Sleep(time.Second)
		want(t, m.Snapshot(), Snapshot{})
		want(t, m.series, 0)
	})
}

func TestPushSizeLimitAppliesToEveryCodec(t *testing.T) {
	for codec := range int8(compress.Zstd + 1) {
		m := newManager(10, nil)
		p := newPusher(t, m)
		p.CompressionType = codec
		p.push(gauges(3), "NONE")
		want(t, m.series, 3)
		p.Terminating = true
		p.push(gauge(strings.Repeat("x", 1<<20)), "TELEMETRY_TOO_LARGE")
	}
}

func TestPushedMetricNamesAndLabelsAreSanitized(t *testing.T) {
	m := newManager(10, nil)
	p := newPusher(t, m)
	p.push(gauge("org.apache.kafka.a-b", "__name__=x", "1=y", "a.b=1", "a-b=2", "none=")+
		gauge("org.apache.kafka.a.b", "a_b=1", "name__=x")+
		gauge("unwanted")+gauge("org.long", "a="+strings.Repeat("x", maxSeriesBytes))+
		gauge("org.wide", make([]string, maxLabels)...), "NONE")
	want(t, m.Snapshot().Reports, []Report{{Client: p.Client, Omitted: 3, Series: []Series{{
		Name:   "kafka_client_a_b",
		Value:  7,
		Labels: []string{"a_b", "group_id", "name__", "client_id", "client_instance_id"},
		Values: []string{"1", "g", "x", "app", p.InstanceID.String()},
	}}}})
}

func TestNumberOfTimeSeriesAndClientsIsLimited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m := newManager(maxSeriesPerInstance+5, nil)
		first := newPusher(t, m)
		first.push(gauges(maxSeriesPerInstance+100), "NONE")
		newPusher(t, m).push(gauges(8), "NONE")
		for range maxInstances + 1000 {
			m.Subscribe(Client{})
		}
		time.Sleep(time.Second)
		first.push(gauges(maxSeriesPerInstance+10), "NONE")
		s := m.Snapshot()
		want(t, []int{s.Instances, len(s.Reports), s.Omitted, m.series}, []int{
			maxInstances, 2, 13, maxSeriesPerInstance + 5,
		})
	})
}

// A PushTelemetry payload with many empty Protobuf messages compresses to a few hundred bytes. Decoding it must not
// allocate much memory.
func TestDecodingManyEmptyMessagesUsesBoundedMemory(t *testing.T) {
	for name, path := range map[string][]protowire.Number{"resources": nil, "points of a histogram": {10, 2, 2, 1}} {
		payload := []byte(strings.Repeat("\x0a\x00", 500_000))
		for _, field := range path {
			payload = protowire.AppendBytes(protowire.AppendTag(nil, field, protowire.BytesType), payload)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		newPusher(t, newManager(10, nil)).push(string(payload), "TELEMETRY_TOO_LARGE")
		runtime.ReadMemStats(&after)
		if after.TotalAlloc-before.TotalAlloc > 10<<20 {
			t.Errorf("%s: %d MiB", name, (after.TotalAlloc-before.TotalAlloc)>>20)
		}
	}
}

func TestPushIsThrottledWhileDecoderIsBusy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		m, began := newManager(10, nil), time.Now()
		m.decoding <- struct{}{}
		time.AfterFunc(time.Second, func() { <-m.decoding })
		p := newPusher(t, m)
		p.push(gauges(1), "THROTTLING_QUOTA_EXCEEDED")
		want(t, time.Since(began), 50*time.Millisecond)
		time.Sleep(time.Second)
		p.subscribe("NONE")
		p.push(gauges(1), "NONE")
	})
}

func TestCountersMissingFromPushAreKeptButGaugesAreDropped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var data otlp.MetricsData
		proto.Unmarshal([]byte(gauge("org.total")), &data)
		metric := data.ResourceMetrics[0].ScopeMetrics[0].Metrics[0]
		metric.Data = &otlp.Metric_Sum{Sum: &otlp.Sum{
			DataPoints:             metric.GetGauge().DataPoints,
			IsMonotonic:            true,
			AggregationTemporality: otlp.AggregationTemporality_AGGREGATION_TEMPORALITY_CUMULATIVE,
		}}
		counter, _ := proto.Marshal(&data)
		p, got := newPusher(t, newManager(10, nil)), []int{}
		for _, payload := range []string{string(counter) + gauges(3), gauges(2), "", string(counter)} {
			p.push(payload, "NONE")
			got = append(got, p.m.series)
			time.Sleep(time.Second)
		}
		want(t, got, []int{4, 3, 1, 1})
	})
}
