package clientmetrics

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

const (
	// maxInstances is the maximum number of tracked client instances. Kafka has the same limit.
	maxInstances = 16384
	// maxSeriesPerInstance is the maximum number of time series per client instance, so that one client cannot use up
	// Options.MaxSeries.
	maxSeriesPerInstance = 2000
	// maxDecodeWait limits how long a push waits for other pushes to be decoded, because it delays later requests on
	// the client's connection.
	maxDecodeWait = 50 * time.Millisecond
)

// Options configures a Manager.
type Options struct {
	// MaxBytes limits both the compressed and the decompressed size of a push (telemetry.max.bytes).
	MaxBytes int
	// MaxSeries is the maximum total number of time series of all clients. Once it is reached, a client can still
	// update its metrics, but cannot increase its number of time series.
	MaxSeries int
	// Forwarder is nil if no OTLP receiver is configured.
	Forwarder *Forwarder
	Logger    *slog.Logger
}

// Manager implements the broker side of client telemetry (KIP-714). It is safe for concurrent use. It has no goroutine,
// and removes expired instances during the next request or Snapshot.
type Manager struct {
	options       Options
	subscriptions atomicptr.Of[[]*config.ClientMetrics]
	// decoding is a semaphore that allows only one PushTelemetry payload to be decoded at a time, because the decoded
	// metrics can use twenty times as much memory as the payload.
	decoding chan struct{}

	// mu guards the following fields and the instances. No other lock is acquired while it is held.
	mu        sync.Mutex
	instances map[kafka.UUID]*instance
	series    int
	lastSweep time.Time
}

// New returns a Manager without subscriptions.
func New(options Options) *Manager {
	m := &Manager{options: options, decoding: make(chan struct{}, 1), instances: map[kafka.UUID]*instance{}}
	m.SetSubscriptions(nil)
	return m
}

// SetSubscriptions replaces all subscriptions. Each client learns of the change with its next request.
func (m *Manager) SetSubscriptions(all []*config.ClientMetrics) {
	atomicptr.Store(&m.subscriptions, &all)
}

// Enabled reports whether the telemetry APIs should be advertised to clients.
//
// Differs from Kafka: the client telemetry APIs are advertised if a subscription exists or moldau.telemetry.otlp.url is
// set. Kafka advertises them if a plug-in is loaded.
func (m *Manager) Enabled() bool {
	return m.options.Forwarder != nil || len(*atomicptr.Load(&m.subscriptions)) > 0
}

// Subscribe returns a client's subscription, and assigns an instance ID if the client has none. It returns
// THROTTLING_QUOTA_EXCEEDED if the push interval has not passed, and INVALID_REQUEST if the instance ID belongs to
// another user.
//
// Differs from Kafka: the broker asks clients for cumulative sums instead of deltas. Prometheus accepts only cumulative
// sums, and they stay correct when a push is lost or the client switches brokers.
func (m *Manager) Subscribe(c Client) (*kmsg.GetTelemetrySubscriptionsResponse, error) {
	if c.InstanceID.IsZero() {
		c.InstanceID = kafka.NewUUID()
	}
	s, err := m.admit(&c, (*pacer).subscribe)
	if err != nil {
		return nil, err
	}
	return &kmsg.GetTelemetrySubscriptionsResponse{
		ClientInstanceID: c.InstanceID, SubscriptionID: s.id, RequestedMetrics: s.prefixes,
		PushIntervalMillis: int32(s.interval.Milliseconds()), TelemetryMaxBytes: int32(m.options.MaxBytes),
		AcceptedCompressionTypes: []int8{
			int8(compress.Zstd), int8(compress.LZ4), int8(compress.Gzip), int8(compress.Snappy),
		},
	}, nil
}

// Push stores the metrics of a PushTelemetry request, and keeps no reference to req. Only one request is decoded at a
// time. Push fails if it waits longer than maxDecodeWait for its turn. It returns the errors defined in KIP-714, or
// ctx.Err().
func (m *Manager) Push(ctx context.Context, c Client, req *kmsg.PushTelemetryRequest) error {
	if c.InstanceID.IsZero() || c.InstanceID == (kafka.UUID{15: 1}) {
		// Reject the UUIDs 0 and 1 as client instance IDs, because Kafka reserves them.
		return kerr.InvalidRequest
	}
	s, err := m.admit(&c, func(p *pacer, now time.Time) error { return p.push(now, req) })
	if err != nil {
		return err
	}
	if err := m.awaitDecoder(ctx); err != nil {
		return err
	}
	defer func() { <-m.decoding }()
	data, err := decode(req, &s, m.options.MaxBytes)
	if err != nil {
		m.options.Logger.Warn("Rejected the metrics of a client",
			"client", c.ID, "address", c.Address, "software", c.SoftwareName, "error", err)
		return err
	}
	series, omitted := seriesOf(data, &c, min(maxSeriesPerInstance, m.options.MaxSeries))
	m.storeSeries(c.InstanceID, series, omitted)
	if f := m.options.Forwarder; f != nil && len(data.ResourceMetrics) > 0 {
		f.add(data, &c)
	}
	return nil
}

// awaitDecoder acquires m.decoding. It returns THROTTLING_QUOTA_EXCEEDED if other pushes hold it for too long. The
// client then sends its metrics again after its push interval.
func (m *Manager) awaitDecoder(ctx context.Context) error {
	// On a busy machine, the timer below can expire before the select begins, which then chooses a case at random.
	select {
	case m.decoding <- struct{}{}:
		return nil
	default:
	}
	select {
	case m.decoding <- struct{}{}:
		return nil
	case <-time.After(maxDecodeWait):
		return kerr.ThrottlingQuotaExceeded
	case <-ctx.Done():
		return ctx.Err()
	}
}

// admit determines the client's metrics subscription and calls decide, which accepts or rejects the telemetry request.
// It truncates an overlong client ID, software name or software version in c.
//
// Differs from Kafka: a client instance ID belongs to the first principal that uses it, so other principals cannot
// terminate the instance or forge its metrics.
func (m *Manager) admit(c *Client, decide func(*pacer, time.Time) error) (subscription, error) {
	s, now := subscriptionFor(c, *atomicptr.Load(&m.subscriptions)), time.Now()
	c.ID = observed.Truncate(c.ID)
	c.SoftwareName = observed.Truncate(c.SoftwareName)
	c.SoftwareVersion = observed.Truncate(c.SoftwareVersion)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sweepLocked(now)
	in := m.instances[c.InstanceID]
	if in == nil {
		m.evictIfFullLocked()
		in = new(instance)
		m.instances[c.InstanceID] = in
	} else if in.Client.Principal != c.Principal {
		return s, kerr.InvalidRequest
	}
	if in.subscriptionID != s.id {
		m.setSeriesLocked(in, nil, 0)
	}
	if in.subscriptionID != s.id || in.Client != *c {
		// As in Kafka, a client that has reconnected does not have to wait for the rest of its telemetry push interval.
		in.Client = *c
		in.pacer = pacer{subscriptionID: s.id, interval: s.interval}
	}
	err := decide(&in.pacer, now)
	in.expires = now.Add(max(minInstanceTTL, 3*s.interval))
	if in.terminated {
		in.expires = now.Add(minInstanceTTL)
	}
	return s, err
}

// storeSeries replaces the stored time series of a client instance with newly pushed ones. It keeps counters that the
// client did not push this time, because franz-go omits counters that have not increased.
func (m *Manager) storeSeries(id kafka.UUID, series []Series, omitted int) {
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
	n := min(len(series), maxSeriesPerInstance, m.options.MaxSeries-m.series)
	// Copy the accepted time series to a new slice, so that the dropped ones can be garbage collected.
	in.Series = slices.Concat(series[:n])
	in.Omitted = omitted + len(series) - n
	m.series += n
}

func (m *Manager) sweepLocked(now time.Time) {
	if now.Sub(m.lastSweep) < time.Second {
		return
	}
	m.lastSweep = now
	for _, in := range m.instances {
		if now.After(in.expires) {
			m.removeLocked(in)
		}
	}
}

// evictIfFullLocked evicts a client instance if there are maxInstances of them. It samples a few instances and evicts
// the one with the fewest time series, so that a flood of new instance IDs rarely evicts established clients. An
// evicted client is tracked again when it next pushes metrics.
func (m *Manager) evictIfFullLocked() {
	if len(m.instances) < maxInstances {
		return
	}
	few := make([]*instance, 0, 16)
	for _, in := range m.instances {
		few = append(few, in)
		if len(few) == cap(few) {
			break
		}
	}
	m.removeLocked(slices.MinFunc(few, func(a, b *instance) int { return len(a.Series) - len(b.Series) }))
}

func (m *Manager) removeLocked(in *instance) {
	m.series -= len(in.Series)
	delete(m.instances, in.Client.InstanceID)
}

// Snapshot is the current state of client telemetry on a broker.
type Snapshot struct {
	// Instances is the number of tracked client instances. Omitted is the number of time series from those clients that
	// were dropped.
	Instances, Omitted int
	// Reports has one entry for each client that has pushed at least one time series, in unspecified order.
	Reports []Report
	// Forwarded counts the pushes that were delivered to the receiver, and Lost counts those that were dropped.
	Forwarded, Lost int64
}

// Snapshot returns the latest metrics of all clients.
func (m *Manager) Snapshot() Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sweepLocked(time.Now())
	s := Snapshot{Instances: len(m.instances)}
	for _, in := range m.instances {
		s.Omitted += in.Omitted
		if len(in.Series) > 0 {
			s.Reports = append(s.Reports, in.Report)
		}
	}
	if f := m.options.Forwarder; f != nil {
		s.Forwarded = f.forwarded.Load()
		s.Lost = f.lost.Load()
	}
	return s
}
