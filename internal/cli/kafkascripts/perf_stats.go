package kafkascripts

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// megabyte is the unit that Kafka's performance tests call MB.
const megabyte = 1 << 20

// perfBallast is the size of the heap ballast in bytes. With a small heap, garbage collection would take a third of a
// producer's CPU time.
const perfBallast = 64 << 20

// ratio returns a/b, or 0 if b is 0.
func ratio(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

func toMillis(d time.Duration) float64 { return d.Seconds() * 1000 }

// latencies sums up durations in milliseconds.
type latencies struct{ count, sum, max float64 }

func (l *latencies) add(d time.Duration) {
	l.count++
	l.sum += toMillis(d)
	l.max = max(l.max, toMillis(d))
}

func (l *latencies) mean() float64 { return ratio(l.sum, l.count) }

// producerPeriod holds the results of the records that were acknowledged since start.
type producerPeriod struct {
	start          time.Time
	records, bytes int64
	latency        latencies
}

func (p *producerPeriod) rates(end time.Time) (recordsPerSecond, megabytesPerSecond float64) {
	seconds := end.Sub(p.start).Seconds()
	return ratio(float64(p.records), seconds), ratio(float64(p.bytes)/megabyte, seconds)
}

// producerStats corresponds to ProducerPerformance.Stats. Its percentiles cover all records, and not a sample.
type producerStats struct {
	// label follows the number of records in the summary.
	label    string
	interval time.Duration
	// window covers the records since the last progress line.
	all, window producerPeriod
	// histogram counts the records by their latency, rounded to milliseconds.
	histogram map[int64]int64
}

func newProducerStats(start time.Time, interval time.Duration, label string) *producerStats {
	period := producerPeriod{start: start}
	return &producerStats{label: label, interval: interval, all: period, window: period, histogram: map[int64]int64{}}
}

// add counts an acknowledged record. It returns a progress line if one is due, and "" otherwise.
func (s *producerStats) add(latency time.Duration, size int, now time.Time) string {
	for _, p := range []*producerPeriod{&s.all, &s.window} {
		p.records++
		p.bytes += int64(size)
		p.latency.add(latency)
	}
	s.histogram[latency.Round(time.Millisecond).Milliseconds()]++
	w := s.window
	if now.Sub(w.start) < s.interval {
		return ""
	}
	s.window = producerPeriod{start: now}
	records, megabytes := w.rates(now)
	return fmt.Sprintf("%d records sent, %.1f records/sec (%.2f MB/sec), %.1f ms avg latency, %.1f ms max latency.",
		w.records, records, megabytes, w.latency.mean(), math.Round(w.latency.max))
}

func (s *producerStats) summary(end time.Time) string {
	records, megabytes := s.all.rates(end)
	return fmt.Sprintf("%d%s records sent, %f records/sec (%.2f MB/sec), %.2f ms avg latency, %.2f ms max latency, "+
		"%d ms 50th, %d ms 95th, %d ms 99th, %d ms 99.9th.",
		s.all.records, s.label, records, megabytes, s.all.latency.mean(), math.Round(s.all.latency.max),
		s.percentile(0.5), s.percentile(0.95), s.percentile(0.99), s.percentile(0.999))
}

// percentile returns the latency in milliseconds that the given fraction of the records precedes in sorted order.
func (s *producerStats) percentile(fraction float64) int64 {
	remaining := int64(fraction * float64(s.all.records))
	for _, latency := range slices.Sorted(maps.Keys(s.histogram)) {
		remaining -= s.histogram[latency]
		if remaining < 0 {
			return latency
		}
	}
	return 0
}

// clientMetrics is a hook of the client. It measures those metrics of Kafka's clients that franz-go can report.
type clientMetrics struct {
	mu sync.Mutex
	// requests covers the Produce and Fetch requests.
	requests                  latencies
	maxThrottle               time.Duration
	bytesWritten, bytesRead   float64
	batches                   float64
	batchBytes, originalBytes float64
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (m *clientMetrics) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bytesWritten += float64(e2e.BytesWritten)
	m.bytesRead += float64(e2e.BytesRead)
	if e2e.Err() == nil && (key == kmsg.Produce.Int16() || key == kmsg.Fetch.Int16()) {
		m.requests.add(e2e.DurationE2E())
	}
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle.
func (m *clientMetrics) OnBrokerThrottle(_ kgo.BrokerMetadata, throttle time.Duration, _ bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.maxThrottle = max(m.maxThrottle, throttle)
}

// OnProduceBatchWritten implements kgo.HookProduceBatchWritten.
func (m *clientMetrics) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, b kgo.ProduceBatchMetrics) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.batches++
	m.batchBytes += float64(b.CompressedBytes)
	m.originalBytes += float64(b.UncompressedBytes)
}

func (m *clientMetrics) printProducer(in *invocation, producer *kgo.Client, sent, failed int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	printMetrics(in, producer, map[string]float64{
		"producer-metrics:batch-size-avg":            ratio(m.batchBytes, m.batches),
		"producer-metrics:compression-rate-avg":      ratio(m.batchBytes, m.originalBytes),
		"producer-metrics:incoming-byte-total":       m.bytesRead,
		"producer-metrics:outgoing-byte-total":       m.bytesWritten,
		"producer-metrics:produce-throttle-time-max": toMillis(m.maxThrottle),
		"producer-metrics:record-error-total":        float64(failed),
		"producer-metrics:record-send-total":         float64(sent),
		"producer-metrics:records-per-request-avg":   ratio(float64(sent), m.requests.count),
		"producer-metrics:request-latency-avg":       m.requests.mean(),
		"producer-metrics:request-latency-max":       m.requests.max,
	})
}

func (m *clientMetrics) printConsumer(in *invocation, consumer *kgo.Client, records int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	printMetrics(in, consumer, map[string]float64{
		"consumer-fetch-manager-metrics:fetch-latency-avg":       m.requests.mean(),
		"consumer-fetch-manager-metrics:fetch-latency-max":       m.requests.max,
		"consumer-fetch-manager-metrics:fetch-throttle-time-max": toMillis(m.maxThrottle),
		"consumer-fetch-manager-metrics:fetch-total":             m.requests.count,
		"consumer-fetch-manager-metrics:records-consumed-total":  float64(records),
		"consumer-metrics:incoming-byte-total":                   m.bytesRead,
		"consumer-metrics:outgoing-byte-total":                   m.bytesWritten,
	})
}

// printMetrics corresponds to ToolsUtils.printMetrics.
func printMetrics(in *invocation, kafkaClient *kgo.Client, metrics map[string]float64) {
	tags, width := fmt.Sprintf(":{client-id=%s}", kafkaClient.OptValue(kgo.ClientID)), 0
	for name := range metrics {
		width = max(width, len(name+tags))
	}
	in.printf("\n%-*s   Value\n", width, "Metric Name")
	for _, name := range slices.Sorted(maps.Keys(metrics)) {
		in.printf("%-*s : %.3f\n", width, name+tags, metrics[name])
	}
}
