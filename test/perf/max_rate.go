package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"moldau.dev/moldau/internal/client/loadgen"
)

// maxRateArgs imitate the workload max-rate-1-topic-16-partitions-1kb of github.com/openmessaging/benchmark. Retention
// keeps the topic within the page cache.
var maxRateArgs = []string{
	"e2e", "-p", "16", "--batch-size", "128KiB", "--fetch-size", "10MiB", "--linger", "1ms", "--warmup", "2s",
	"--config", "segment.bytes=67108864", "--config", "retention.bytes=67108864", "--config", "file.delete.delay.ms=0",
}

// measureMaxRate measures the end-to-end latency of a broker whose producer writes as fast as it can. Such a producer
// waits while the broker stalls, which hides the stall. So both brokers then get a fixed schedule, at 70% of the rate
// that Apache Kafka has reached. Moldau also gets the full rate, which Apache Kafka cannot keep on a schedule.
func (s *suite) measureMaxRate(ctx context.Context) (err error) {
	load := func(ctx context.Context, b *broker, name string, round int, rate float64) (*loadgen.Result, error) {
		duration := s.shrunkTime(percentileTime)
		if round == warmUpTurn {
			duration /= 6
		}
		return s.load(ctx, b, name, round,
			slices.Concat(maxRateArgs, []string{"--duration", duration.String(), "--rate", fmt.Sprint(rate)})...)
	}
	pair, err := s.warmPair(ctx, func(ctx context.Context, kind string) (*broker, error) {
		return s.newRival(ctx, kind, map[string]string{
			"log.retention.check.interval.ms": "500", "log.initial.task.delay.ms": "500",
		})
	}, func(ctx context.Context, b *broker) error {
		return warmUp(ctx, []*broker{b}, s.shrunkTime(percentileTime), func() error {
			_, err := load(ctx, b, "", warmUpTurn, 0)
			return err
		})
	})
	defer func() { err = errors.Join(err, remove(pair)) }()
	if err != nil {
		return err
	}
	var rivalRate float64
	for _, b := range pair { // Apache Kafka comes first.
		report := func(metric string, v float64) { s.record(measurement{Metric: metric, Broker: b.kind, Value: v}) }
		err := b.whileRunning(func() error {
			r, err := load(ctx, b, groupMaxRate, 0, 0)
			if err != nil {
				return err
			}
			report(groupMaxRate, r.BytesPerSecond()/1e6)
			report("max-rate-p99", latencyOf(r).P99)
			rivalRate = cmp.Or(rivalRate, r.RecordsPerSecond())
			if b.kind == moldau {
				if r, err = load(ctx, b, "max-rate-equal", 0, rivalRate); err != nil {
					return err
				}
			}
			report("max-rate-equal-p99", latencyOf(r).P99)
			if r, err = load(ctx, b, "max-rate-70", 0, 0.7*rivalRate); err != nil {
				return err
			}
			report("max-rate-70-p99", latencyOf(r).P99)
			return nil
		})
		if err != nil {
			return fmt.Errorf("%s: %w", b.kind, err)
		}
	}
	return nil
}
