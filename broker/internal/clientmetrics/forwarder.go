package clientmetrics

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	common "go.opentelemetry.io/proto/otlp/common/v1"
	otlp "go.opentelemetry.io/proto/otlp/metrics/v1"
	resource "go.opentelemetry.io/proto/otlp/resource/v1"
	"google.golang.org/protobuf/proto"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

const (
	// What waits for the receiver; a push beyond is lost.
	maxQueuedBytes  = 16 << 20
	maxQueuedPushes = 4096
	// maxResources bounds those of a push, each of which grows by the broker's attributes. A client is one.
	maxResources = 64
	// batchBytes is the size from which a request takes no further push.
	batchBytes = 1 << 20

	postTimeout  = 10 * time.Second
	postAttempts = 4
	firstBackoff = time.Second
	maxBackoff   = 30 * time.Second
)

// Receiver is where metrics go, and from where.
type Receiver struct {
	// URL is the whole of it, mostly with the path /v1/metrics. Headers go with each request.
	URL       string
	Headers   map[string]string
	Transport http.RoundTripper
	NodeID    kafka.NodeID
	ClusterID string
}

// Forwarder posts pushes to a receiver of OTLP/HTTP, in Protobuf and gzip, in the order in which they came.
type Forwarder struct {
	receiver Receiver
	client   http.Client
	logger   *slog.Logger
	queue    chan []byte

	queuedBytes, forwarded, lost atomic.Int64
}

// NewForwarder returns one that queues until it is Run.
func NewForwarder(r Receiver, logger *slog.Logger) *Forwarder {
	// A redirect would take the headers, which are secrets, elsewhere.
	stay := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &Forwarder{
		receiver: r, logger: logger, queue: make(chan []byte, maxQueuedPushes),
		client: http.Client{Transport: r.Transport, Timeout: postTimeout, CheckRedirect: stay},
	}
}

// add changes data, and never waits. One goroutine at a time calls it.
func (f *Forwarder) add(data *otlp.MetricsData, c *Client) {
	if data.ResourceMetrics = merge(data.ResourceMetrics); len(data.ResourceMetrics) > maxResources {
		f.lost.Add(1)
		return
	}
	f.attribute(data, c)
	encoded, err := proto.Marshal(data)
	if err != nil || len(f.queue) == cap(f.queue) || f.queuedBytes.Load()+int64(len(encoded)) > maxQueuedBytes {
		f.lost.Add(1)
		return
	}
	f.queuedBytes.Add(int64(len(encoded)))
	f.queue <- encoded
}

// merge makes one of equal resources in a row: Java's client repeats its own for each metric.
func merge(resources []*otlp.ResourceMetrics) (merged []*otlp.ResourceMetrics) {
	for _, r := range resources {
		if n := len(merged) - 1; n >= 0 && merged[n].SchemaUrl == r.SchemaUrl && proto.Equal(merged[n].Resource, r.Resource) {
			merged[n].ScopeMetrics = append(merged[n].ScopeMetrics, r.ScopeMetrics...)
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}

// attribute says at each resource who has pushed it, in place of what the client says of that.
func (f *Forwarder) attribute(data *otlp.MetricsData, c *Client) {
	own := c.attributes()
	own["node_id"], own["cluster_id"] = fmt.Sprint(f.receiver.NodeID), f.receiver.ClusterID
	// Prometheus tells resources apart by these two alone.
	own["service.name"], own["service.instance.id"] = c.ID, c.InstanceID.String()
	var added []*common.KeyValue
	for _, key := range slices.Sorted(maps.Keys(own)) {
		value := &common.AnyValue_StringValue{StringValue: strings.ToValidUTF8(own[key], "\uFFFD")}
		added = append(added, &common.KeyValue{Key: key, Value: &common.AnyValue{Value: value}})
	}
	for _, r := range data.ResourceMetrics {
		said := slices.DeleteFunc(r.Resource.GetAttributes(), func(a *common.KeyValue) bool {
			_, taken := own[a.Key]
			return taken
		})
		r.Resource = &resource.Resource{Attributes: append(said, added...)}
	}
}

// Run posts until ctx ends; what is queued then is lost. It returns nil.
func (f *Forwarder) Run(ctx context.Context) error {
	defer f.client.CloseIdleConnections()
	for failing := false; ; {
		var batch []byte
		select {
		case <-ctx.Done():
			return nil
		case batch = <-f.queue:
		}
		// Messages in a row are one with the resources of all, and MetricsData has the
		// fields of ExportMetricsServiceRequest.
		pushes := int64(1)
		for ; len(batch) < batchBytes && len(f.queue) > 0; pushes++ {
			batch = append(batch, <-f.queue...)
		}
		err := f.deliver(ctx, batch)
		f.queuedBytes.Add(-int64(len(batch)))
		if err == nil {
			f.forwarded.Add(pushes)
		} else if f.lost.Add(pushes); !failing && ctx.Err() == nil {
			f.logger.Warn("Metrics of clients do not reach the OTLP receiver, and are dropped until they do", "error", err,
				"hint", "check that the receiver runs, and moldau.telemetry.otlp.url (HTTP, mostly port 4318 and /v1/metrics) and moldau.telemetry.otlp.headers")
		}
		failing = err != nil
	}
}

// deliver tries again where OTLP's specification says so.
func (f *Forwarder) deliver(ctx context.Context, batch []byte) error {
	body, err := compress.Compress(nil, compress.Gzip, compress.GzipMinLevel, batch)
	if err != nil {
		return err
	}
	for attempt := 0; ; attempt++ {
		after, again, err := f.post(ctx, body)
		if !again || attempt == postAttempts-1 || pause.For(ctx, min(max(after, firstBackoff<<attempt), maxBackoff)) != nil {
			return err
		}
	}
}

func (f *Forwarder) post(ctx context.Context, body []byte) (after time.Duration, again bool, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, f.receiver.URL, bytes.NewReader(body))
	if err != nil {
		return 0, false, err
	}
	for name, value := range f.receiver.Headers {
		req.Header.Set(name, value)
	}
	req.Header.Set("Content-Type", "application/x-protobuf")
	req.Header.Set("Content-Encoding", "gzip")
	resp, err := f.client.Do(req)
	if err != nil {
		return 0, true, err
	}
	defer func() { _ = resp.Body.Close() }()
	said, _ := io.ReadAll(io.LimitReader(resp.Body, 4096)) // The status decides.
	if resp.StatusCode/100 == 2 {
		return 0, false, nil
	}
	seconds, _ := strconv.Atoi(resp.Header.Get("Retry-After"))
	again = slices.Contains([]int{http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}, resp.StatusCode)
	return time.Duration(seconds) * time.Second, again, fmt.Errorf("%s answers %s: %.200q", req.URL.Host, resp.Status, said)
}
