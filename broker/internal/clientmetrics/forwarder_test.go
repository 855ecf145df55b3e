package clientmetrics

import (
	"compress/gzip"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/internal/base/bubble"
)

type receiverFunc func(*http.Request) int

func (f receiverFunc) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{
		StatusCode: f(r),
		Body:       http.NoBody,
		Header:     http.Header{"Retry-After": {"3"}, "Location": {"http://elsewhere"}},
	}, nil
}

func newForwardingManager(receive receiverFunc) (*Manager, *Forwarder) {
	f := NewForwarder(Receiver{URL: "http://receiver/v1/metrics", Transport: receive, NodeID: 3},
		slog.New(slog.DiscardHandler))
	return newManager(0, f), f
}

func TestForwardedMetricsIdentifyTheClient(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var got otlp.MetricsData
		m, f := newForwardingManager(func(r *http.Request) int {
			plain, _ := gzip.NewReader(r.Body)
			body, _ := io.ReadAll(plain)
			want(t, proto.Unmarshal(body, &got), nil)
			return http.StatusOK
		})
		newPusher(t, m).push(gauges(3)+gauge("unwanted"), "NONE")
		newPusher(t, m).push(gauges(1), "NONE")
		go f.Run(t.Context())
		synctest.Wait()
		attrs := map[string]string{}
		for _, a := range got.ResourceMetrics[0].Resource.Attributes {
			attrs[a.Key] += formatAttribute(a.Value)
		}
		want(t, []string{attrs["client_id"], attrs["principal"], attrs["node_id"], attrs["group.id"]},
			[]string{"app", "User:alice", "3", "g"})
		want(t, []int{len(got.ResourceMetrics), len(got.ResourceMetrics[0].ScopeMetrics), int(m.Snapshot().Forwarded)},
			[]int{2, 3, 2})
	})
}

func TestForwarderRetriesOnlyTransientErrors(t *testing.T) {
	for wanted, statuses := range map[string][]int{
		"[0s 3s] 1 0":        {429, 200},
		"[0s 3s 6s 10s] 0 1": {503, 502, 504, 503},
		"[0s] 0 1":           {400},
		"[0s 3s] 0 1":        {503, 307},
	} {
		bubble.Test(t, func(t *testing.T) {
			began, times := time.Now(), []time.Duration{}
			m, f := newForwardingManager(func(*http.Request) int {
				times = append(times, time.Since(began))
				return statuses[len(times)-1]
			})
			go f.Run(t.Context())
			newPusher(t, m).push(gauges(1), "NONE")
			time.Sleep(time.Hour)
			synctest.Wait()
			want(t, fmt.Sprint(times, m.Snapshot().Forwarded, m.Snapshot().Lost), wanted)
			want(t, f.queuedBytes.Load(), 0)
		})
	}
}

func TestFullForwardQueueDropsPushes(t *testing.T) {
	for room, payload := range map[int]string{
		16:              gauge("org." + strings.Repeat("x", 1_000_000)),
		maxQueuedPushes: gauges(1),
	} {
		m, _ := newForwardingManager(nil)
		for range room + 2 {
			newPusher(t, m).push(payload, "NONE")
		}
		want(t, m.Snapshot().Lost, 2)
	}
}

func TestOversizedPushIsDroppedInsteadOfQueued(t *testing.T) {
	var data otlp.MetricsData
	for i := range 10_000 {
		scopes := []*otlp.ScopeMetrics{{Metrics: []*otlp.Metric{{Name: "org.", Data: &otlp.Metric_Gauge{}}}}}
		data.ResourceMetrics = append(data.ResourceMetrics, &otlp.ResourceMetrics{
			SchemaUrl:    fmt.Sprint(i),
			ScopeMetrics: scopes,
		})
	}
	_, f := newForwardingManager(nil)
	f.add(&data, &Client{ID: strings.Repeat("x", 160)})
	want(t, []int64{f.queuedBytes.Load(), f.lost.Load()}, []int64{0, 1})
}
