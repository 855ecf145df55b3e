package node

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
)

func (n *testNode) subscribeToClients(op kmsg.IncrementalAlterConfigOp) {
	n.t.Helper()
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeClientMetrics, ResourceName: "apps",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "metrics", Op: op, Value: new("*")},
			{Name: "interval.ms", Op: op, Value: new("100")},
			{Name: "match", Op: op, Value: new("client_id=app")},
		},
	}}}
	resp, err := req.RequestWith(n.t.Context(), n.client(kgo.DisableClientMetrics()))
	if err != nil || resp.Resources[0].ErrorCode != 0 {
		n.t.Fatal(resp, err)
	}
	if err := n.meta.metadata.WaitPublished(n.t.Context()); err != nil {
		n.t.Fatal(err)
	}
}

func TestTelemetryAPIsAreAdvertisedWhileSubscriptionExists(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	want := func(advertised bool) {
		t.Helper()
		resp, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), n.client(kgo.DisableClientMetrics()))
		if err != nil || advertised != slices.ContainsFunc(resp.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
			return k.ApiKey == kmsg.PushTelemetry.Int16()
		}) {
			t.Fatalf("want advertised: %t; error: %v", advertised, err)
		}
	}
	want(false)
	n.subscribeToClients(kmsg.IncrementalAlterConfigOpSet)
	want(true)
	n.restart()
	want(true)
	n.subscribeToClients(kmsg.IncrementalAlterConfigOpDelete)
	want(false)
}

func TestClientMetricsAreExportedAndForwarded(t *testing.T) {
	t.Parallel()
	var authorization atomic.Value
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		authorization.Store(r.Header.Get("Authorization"))
	}))
	t.Cleanup(receiver.Close)
	n := startNode(t, "moldau.http.listener=localhost:0", "moldau.telemetry.otlp.url="+receiver.URL,
		"moldau.telemetry.otlp.headers=Authorization=Basic%20YQ==")
	n.subscribeToClients(kmsg.IncrementalAlterConfigOpSet)
	n.createTopic("t", 1, nil)
	if err := n.client(kgo.ClientID("app")).ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	must.Eventually(t, "the client's metrics are exported and forwarded", func() bool {
		return authorization.Load() == "Basic YQ==" &&
			slices.Contains(n.scrape().values("kafka_client_producer_connection_creation_total", "client_id"), "app")
	})
}
