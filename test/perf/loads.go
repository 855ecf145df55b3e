package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"moldau.dev/moldau/internal/client/loadgen"
)

// These constants set the data volumes and the warm-up time of the workloads. The produce benchmarks write a fixed
// volume instead of running for a fixed time. Otherwise the faster broker would write more and be slowed by a fuller
// page cache.
const (
	produceVolume = "2GB"
	fetchVolume   = "1GB" // fetchVolume is the size of the topic that the fetch benchmarks read.
	loadWarmup    = "1s"
	// maxWriteVolume is an upper bound on the bytes that one run of the load generator writes, including its warm-up.
	maxWriteVolume = 4 << 30
	// keepFiles is a topic setting that keeps a deleted topic's files until the benchmark has ended. Deleting them
	// would free their page cache in the middle of another measurement.
	keepFiles = "file.delete.delay.ms=7200000"
)

// recordTransfer stores the brokers' CPU seconds per GB under the given name, and the throughput in MB/s under the name
// with the suffix "-rate".
func (s *suite) recordTransfer(name, kind string, round int, r *loadgen.Result) {
	s.record(measurement{Metric: name, Broker: kind, Round: round, Value: r.Broker.CPUSecondsPerGB})
	s.record(measurement{Metric: name + "-rate", Broker: kind, Round: round, Value: r.BytesPerSecond() / 1e6})
}

// measureProduce measures the throughput and the CPU cost of producing large batches.
func (s *suite) measureProduce(ctx context.Context, b *broker, round int) error {
	for _, partitions := range []int{8, 64} {
		name := fmt.Sprintf("produce-%d", partitions)
		r, err := s.load(ctx, b, name, round, "produce", "-p", strconv.Itoa(partitions), "--bytes", produceVolume,
			"--warmup", loadWarmup)
		if err != nil {
			return err
		}
		s.recordTransfer(name, b.kind, round, r)
	}
	return nil
}

// fetchArgs returns the `moldau bench` arguments for reading the topic that all fetch benchmarks share. The first run
// with these arguments creates and fills the topic.
func (s *suite) fetchArgs(consumers int) []string {
	return []string{
		"consume", "-t", "hot", "--keep", "--fill", fetchVolume, "--config", "retention.ms=-1", "-c",
		strconv.Itoa(consumers),
	}
}

// measureFetch measures the throughput and the CPU cost of fetching from the page cache.
func (s *suite) measureFetch(ctx context.Context, b *broker, round int) error {
	for _, consumers := range []int{1, 8, 100} {
		name := fmt.Sprintf("fetch-%d", consumers)
		r, err := s.load(ctx, b, name, round,
			append(s.fetchArgs(consumers), "-d", s.options.duration.String(), "--warmup", loadWarmup)...)
		if err != nil {
			return err
		}
		s.recordTransfer(name, b.kind, round, r)
	}
	return nil
}

// measureRequests measures the rate and the CPU cost of Produce requests that contain a single record.
func (s *suite) measureRequests(ctx context.Context, b *broker, round int) error {
	for _, connections := range []int{1, 100, 1000} {
		name := fmt.Sprintf("requests-%d", connections)
		r, err := s.load(ctx, b, name, round, "requests", "-c", strconv.Itoa(connections), "-d",
			s.options.duration.String(), "--warmup", loadWarmup)
		if err != nil {
			return err
		}
		s.record(measurement{
			Metric: name,
			Broker: b.kind,
			Round:  round,
			Value:  float64(r.Requests) / r.Broker.CPUSeconds,
		})
		s.record(measurement{Metric: name + "-rate", Broker: b.kind, Round: round, Value: r.RequestsPerSecond()})
		if connections == 1 {
			s.record(measurement{Metric: name + "-p50", Broker: b.kind, Round: round, Value: r.Latency.P50 * 1e3})
		}
	}
	return nil
}

// measureFlush measures the rate of Produce requests that are fsynced before they are acknowledged.
func (s *suite) measureFlush(ctx context.Context, b *broker, round int) error {
	r, err := s.load(ctx, b, groupFlush, round, "requests", "-c", "64", "-p", "8", "--config", "flush.messages=1",
		"-d", s.options.duration.String(), "--warmup", loadWarmup)
	if err != nil {
		return err
	}
	s.record(measurement{Metric: groupFlush, Broker: b.kind, Round: round, Value: r.RequestsPerSecond()})
	return nil
}

// measureEndToEnd measures the latency from producer to consumer at a constant rate.
func (s *suite) measureEndToEnd(ctx context.Context, b *broker, round int) error {
	for _, rate := range []int{10_000, 30_000} {
		name := fmt.Sprintf("e2e-%d", rate)
		r, err := s.load(ctx, b, name, round, "e2e", "--rate", strconv.Itoa(rate), "-d",
			(2 * s.options.duration).String(), "--warmup", "2s",
			"--config", keepFiles)
		if err != nil {
			return err
		}
		s.record(measurement{Metric: name + "-p50", Broker: b.kind, Round: round, Value: r.Latency.P50})
		s.record(measurement{Metric: name + "-p99", Broker: b.kind, Round: round, Value: r.Latency.P99})
		s.record(measurement{Metric: name + "-p99.9", Broker: b.kind, Round: round, Value: r.Latency.P999})
	}
	return nil
}

// measureTransactions measures the throughput of large transactions relative to non-transactional produce, and the rate
// of single-record transactions.
func (s *suite) measureTransactions(ctx context.Context, b *broker, round int) error {
	flags := map[string][]string{"exactly-once": {"--transaction", "100ms"}}
	// Alternate many short runs with and without transactions, because the machine's speed drifts by more than the
	// overhead that is being measured. Delete each run's files immediately.
	short := []string{"produce", "-d", "500ms", "--warmup", "200ms", "--config", "file.delete.delay.ms=0"}
	var percents []float64
	for turn := range 9 {
		throughput := map[string]float64{}
		for _, name := range roundOrder(turn, []string{"at-least-once", "exactly-once"}) {
			r, err := s.loadWithoutPrefault(ctx, []*broker{b}, s.options.loadCore, name, round,
				slices.Concat(short, flags[name])...)
			if err != nil {
				return err
			}
			throughput[name] = r.BytesPerSecond()
		}
		percents = append(percents, 100*throughput["exactly-once"]/throughput["at-least-once"])
	}
	s.record(measurement{Metric: "exactly-once", Broker: b.kind, Round: round, Value: median(percents)})
	r, err := s.load(ctx, b, groupTransactions, round, "requests", "-c", "64", "--transaction", "0s", "-d",
		s.options.duration.String(), "--warmup", loadWarmup)
	if err != nil {
		return err
	}
	s.record(measurement{Metric: groupTransactions, Broker: b.kind, Round: round, Value: r.TransactionsPerSecond()})
	s.record(measurement{
		Metric: "transactions-cpu",
		Broker: b.kind,
		Round:  round,
		Value:  float64(r.Transactions) / r.Broker.CPUSeconds,
	})
	return nil
}

// median returns the median of values, or the higher of the two middle values if their number is even.
func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }
