//go:build e2e

package soak

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"moldau.dev/moldau/test/harness/growth"
)

// sample holds the measurements at one point in time. Unavailable values are negative.
type sample struct {
	at time.Duration // at is the time elapsed since the start of the soak test.
	// generation is the number of broker processes started so far.
	generation int
	values     [columns]float64
}

// column identifies one of the metrics that the soak test samples.
type column int

const (
	rss column = iota
	heap
	goroutines
	files
	threads
	cpu
	loadCPU
	disk // disk is the disk usage, excluding topics with unlimited retention. diskKept is the usage of those topics.
	diskKept
	produced
	read
	produceP50
	produceP99
	endToEndP99
	columns
)

// columnNames holds the CSV column headers.
var columnNames = [columns]string{
	"rss_mib", "go_heap_inuse_mib", "goroutines", "open_files", "threads", "broker_cpu_percent", "load_cpu_percent",
	"disk_mib", "disk_kept_mib", "records_acked_per_s", "records_verified_per_s",
	"produce_p50_ms", "produce_p99_ms", "end_to_end_p99_ms",
}

// latency is a histogram of latencies in microseconds. Reading it resets it.
type latency struct {
	mu sync.Mutex // mu guards h.
	h  *hdrhistogram.Histogram
}

type latencies struct{ produce, endToEnd latency }

func (l *latency) add(d time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.h == nil {
		l.h = hdrhistogram.New(1, int64(time.Hour/time.Microsecond), 3)
	}
	// RecordValue cannot fail, because no latency here reaches the histogram's limit of one hour.
	_ = l.h.RecordValue(max(1, d.Microseconds()))
}

// take returns the percentiles, in milliseconds, of the latencies recorded since the last call. The values are -1 if
// none were recorded.
func (l *latency) take(percentiles ...float64) []float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	values := make([]float64, len(percentiles))
	for i, p := range percentiles {
		values[i] = -1
		if l.h != nil && l.h.TotalCount() > 0 {
			values[i] = float64(l.h.ValueAtPercentile(p)) / 1000
		}
	}
	if l.h != nil {
		l.h.Reset()
	}
	return values
}

// sampler keeps the previous readings, so that it can compute rates.
type sampler struct {
	*soak
	last struct {
		at             time.Time
		generation     int
		cpu, loadCPU   float64
		produced, read int64
	}
}

// sample periodically records the soak test's metrics until ctx is done.
func (s *soak) sample(ctx context.Context) []sample {
	m := &sampler{soak: s}
	m.last.at, m.last.loadCPU = time.Now(), ownCPU()
	var samples []sample
	tick := time.NewTicker(min(10*time.Second, *duration/8+1))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			next := m.take()
			samples = append(samples, next)
			fmt.Fprintf(os.Stderr, "%.0f s: %.4g\n", next.at.Seconds(), next.values)
		case <-ctx.Done():
			return samples
		}
	}
}

func (m *sampler) take() sample {
	p, generation, _ := m.node.current()
	now := time.Now()
	if generation != m.last.generation {
		m.last.generation = generation
		m.last.cpu = 0
	}
	out := sample{at: now.Sub(m.began), generation: generation}
	for i := range out.values {
		out.values[i] = -1
	}
	v, elapsed := &out.values, now.Sub(m.last.at).Seconds()
	process := growth.MeasureProcess(p.PID())
	v[rss], v[threads], v[files] = process.Resident, process.Threads, process.Files
	if seconds := process.CPUSeconds; seconds >= 0 {
		if m.last.cpu > 0 {
			v[cpu] = 100 * (seconds - m.last.cpu) / elapsed
		}
		m.last.cpu = seconds
	}
	own := ownCPU()
	v[loadCPU], m.last.loadCPU = 100*(own-m.last.loadCPU)/elapsed, own
	metrics := growth.Scrape(m.t.Context(), &http.Client{Timeout: 2 * time.Second}, "http://"+m.node.http+"/metrics")
	v[heap], v[goroutines] = metrics.Get("go_memstats_heap_inuse_bytes")/growth.MiB, metrics.Get("go_goroutines")
	v[disk], v[diskKept] = diskMiB(m.node.options.Dir)
	acked, verified := m.stats.produced.Load(), m.stats.read.Load()
	v[produced] = float64(acked-m.last.produced) / elapsed
	v[read] = float64(verified-m.last.read) / elapsed
	m.last.produced = acked
	m.last.read = verified
	m.last.at = now
	latencies := m.latencies.produce.take(50, 99)
	v[produceP50], v[produceP99] = latencies[0], latencies[1]
	v[endToEndP99] = m.latencies.endToEnd.take(99)[0]
	return out
}

// diskMiB returns the disk usage of dir in MiB. kept is the usage of topics with unlimited retention, which is expected
// to grow, and bounded is the rest.
func diskMiB(dir string) (bounded, kept float64) {
	sizes := map[bool]float64{}
	growth.MeasureFiles(dir, func(path string, size float64) { sizes[isKept(path)] += size })
	return sizes[false], sizes[true]
}

// isKept reports whether a file belongs to a partition that never shrinks. That includes __consumer_offsets, which is
// compacted only after a segment reaches 100 MiB.
func isKept(path string) bool {
	return strings.HasPrefix(path, keptTopic+"-") || strings.HasPrefix(path, "__consumer_offsets-")
}

func ownCPU() float64 { return growth.MeasureProcess(os.Getpid()).CPUSeconds }

// seriesOf returns the values of one column.
func seriesOf(samples []sample, c column) *growth.Series {
	series := &growth.Series{Name: columnNames[c]}
	for _, s := range samples {
		series.Add(s.at, s.values[c])
	}
	return series
}
