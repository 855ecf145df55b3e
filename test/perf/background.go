package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"time"

	"moldau.dev/moldau/internal/base/pause"
)

// backgroundOptions holds the flags of the group "background".
type backgroundOptions struct {
	selected []string
	turns    int
	turn     time.Duration
}

func (o *backgroundOptions) addFlags(flags *flag.FlagSet) {
	addSelectionFlag(flags, groupBackground, &o.selected, slices.Sorted(maps.Keys(backgroundBenchmarks())))
	flags.IntVar(&o.turns, "background-turns", 3, "number of turns with and without each kind of background work")
	flags.DurationVar(&o.turn, "background-turn", 3*time.Second, "measured time of each of these turns")
}

// These are the times that a turn waits for the work to start or to stop before it measures.
const (
	workStartTime = 1500 * time.Millisecond
	workStopTime  = 700 * time.Millisecond
)

// workTime returns how long the work runs in total, which determines the size of its backlog.
func (o *backgroundOptions) workTime() time.Duration {
	return time.Duration(o.turns+1) * (workStartTime + o.turn)
}

func backgroundBenchmarks() map[string]func(*backgroundRun, context.Context) error {
	return map[string]func(*backgroundRun, context.Context) error{
		"sql": (*backgroundRun).measureQueries, "iceberg": (*backgroundRun).measureTableBacklog,
		"tier": (*backgroundRun).measureTierReader, "drain": (*backgroundRun).measureDrain,
	}
}

// backgroundRun is one round of one benchmark of the group "background".
type backgroundRun struct {
	*suite
	name  string
	round int
}

// measureBackground measures the latency of a steady producer with and without each kind of background work. All nodes
// and their child processes share one CPU, and this process runs on another one.
func (s *suite) measureBackground(ctx context.Context) (failed error) {
	// With a GOMAXPROCS of 1, the producer would wait for other goroutines instead of preempting them.
	unpin, err := pinThisProcess(s.options.loadCore, 16)
	if err != nil {
		return err
	}
	defer func() { failed = errors.Join(failed, unpin()) }()
	for round := 0; round < s.options.rounds && failed == nil; round++ {
		for _, name := range s.options.background.selected {
			s.logf("background, round %d of %d: %s", round+1, s.options.rounds, name)
			ctx, cancel := context.WithTimeout(ctx, roundTimeout)
			if err := backgroundBenchmarks()[name](&backgroundRun{s, name, round}, ctx); err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
			}
			cancel()
		}
	}
	return failed
}

// work is background work with a backlog. It is stopped at first.
type work struct {
	start, stop func() error
	// progress returns the amount of work done so far. It fails if the backlog is used up.
	progress func() (float64, error)
}

// compare alternates turns without and with the work, and then lets the work run without a producer. leaders[i] must
// lead partition i of steadyTopic.
func (r *backgroundRun) compare(ctx context.Context, w work, leaders ...*broker) error {
	o := &r.options.background
	p, err := newSteadyProducer(ctx, leaders)
	if err != nil {
		return err
	}
	defer p.close()
	var withoutMs, withMs []float64
	var rateBeside float64
	for range o.turns {
		if _, err := p.produce(workStopTime); err != nil {
			return err
		}
		without, err := p.produce(o.turn)
		if err != nil {
			return err
		}
		var with []float64
		rate, err := w.run(o.turn, func(d time.Duration) (err error) {
			with, err = p.produce(d)
			return err
		})
		if err != nil {
			return err
		}
		r.logf("  p99 without the work %.2f ms, and with it %.2f ms at a rate of %.4g",
			percentile99(without), percentile99(with), rate)
		withoutMs, withMs = append(withoutMs, without...), append(withMs, with...)
		rateBeside += rate / float64(o.turns)
	}
	rateAlone, err := w.run(o.turn, func(d time.Duration) error { return pause.For(ctx, d) })
	if err != nil {
		return err
	}
	report := func(metric string, value float64) {
		r.record(measurement{Metric: "background-" + r.name + metric, Broker: moldau, Round: r.round, Value: value})
	}
	report("-p99", percentile99(withMs)/percentile99(withoutMs))
	report("-p99-without", percentile99(withoutMs))
	report("-p99-with", percentile99(withMs))
	report("-rate", rateBeside/rateAlone)
	report("-rate-beside", rateBeside)
	report("-rate-alone", rateAlone)
	return nil
}

// run starts the work, calls spend for workStartTime and then for the given duration, and stops the work. It returns
// the progress per second during the second call.
func (w work) run(duration time.Duration, spend func(time.Duration) error) (rate float64, err error) {
	if err := w.start(); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, w.stop()) }()
	if err := spend(workStartTime); err != nil {
		return 0, err
	}
	before, beforeErr := w.progress()
	began := time.Now()
	spendErr := spend(duration)
	after, afterErr := w.progress()
	return (after - before) / time.Since(began).Seconds(), errors.Join(beforeErr, spendErr, afterErr)
}
