package loadgen

import (
	"context"
	"fmt"
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
)

// Load is a function that runs one benchmark on a cluster and returns its result.
type Load func(ctx context.Context, c *Cluster) (*Result, error)

// Comparison holds the results of running the same benchmark alternately on two clusters, A and B.
type Comparison struct {
	Schema  string    `json:"schema"`
	A       []*Result `json:"a"`
	B       []*Result `json:"b"`
	Metrics []Metric  `json:"metrics"`
}

// Metric compares one measured quantity between the two clusters.
type Metric struct {
	Name string `json:"name"`
	Unit string `json:"unit"`
	// HigherIsBetter is true for throughput, and false for latency and resource usage.
	HigherIsBetter bool   `json:"higherIsBetter"`
	A              Spread `json:"a"`
	B              Spread `json:"b"`
	// Ratio is the median of A divided by the median of B. It is 0 if the median of B is 0.
	Ratio float64 `json:"ratio"`
}

// Spread summarizes the values of one metric over several rounds.
type Spread struct {
	Median float64   `json:"median"`
	Min    float64   `json:"min"`
	Max    float64   `json:"max"`
	Values []float64 `json:"values"`
}

// NewSpread returns the median, minimum and maximum of values. It returns the zero Spread if values is empty.
func NewSpread(values []float64) Spread {
	if len(values) == 0 {
		return Spread{}
	}
	sorted := sorts.Sorted(slices.Values(values))
	n := len(sorted)
	return Spread{Median: (sorted[(n-1)/2] + sorted[n/2]) / 2, Min: sorted[0], Max: sorted[n-1], Values: values}
}

// Compare runs the benchmark alternately on the clusters a and b, so that changes in the machine's speed affect both
// equally. The order is reversed in every second round. Compare calls beforeRun before each run, and stops at the first
// error.
func Compare(
	ctx context.Context, a, b *Cluster, rounds int, load Load, beforeRun func(round int, c *Cluster),
) (*Comparison, error) {
	comparison := &Comparison{Schema: Schema}
	for round := range rounds {
		order := []*Cluster{a, b}
		if round%2 == 1 {
			slices.Reverse(order)
		}
		for _, c := range order {
			beforeRun(round, c)
			result, err := load(ctx, c)
			if err != nil {
				return nil, fmt.Errorf("round %d on %v: %w", round+1, c.info.Bootstrap, err)
			}
			if c == a {
				comparison.A = append(comparison.A, result)
			} else {
				comparison.B = append(comparison.B, result)
			}
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
	comparison.Metrics = compareResults(comparison.A, comparison.B)
	return comparison, nil
}

// compareResults returns the metrics for which both clusters have values.
func compareResults(a, b []*Result) []Metric {
	var metrics []Metric
	add := func(name, unit string, higher bool, of func(*Result) (float64, bool)) {
		m := Metric{Name: name, Unit: unit, HigherIsBetter: higher}
		var okA, okB bool
		m.A, okA = spreadOf(a, of)
		if !okA {
			return
		}
		m.B, okB = spreadOf(b, of)
		if !okB {
			return
		}
		if m.B.Median != 0 {
			m.Ratio = m.A.Median / m.B.Median
		}
		metrics = append(metrics, m)
	}
	always := func(of func(*Result) float64) func(*Result) (float64, bool) {
		return func(r *Result) (float64, bool) { return of(r), true }
	}
	latency := func(of func(*Latency) float64) func(*Result) (float64, bool) {
		return func(r *Result) (float64, bool) {
			if r.Latency == nil {
				return 0, false
			}
			return of(r.Latency), true
		}
	}
	used := func(of func(*Usage) float64) func(*Result) (float64, bool) {
		return func(r *Result) (float64, bool) {
			if r.Broker == nil {
				return 0, false
			}
			return of(r.Broker), true
		}
	}
	add("throughput", "MB/s", true, always(func(r *Result) float64 { return r.BytesPerSecond() / 1e6 }))
	add("transactions", "1/s", true, func(r *Result) (float64, bool) {
		return r.TransactionsPerSecond(), r.Transactions > 0
	})
	add("requests", "1/s", true, always((*Result).RequestsPerSecond))
	add("records", "1/s", true, always((*Result).RecordsPerSecond))
	add("latency p50", "ms", false, latency(func(l *Latency) float64 { return l.P50 }))
	add("latency p90", "ms", false, latency(func(l *Latency) float64 { return l.P90 }))
	add("latency p99", "ms", false, latency(func(l *Latency) float64 { return l.P99 }))
	add("latency p99.9", "ms", false, latency(func(l *Latency) float64 { return l.P999 }))
	add("latency max", "ms", false, latency(func(l *Latency) float64 { return l.Max }))
	add("broker CPU", "cores", false, used(func(u *Usage) float64 { return u.Cores }))
	add("broker CPU per GB", "s/GB", false, used(func(u *Usage) float64 { return u.CPUSecondsPerGB }))
	add("broker CPU per request", "µs", false, used(func(u *Usage) float64 { return u.CPUMicrosPerRequest }))
	add("broker RSS", "MiB", false, used(func(u *Usage) float64 { return float64(u.RSS) / (1 << 20) }))
	return metrics
}

func spreadOf(results []*Result, of func(*Result) (float64, bool)) (Spread, bool) {
	var values []float64
	for _, r := range results {
		if v, ok := of(r); ok {
			values = append(values, v)
		}
	}
	return NewSpread(values), len(values) > 0
}
