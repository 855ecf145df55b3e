package clientmetrics

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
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

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
)

const (
	// These constants limit the queue of client metrics that wait to be sent to the OTLP receiver. Metrics that do not
	// fit are dropped.
	maxQueuedBytes  = 16 << 20
	maxQueuedPushes = 4096
	// maxResources limits the OTLP resources in a push, because the broker adds attributes to each one. A client
	// normally sends a single resource.
	maxResources = 64
	// batchBytes is the target size in bytes of a request to the OTLP receiver. The forwarder combines queued client
	// payloads until a request reaches this size.
	batchBytes = 1 << 20

	postTimeout  = 10 * time.Second
	postAttempts = 4
	firstBackoff = time.Second
	maxBackoff   = 30 * time.Second
)

// Receiver describes the OTLP endpoint that metrics are forwarded to, and the broker that sends them.
type Receiver struct {
	// URL is the complete endpoint URL, usually with the path /v1/metrics. Headers are sent with each request.
	URL       string
	Headers   map[string]string
	Transport http.RoundTripper
	NodeID    kafka.NodeID
	ClusterID string
}

// Forwarder posts pushed metrics to an OTLP/HTTP receiver as gzip-compressed Protobuf, in the order of their arrival.
type Forwarder struct {
	receiver Receiver
	client   http.Client
	logger   *slog.Logger
	queue    chan []byte

	queuedBytes, forwarded, lost atomic.Int64
}

// NewForwarder returns a Forwarder. It only queues pushes until Run is called.
func NewForwarder(r Receiver, logger *slog.Logger) *Forwarder {
	// Do not follow redirects, because they would send the secret headers to another server.
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &Forwarder{
		receiver: r, logger: logger, queue: make(chan []byte, maxQueuedPushes),
		client: http.Client{Transport: r.Transport, Timeout: postTimeout, CheckRedirect: noRedirect},
	}
}

// add queues a client's metrics for the OTLP receiver, or drops them if the queue is full. It modifies data, and must
// not be called concurrently.
func (f *Forwarder) add(data *otlp.MetricsData, c *Client) {
	data.ResourceMetrics = merge(data.ResourceMetrics)
	if len(data.ResourceMetrics) > maxResources {
		f.lost.Add(1)
		return
	}
	f.setAttributes(data, c)
	encoded, err := proto.Marshal(data)
	if err != nil || len(f.queue) == cap(f.queue) || f.queuedBytes.Load()+int64(len(encoded)) > maxQueuedBytes {
		f.lost.Add(1)
		return
	}
	f.queuedBytes.Add(int64(len(encoded)))
	f.queue <- encoded
}

// merge combines consecutive OTLP ResourceMetrics messages that have the same Resource field. The Java client repeats
// that field for every metric.
func merge(resources []*otlp.ResourceMetrics) (merged []*otlp.ResourceMetrics) {
	for _, r := range resources {
		n := len(merged) - 1
		if n >= 0 && merged[n].SchemaUrl == r.SchemaUrl && proto.Equal(merged[n].Resource, r.Resource) {
			merged[n].ScopeMetrics = append(merged[n].ScopeMetrics, r.ScopeMetrics...)
		} else {
			merged = append(merged, r)
		}
	}
	return merged
}

// setAttributes adds attributes that identify the client to each OTLP resource in data. They replace any attributes
// with the same keys that the client supplied.
func (f *Forwarder) setAttributes(data *otlp.MetricsData, c *Client) {
	own := c.attributes()
	own["node_id"] = fmt.Sprint(f.receiver.NodeID)
	own["cluster_id"] = f.receiver.ClusterID
	// Set service.name and service.instance.id, because Prometheus identifies an OTLP resource only by these
	// attributes.
	own["service.name"], own["service.instance.id"] = c.ID, c.InstanceID.String()
	var added []*common.KeyValue
	for _, key := range sorts.SortedKeys(own) {
		value := &common.AnyValue_StringValue{StringValue: strings.ToValidUTF8(own[key], "\uFFFD")}
		added = append(added, &common.KeyValue{Key: key, Value: &common.AnyValue{Value: value}})
	}
	for _, r := range data.ResourceMetrics {
		supplied := slices.DeleteFunc(r.Resource.GetAttributes(), func(a *common.KeyValue) bool {
			_, taken := own[a.Key]
			return taken
		})
		r.Resource = &resource.Resource{Attributes: append(supplied, added...)}
	}
}

// Run posts queued pushes until ctx is canceled, and then returns nil. Pushes that are still queued are lost.
func (f *Forwarder) Run(ctx context.Context) error {
	defer f.client.CloseIdleConnections()
	for failing := false; ; {
		var batch []byte
		select {
		case <-ctx.Done():
			return nil
		case batch = <-f.queue:
		}
		// Combine the queued pushes into one OTLP request by concatenating their bytes. This works because concatenated
		// Protobuf messages decode as one message, and MetricsData has the same fields as ExportMetricsServiceRequest.
		pushes := int64(1)
		for ; len(batch) < batchBytes && len(f.queue) > 0; pushes++ {
			batch = append(batch, <-f.queue...)
		}
		err := f.deliver(ctx, batch)
		f.queuedBytes.Add(-int64(len(batch)))
		if err == nil {
			f.forwarded.Add(pushes)
		} else {
			f.lost.Add(pushes)
		}
		if err != nil && !failing && ctx.Err() == nil {
			f.logger.Warn("Cannot forward client metrics to the OTLP receiver; dropping them until it recovers",
				"error", err,
				"hint", "check that the receiver is running, and check moldau.telemetry.otlp.url (HTTP, usually port "+
					"4318 and /v1/metrics) and moldau.telemetry.otlp.headers")
		}
		failing = err != nil
	}
}

// deliver posts a batch, and retries the failures that the OTLP specification defines as retryable.
func (f *Forwarder) deliver(ctx context.Context, batch []byte) error {
	body, err := compress.Compress(nil, compress.Gzip, compress.GzipMinLevel, batch)
	if err != nil {
		return err
	}
	for attempt := 0; ; attempt++ {
		after, retry, err := f.post(ctx, body)
		if !retry || attempt == postAttempts-1 ||
			pause.For(ctx,
				min(max(after, backoff.Policy{Min: firstBackoff, Max: maxBackoff}.Delay(attempt)), maxBackoff)) != nil {
			return err
		}
	}
}

func (f *Forwarder) post(ctx context.Context, body []byte) (after time.Duration, retry bool, err error) {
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
	// Ignore read errors, because the HTTP response body is used only in an error message.
	respBody, _ := io.ReadAll(io.LimitReader(resp.Body, 4096))
	if resp.StatusCode/100 == 2 {
		return 0, false, nil
	}
	seconds, _ := strconv.Atoi(resp.Header.Get("Retry-After"))
	retry = slices.Contains([]int{
		http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout,
	}, resp.StatusCode)
	return time.Duration(seconds) * time.Second, retry, fmt.Errorf("%s responded with %s: %.200q",
		req.URL.Host, resp.Status, respBody)
}
