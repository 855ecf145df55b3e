package loadgen

import (
	"runtime"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"moldau.dev/moldau/internal/base/version"
)

// Schema is the version identifier of the JSON format of a Result. It changes whenever the meaning of a field changes.
const Schema = "moldau-bench/1"

// These constants are the values of Result.Scenario.
const (
	ScenarioProduce    = "produce"
	ScenarioConsume    = "consume"
	ScenarioRequests   = "requests"
	ScenarioEndToEnd   = "e2e"
	ScenarioProduction = "production"
)

// PeakInterval is the time that each element of Result.PeakLatencies covers.
const PeakInterval = 100 * time.Millisecond

// Result holds the measurements of one run, together with its parameters and a description of the cluster and the
// machine.
type Result struct {
	Schema     string      `json:"schema"`
	Scenario   string      `json:"scenario"`
	Started    time.Time   `json:"started"`
	Parameters any         `json:"parameters"`
	Cluster    ClusterInfo `json:"cluster"`
	// APIVersions maps the name of each Kafka API that the benchmark used to the version of its requests.
	APIVersions map[string]int16 `json:"apiVersions,omitempty"`
	Load        LoadInfo         `json:"load"`
	// Seconds is the duration of the measurement. At a fixed rate, it lasts until the last response that counts. Ended
	// is the reason why it ended, one of the EndedBy constants.
	Seconds float64 `json:"seconds"`
	Ended   string  `json:"ended"`
	// Requests, Records and Bytes are the totals that completed during the measurement. Bytes is the size of the record
	// batches on the wire.
	Requests int64 `json:"requests"`
	Records  int64 `json:"records"`
	Bytes    int64 `json:"bytes"`
	// CompressedBytes is the size of the records on the wire. Only a production run sets it, and its Bytes is the size
	// before compression.
	CompressedBytes int64 `json:"compressedBytes,omitempty"`
	// Transactions is the number of transactions committed during the measurement.
	Transactions int64 `json:"transactions,omitempty"`
	// BytesEachSecond holds the number of bytes transferred in each second of the measurement.
	BytesEachSecond []int64 `json:"bytesEachSecond"`
	// Missing is the number of acknowledged records that the slowest group of consumers had not received 10 s after the
	// run. They are lost or late, and Latency omits them. Only runs with consumers set it, unless they are interrupted.
	Missing int64 `json:"missing,omitempty"`
	// BehindSeconds is how far the producers or consumers of a fixed-rate (open-loop) benchmark were behind the
	// schedule when it ended. A large value means that the rate could not be sustained.
	BehindSeconds float64  `json:"behindSeconds,omitempty"`
	Latency       *Latency `json:"latency,omitempty"`
	// PeakLatencies has the highest latency of the records that were due in each PeakInterval since MeasuredFrom, in
	// milliseconds. Only runs with consumers set it.
	PeakLatencies []float64 `json:"peakLatenciesMs,omitempty"`
	MeasuredFrom  time.Time `json:"measuredFrom"`
	// Broker is the resource usage of the brokers. It is nil unless they run on this machine. It is also nil if
	// IsUsageUnknown is true, which means that one of their processes could not be read for the whole time.
	Broker         *Usage `json:"broker,omitempty"`
	IsUsageUnknown bool   `json:"usageUnknown,omitempty"`
}

// ClusterInfo identifies the cluster that was measured.
type ClusterInfo struct {
	Bootstrap []string `json:"bootstrap"`
	ClusterID string   `json:"clusterId"`
	Brokers   int      `json:"brokers"`
}

// LoadInfo describes the load generator's process and machine.
type LoadInfo struct {
	Version string `json:"version"`
	Go      string `json:"go"`
	OS      string `json:"os"`
	Arch    string `json:"arch"`
	CPU     string `json:"cpu,omitempty"`
	Kernel  string `json:"kernel,omitempty"`
	// Processors is the number of CPUs of the machine, and MaxProcs is the load generator's GOMAXPROCS.
	Processors int `json:"processors"`
	MaxProcs   int `json:"maxProcs"`
	// CPUSeconds is the load generator's own CPU time during the measurement. A value close to Result.Seconds times
	// MaxProcs means that the generator was the bottleneck.
	CPUSeconds float64 `json:"cpuSeconds"`
	// Late is the distribution of the senders' wake-up delays in an open loop. This part of the measured latency is
	// caused by the load generator and its machine, not by the cluster.
	Late *Latency `json:"late,omitempty"`
}

// Latency holds the mean and the quantiles of a latency distribution, in milliseconds.
type Latency struct {
	// Corrected is true if latencies are measured from the scheduled send time (open loop), and false if they are
	// measured from the actual send time (closed loop).
	Corrected bool    `json:"corrected"`
	Count     int64   `json:"count"`
	Mean      float64 `json:"meanMs"`
	P50       float64 `json:"p50Ms"`
	P90       float64 `json:"p90Ms"`
	P99       float64 `json:"p99Ms"`
	P999      float64 `json:"p999Ms"`
	P9999     float64 `json:"p9999Ms"`
	Max       float64 `json:"maxMs"`
}

// Usage is the combined resource usage of the broker processes during the measurement.
type Usage struct {
	PIDs []int `json:"pids"`
	// CPUSeconds is the sum of user and system CPU time.
	CPUSeconds float64 `json:"cpuSeconds"`
	// Cores is the average number of CPU cores in use.
	Cores float64 `json:"cores"`
	// CPUSecondsPerGB is the CPU time per 10^9 bytes transferred.
	CPUSecondsPerGB float64 `json:"cpuSecondsPerGB,omitempty"`
	// CPUMicrosPerRequest is microseconds of CPU per request.
	CPUMicrosPerRequest float64 `json:"cpuMicrosPerRequest,omitempty"`
	// RSS is the resident memory of the brokers at the end of the measurement, in bytes.
	RSS int64 `json:"rssBytes"`
}

// newLatency returns the quantiles of a histogram, or nil if the histogram is empty.
func newLatency(h *hdrhistogram.Histogram, l loop) *Latency {
	if h.TotalCount() == 0 {
		return nil
	}
	ms := func(units float64) float64 { return units * latencyUnit.Seconds() * 1e3 }
	at := func(q float64) float64 { return ms(float64(h.ValueAtQuantile(q))) }
	return &Latency{
		Corrected: l == openLoop, Count: h.TotalCount(), Mean: ms(h.Mean()),
		P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), P9999: at(99.99), Max: ms(float64(h.Max())),
	}
}

// TransactionsPerSecond returns the average number of committed transactions per second.
func (r *Result) TransactionsPerSecond() float64 { return r.rate(r.Transactions) }

// RequestsPerSecond returns the average number of completed requests per second.
func (r *Result) RequestsPerSecond() float64 { return r.rate(r.Requests) }

// RecordsPerSecond returns the average number of records transferred per second.
func (r *Result) RecordsPerSecond() float64 { return r.rate(r.Records) }

// BytesPerSecond returns the average number of bytes transferred per second.
func (r *Result) BytesPerSecond() float64 { return r.rate(r.Bytes) }

func (r *Result) rate(n int64) float64 {
	if r.Seconds <= 0 {
		return 0
	}
	return float64(n) / r.Seconds
}

func (r *Result) setMissing(records int64) {
	if r.Ended != EndedByInterrupt { // An interrupted run does not wait for its consumers.
		r.Missing = max(records, 0)
	}
}

// result builds the Result of a finished run.
func (c *Cluster) result(scenario string, r *run, parameters any, versions map[string]int16) *Result {
	sum := r.meter.counts()
	result := &Result{
		Schema:          Schema,
		Scenario:        scenario,
		Started:         r.epoch.UTC(),
		Parameters:      parameters,
		Cluster:         c.info,
		APIVersions:     versions,
		Load:            NewLoadInfo(),
		Seconds:         r.seconds,
		Ended:           r.endReason,
		Requests:        sum.requests,
		Records:         sum.records,
		Bytes:           sum.bytes,
		Transactions:    sum.transactions,
		BytesEachSecond: r.perSecond,
		Latency:         newLatency(r.meter.latency(), r.loop),
		PeakLatencies:   r.meter.peaks(),
		MeasuredFrom:    r.epoch.Add(time.Duration(r.measureStart.Load())).UTC(),
	}
	result.Load.CPUSeconds = r.used.own
	result.Load.Late = newLatency(r.wakeDelays.hist, openLoop)
	result.BehindSeconds = max(time.Duration(r.maxDelay.Load()).Seconds(), 0)
	result.IsUsageUnknown = r.used.isPartial
	if len(c.pids) > 0 && !r.used.isPartial {
		u := &Usage{PIDs: c.pids, CPUSeconds: r.used.cpu, RSS: r.used.rss}
		if r.seconds > 0 {
			u.Cores = u.CPUSeconds / r.seconds
		}
		if sum.bytes > 0 {
			u.CPUSecondsPerGB = u.CPUSeconds / (float64(sum.bytes) / 1e9)
		}
		if sum.requests > 0 {
			u.CPUMicrosPerRequest = u.CPUSeconds / float64(sum.requests) * 1e6
		}
		result.Broker = u
	}
	return result
}

// NewLoadInfo describes this process and the machine it runs on.
func NewLoadInfo() LoadInfo {
	return LoadInfo{
		Version:    version.Number,
		Go:         runtime.Version(),
		OS:         runtime.GOOS,
		Arch:       runtime.GOARCH,
		CPU:        cpuModel(),
		Kernel:     kernelRelease(),
		Processors: onlineCPUs(),
		MaxProcs:   runtime.GOMAXPROCS(0),
	}
}
