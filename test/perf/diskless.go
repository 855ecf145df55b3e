package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// ordinary names a topic with three replicas on disk in the result files.
	ordinary = "ordinary"
	// lowCostInterval is the upload interval of the benchmark low-cost.
	lowCostInterval = 400 * time.Millisecond
)

var errNoObjects = errors.New("the diskless topic has written no objects: check the nodes' logs")

// disklessOptions holds the flags of the benchmark group diskless.
type disklessOptions struct {
	selected         []string
	interval, linger time.Duration
}

func (o *disklessOptions) addFlags(flags *flag.FlagSet) {
	addSelectionFlag(flags, groupDiskless, &o.selected, []string{"load", "low-cost"})
	flags.DurationVar(&o.interval, "diskless-interval", 0, "the upload interval, instead of the brokers' default")
	flags.DurationVar(&o.linger, "diskless-linger", 25*time.Millisecond, "the linger of producers to diskless topics")
}

// measureDiskless runs the selected benchmarks of diskless topics. docs/performance.md describes them.
func (s *suite) measureDiskless(ctx context.Context) (err error) {
	o := s.options.diskless
	s.noteAbout(groupDiskless, fmt.Sprintf("the producers' linger was %v.", o.linger))
	if o.interval > 0 {
		s.noteAbout(groupDiskless, fmt.Sprintf("the upload interval was %v instead of the default.", o.interval))
	}
	for _, name := range o.selected {
		s.logf("diskless: %s", name)
		switch name {
		case "load":
			err = errors.Join(err, s.measureRackLoads(ctx, groupDiskless, o.interval, o.linger))
		case "low-cost":
			err = errors.Join(err, s.measureRackLoads(ctx, "diskless-low-cost", lowCostInterval, lowCostInterval/4))
		}
	}
	return err
}

// recordWithPrefix stores the values of a round, with a prefix before the name of each metric.
func (s *suite) recordWithPrefix(prefix, kind string, round int, values metrics) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		s.record(measurement{Metric: prefix + "-" + name, Broker: kind, Round: round, Value: values[name]})
	}
}

// measureRackLoads measures the latency, the traffic and the cost of both kinds of topic at 20 MB/s.
func (s *suite) measureRackLoads(ctx context.Context, prefix string, interval, linger time.Duration) error {
	return s.withRackCluster(ctx, interval, func(ctx context.Context, c *rackCluster) error {
		for round := range s.options.rounds {
			if err := s.prefault(); err != nil {
				return err
			}
			for _, kind := range []string{ordinary, moldau} {
				l := rackLoad{
					topic: fmt.Sprint(kind, "-", round), interval: rackRecordSize * time.Second / 20e6,
					duration: s.shrunkTime(percentileTime), linger: 5 * time.Millisecond,
				}
				if kind == moldau {
					l.linger = linger
				}
				syncDisks()
				values, err := c.measureLoad(ctx, l, kind == moldau)
				if err != nil {
					return fmt.Errorf("topic %s: %w", l.topic, err)
				}
				s.recordWithPrefix(prefix, kind, round, values)
			}
		}
		return nil
	})
}

// measureLoad applies a load to a new topic. Its cost includes the consolidation of a diskless topic.
func (c *rackCluster) measureLoad(ctx context.Context, l rackLoad, diskless bool) (metrics, error) {
	const partitions = 12
	if err := c.createTopic(ctx, l.topic, partitions, diskless); err != nil {
		return nil, err
	}
	c.store.takeRequests()
	c.crossRackBytes.Store(0)
	latenciesMs, err := c.produceAndConsume(ctx, l)
	if err == nil && diskless {
		err = c.consolidate(ctx, l.topic)
	}
	if err != nil {
		return nil, err
	}
	requests, size := c.store.takeRequests(), float64(l.records()*rackRecordSize)
	traffic := float64(c.crossRackBytes.Load()) / size
	values := metrics{
		"p50": median(latenciesMs), "p99": percentile99(latenciesMs),
		"traffic": traffic, "cost": traffic * pricePerCrossRackByte * 1e12,
	}
	if !diskless {
		return values, nil
	}
	if requests.objects == 0 {
		return nil, errNoObjects
	}
	values["cost"] += requests.dollars() / size * 1e12
	values["upload-p50"] = median(requests.uploadsMs)
	for name, count := range map[string]int{
		"objects": requests.objects, "journal": requests.journal, "other-writes": requests.otherWrites,
		"reads": requests.reads, "deletes": requests.deletes,
	} {
		values[name+"-per-gb"] = float64(count) / size * 1e9
	}
	return values, nil
}
