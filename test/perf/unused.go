package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"moldau.dev/moldau/internal/client/loadgen"
)

// unusedStarts is how many starts make a round: the difference is smaller than their noise.
const unusedStarts = 7

// unused measures what the HTTP services cost a node on which nobody asks for them. It builds two
// binaries alike, one with the tag noservices.
func (s *suite) unused(ctx context.Context) (err error) {
	var pair []*broker
	defer func() { err = errors.Join(err, remove(pair)) }()
	var sizes [2]float64
	for i, tags := range []string{"noservices", ""} {
		dir := filepath.Join(s.installation.dir, "unused-"+tags)
		own := &installation{kafka: s.installation.kafka, moldau: filepath.Join(dir, "moldau"), dir: dir}
		build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-ldflags=-s -w", "-tags="+tags, "-o", own.moldau, "moldau.dev/moldau/cmd/moldau")
		build.Env = append([]string{"CGO_ENABLED=0"}, os.Environ()...)
		if out, err := build.CombinedOutput(); err != nil {
			return fmt.Errorf("go build: %w\n%s", err, out)
		}
		info, err := os.Stat(own.moldau)
		if err != nil {
			return err
		}
		b, err := own.newBroker(ctx, moldau)
		if err != nil {
			return err
		}
		pair, sizes[i] = append(pair, b), float64(info.Size())/1e6
		if err := startWithTopic(ctx, b, "first", 1); err != nil {
			return err
		}
		if err := s.stopWithin(ctx, b); err != nil {
			return err
		}
	}
	for round := range s.options.rounds {
		var later, larger []float64
		for start := range unusedStarts {
			var ms, mib [2]float64
			for _, i := range order(start, []int{0, 1}) {
				if ms[i], mib[i], err = s.startOnce(ctx, pair[i]); err != nil {
					return err
				}
			}
			later, larger = append(later, ms[1]-ms[0]), append(larger, mib[1]-mib[0])
		}
		s.record(measurement{Metric: "unused-rss", Broker: moldau, Round: round, Value: middleOf(larger)})
		s.record(measurement{Metric: "unused-start", Broker: moldau, Round: round, Value: middleOf(later)})
		s.record(measurement{Metric: "unused-binary", Broker: moldau, Round: round, Value: sizes[1] - sizes[0]})
	}
	return nil
}

func middleOf(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func startWithTopic(ctx context.Context, b *broker, topic string, partitions int32) error {
	if err := b.start(anyCPU); err != nil {
		return err
	}
	if err := b.await(ctx); err != nil {
		return err
	}
	return createTopic(ctx, b, topic, partitions)
}

// startOnce returns the time to the first acknowledged record, and the resident memory then.
func (s *suite) startOnce(ctx context.Context, b *broker) (ms, mib float64, err error) {
	began := time.Now()
	if err := b.start(anyCPU); err != nil {
		return 0, 0, err
	}
	if err := firstAck(ctx, b); err != nil {
		return 0, 0, err
	}
	ms = time.Since(began).Seconds() * 1e3
	process, err := loadgen.ReadProcess(b.pid())
	return ms, float64(process.RSS) / (1 << 20), errors.Join(err, s.stopWithin(ctx, b))
}
