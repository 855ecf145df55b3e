package clientmetrics

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

const (
	// maxInstances is Kafka's bound.
	maxInstances = 16384
	// maxSeriesEach keeps one instance from taking the room of all.
	maxSeriesEach = 2000
	// maxWait is how long a push waits for those of others: behind it on its connection are the
	// client's records.
	maxWait = 50 * time.Millisecond
)

// Options are what a Manager is made of.
type Options struct {
	// MaxBytes bounds a push, both as it comes and decompressed: telemetry.max.bytes.
	MaxBytes int
	// MaxSeries bounds the series of all clients together. Who has some keeps as many.
	MaxSeries int
	// Forwarder is nil without a receiver.
	Forwarder *Forwarder
	Logger    *slog.Logger
}

// Manager is a broker's side of KIP-714. It is safe for concurrent use, and has no goroutine:
// what has expired goes with the next request or Snapshot.
type Manager struct {
	options       Options
	subscriptions atomic.Pointer[[]*config.ClientMetrics]
	// decoding lets one push in at a time: decoded, it may take twenty times its size.
	decoding chan struct{}

	mu        sync.Mutex // Guards the fields below and the instances; leaf lock.
	instances map[kafka.UUID]*instance
	series    int
	swept     time.Time
}

// New returns a Manager without subscriptions.
func New(options Options) *Manager {
	m := &Manager{options: options, decoding: make(chan struct{}, 1), instances: map[kafka.UUID]*instance{}}
	m.SetSubscriptions(nil)
	return m
}

// SetSubscriptions replaces all subscriptions. A client learns of it by its next request.
func (m *Manager) SetSubscriptions(all []*config.ClientMetrics) { m.subscriptions.Store(&all) }

// Wanted reports whether clients are to be told of the APIs.
//
// Differs from Kafka: the APIs of client telemetry are advertised if there is a subscription or
// moldau.telemetry.otlp.url is set; Kafka does so if a plug-in is loaded.
func (m *Manager) Wanted() bool {
	return m.options.Forwarder != nil || len(*m.subscriptions.Load()) > 0
}

// Subscribe tells a client what to push, and gives it an instance id if it has none. The error is
// THROTTLING_QUOTA_EXCEEDED before its interval has passed, INVALID_REQUEST for another user's id.
//
// Differs from Kafka: clients are asked for cumulative sums, not for deltas. Prometheus takes only
// those, and they stay true when a push is lost or the client goes to another broker.
func (m *Manager) Subscribe(c Client) (*kmsg.GetTelemetrySubscriptionsResponse, error) {
	if c.InstanceID.IsZero() {
		c.InstanceID = kafka.NewUUID()
	}
	s, err := m.admit(&c, (*pace).ask)
	if err != nil {
		return nil, err
	}
	return &kmsg.GetTelemetrySubscriptionsResponse{
		ClientInstanceID: c.InstanceID, SubscriptionID: s.id, RequestedMetrics: s.prefixes,
		PushIntervalMillis: int32(s.interval.Milliseconds()), TelemetryMaxBytes: int32(m.options.MaxBytes),
		AcceptedCompressionTypes: []int8{int8(compress.Zstd), int8(compress.LZ4), int8(compress.Gzip), int8(compress.Snappy)},
	}, nil
}

// Push takes a client's metrics in, and keeps nothing of the request's memory. It waits only
// briefly, for other pushes to be decoded. The errors are those of KIP-714, and that of ctx.
func (m *Manager) Push(ctx context.Context, c Client, req *kmsg.PushTelemetryRequest) error {
	if c.InstanceID.IsZero() || c.InstanceID == (kafka.UUID{15: 1}) { // Kafka reserves both.
		return kerr.InvalidRequest
	}
	s, err := m.admit(&c, func(p *pace, now time.Time) error { return p.push(now, req) })
	if err != nil {
		return err
	}
	select {
	case m.decoding <- struct{}{}:
		defer func() { <-m.decoding }()
	case <-time.After(maxWait):
		return kerr.ThrottlingQuotaExceeded // The client is back after its interval.
	case <-ctx.Done():
		return ctx.Err()
	}
	data, err := decode(req, &s, m.options.MaxBytes)
	if err != nil {
		m.options.Logger.Warn("Refusing the metrics of a client", "client", c.ID, "address", c.Address, "software", c.SoftwareName, "error", err)
		return err
	}
	series, omitted := seriesOf(data, &c, min(maxSeriesEach, m.options.MaxSeries))
	m.keep(c.InstanceID, series, omitted)
	if f := m.options.Forwarder; f != nil && len(data.ResourceMetrics) > 0 {
		f.add(data, &c)
	}
	return nil
}

// admit finds a client's subscription, and has its instance decide on the request. It cuts what
// the client says of itself to what is kept.
//
// Differs from Kafka: a client instance id belongs to the user who came with it first, so that
// nobody ends or falsifies the metrics of another.
func (m *Manager) admit(c *Client, decide func(*pace, time.Time) error) (subscription, error) {
	s, now := subscribe(c, *m.subscriptions.Load()), time.Now()
	c.ID, c.SoftwareName, c.SoftwareVersion = observed.Clip(c.ID), observed.Clip(c.SoftwareName), observed.Clip(c.SoftwareVersion)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sweepLocked(now)
	in := m.instances[c.InstanceID]
	if in == nil {
		m.makeRoomLocked()
		in = new(instance)
		m.instances[c.InstanceID] = in
	} else if in.Client.Principal != c.Principal {
		return s, kerr.InvalidRequest
	}
	if in.subscriptionID != s.id {
		m.setSeriesLocked(in, nil, 0)
	}
	if in.subscriptionID != s.id || in.Client != *c { // A new connection begins anew, as in Kafka.
		in.Client, in.pace = *c, pace{subscriptionID: s.id, interval: s.interval}
	}
	err := decide(&in.pace, now)
	if in.expires = now.Add(max(shortestLife, 3*s.interval)); in.terminated {
		in.expires = now.Add(shortestLife)
	}
	return s, err
}

// keep replaces an instance's series, but for counters of which the push says nothing: franz-go
// leaves out those that have not grown.
func (m *Manager) keep(id kafka.UUID, series []Series, omitted int) {
	pushed := map[string]bool{}
	for _, s := range series {
		pushed[s.Name] = true
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if in := m.instances[id]; in != nil {
		for _, s := range in.Series {
			if s.Counter && !pushed[s.Name] {
				series = append(series, s)
			}
		}
		m.setSeriesLocked(in, series, omitted)
	}
}

func (m *Manager) setSeriesLocked(in *instance, series []Series, omitted int) {
	m.series -= len(in.Series)
	n := min(len(series), maxSeriesEach, m.options.MaxSeries-m.series)
	in.Series, in.Omitted = slices.Concat(series[:n]), omitted+len(series)-n // A copy lets go of the rest.
	m.series += n
}

func (m *Manager) sweepLocked(now time.Time) {
	if now.Sub(m.swept) < time.Second {
		return
	}
	m.swept = now
	for _, in := range m.instances {
		if now.After(in.expires) {
			m.forgetLocked(in)
		}
	}
}

// makeRoomLocked forgets, of a few instances taken at random, the one with the least to show: a
// flood of new ids mostly displaces itself. Who is forgotten is back with its next push.
func (m *Manager) makeRoomLocked() {
	if len(m.instances) < maxInstances {
		return
	}
	few := make([]*instance, 0, 16)
	for _, in := range m.instances {
		if few = append(few, in); len(few) == cap(few) {
			break
		}
	}
	m.forgetLocked(slices.MinFunc(few, func(a, b *instance) int { return len(a.Series) - len(b.Series) }))
}

func (m *Manager) forgetLocked(in *instance) {
	m.series -= len(in.Series)
	delete(m.instances, in.Client.InstanceID)
}

// Snapshot is what a broker has of its clients.
type Snapshot struct {
	// Instances counts the clients that are remembered, Omitted their series that are not.
	Instances, Omitted int
	// Reports are of those that have series, in no order.
	Reports []Report
	// Forwarded and Lost count the pushes that the receiver has got, and never will.
	Forwarded, Lost int64
}

// Snapshot returns the latest metrics of all clients.
func (m *Manager) Snapshot() Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sweepLocked(time.Now())
	s := Snapshot{Instances: len(m.instances)}
	for _, in := range m.instances {
		if s.Omitted += in.Omitted; len(in.Series) > 0 {
			s.Reports = append(s.Reports, in.Report)
		}
	}
	if f := m.options.Forwarder; f != nil {
		s.Forwarded, s.Lost = f.forwarded.Load(), f.lost.Load()
	}
	return s
}
