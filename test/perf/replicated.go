package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"moldau.dev/moldau/internal/client/loadgen"
)

// replicatedVolume is the amount of data produced in each round. The three nodes together write three times as much.
const replicatedVolume = "1GB"

// measureReplicated measures the CPU cost and the end-to-end latency of a three-node cluster under load.
func (s *suite) measureReplicated(ctx context.Context) error {
	for _, kind := range s.kinds() {
		if err := s.measureReplicatedOf(ctx, kind); err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
	}
	return nil
}

func (s *suite) measureReplicatedOf(ctx context.Context, kind string) (err error) {
	c, err := s.installation.newCluster(ctx, kind)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove(c.nodes)) }()
	if err := c.start(ctx); err != nil {
		return err
	}
	defer c.client.Close()
	load := func(name string, round int, args ...string) (*loadgen.Result, error) {
		syncDisks()
		return s.loadOn(ctx, c.nodes, anyCPU, name, round,
			append(args, "-p", "12", "-r", strconv.Itoa(clusterSize), "--config", "min.insync.replicas=2")...)
	}
	// Warm up for longer than in the single-node benchmarks, because the JIT compilers of three Kafka JVMs share the
	// CPUs with the load generator.
	endToEnd := []string{"e2e", "--rate", "5000", "--warmup", "2s", "--config", keepFiles}
	if _, err := load("warm-up", -1, append(endToEnd, "-d", (12*s.options.duration).String())...); err != nil {
		return err
	}
	for round := range s.options.rounds {
		r, err := load("replicated-e2e", round, append(endToEnd, "-d", (2*s.options.duration).String())...)
		if err != nil {
			return err
		}
		s.record(measurement{Metric: "replicated-e2e-p50", Broker: kind, Round: round, Value: r.Latency.P50})
		s.record(measurement{Metric: "replicated-e2e-p99", Broker: kind, Round: round, Value: r.Latency.P99})
	}
	produce := []string{"produce", "--warmup", "200ms", "--config", "file.delete.delay.ms=0"}
	if _, err := load("warm-up", -1, append(produce, "--bytes", s.options.warmup)...); err != nil {
		return err
	}
	for round := range s.options.rounds {
		r, err := load("replicated-produce", round, append(produce, "--bytes", replicatedVolume)...)
		if err != nil {
			return err
		}
		s.recordTransfer("replicated-produce", kind, round, r)
	}
	return nil
}
