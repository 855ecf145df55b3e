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
	flags.IntVar(&o.turns, "background-turns", 30, "number of pairs of turns with and without each background work")
	flags.DurationVar(&o.turn, "background-turn", 2*time.Second,
		"measured time of each of these turns; SQL queries lose their sessions if it is much longer")
}

// alone is the rival in the group "background": the same brokers without the work.
const alone = "alone"

// These are the times after the work has started or stopped during which no turn is measured.
const (
	workStartTime = time.Second
	workStopTime  = 500 * time.Millisecond
)

// workTime returns how long the work runs in total, which determines the size of its backlog. It runs once for every
// two turns, once to warm up, and once without the producer. stopTime is the time that it needs to stop.
func (o *backgroundOptions) workTime(stopTime time.Duration) time.Duration {
	return time.Duration((o.turns+1)/2+2) * (workStartTime + 2*o.turn + stopTime)
}

func backgroundBenchmarks() map[string]func(*backgroundRun, context.Context) error {
	return map[string]func(*backgroundRun, context.Context) error{
		"sql": (*backgroundRun).measureQueries, "iceberg": (*backgroundRun).measureTableBacklog,
		"tier": (*backgroundRun).measureTierReader, "drain": (*backgroundRun).measureDrain,
	}
}

// backgroundRun is one benchmark of the group "background".
type backgroundRun struct {
	*suite
	name string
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
	for _, name := range s.options.background.selected {
		s.logf("background: %s", name)
		ctx, cancel := context.WithTimeout(ctx, roundTimeout)
		if err := backgroundBenchmarks()[name](&backgroundRun{s, name}, ctx); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
		}
		cancel()
	}
	return failed
}

// work is background work with a backlog. It is stopped at first.
type work struct {
	start func() error
	// stop returns the amount of work that has been completed so far. It fails if the backlog is used up.
	stop func() (progress float64, _ error)
}

// switchedWork starts and stops work, and measures its throughput.
type switchedWork struct {
	work
	// startedAt is zero while the work is stopped.
	startedAt time.Time
	// progress is the result of the last stop. done and running are the totals since the last call of takeRate.
	progress, done float64
	running        time.Duration
}

func (w *switchedWork) isRunning() bool { return !w.startedAt.IsZero() }

// toggle starts the work if it is stopped, and stops it otherwise.
func (w *switchedWork) toggle() error {
	if !w.isRunning() {
		w.startedAt = time.Now()
		return w.start()
	}
	progress, err := w.stop()
	w.done, w.running = w.done+progress-w.progress, w.running+time.Since(w.startedAt)
	w.progress, w.startedAt = progress, time.Time{}
	return err
}

// takeRate returns the progress per second of running time since the last call. The work must be stopped.
func (w *switchedWork) takeRate() float64 {
	rate := w.done / w.running.Seconds()
	w.done, w.running = 0, 0
	return rate
}

// compare measures pairs of turns without and with the work, and then lets the work run without a producer. leaders[i]
// must lead partition i of steadyTopic.
//
// The p99 of each side is that of all its requests. Every second pair has the reverse order, so the work starts and
// stops only once for two pairs.
func (r *backgroundRun) compare(ctx context.Context, definition work, leaders ...*broker) (err error) {
	o, w := &r.options.background, &switchedWork{work: definition}
	p, err := newSteadyProducer(ctx, leaders)
	if err != nil {
		return err
	}
	defer p.close()
	defer r.startProfiles(ctx, "background-"+r.name, leaders...)()
	defer func() {
		if w.isRunning() {
			err = errors.Join(err, w.toggle())
		}
	}()
	// The producer never pauses, because the work would then run without a limit.
	setRunning := func(isRunning bool) error {
		if isRunning == w.isRunning() {
			return nil
		}
		settle := workStopTime
		if isRunning {
			settle = workStartTime
		}
		return p.produceDuring(func() error { return errors.Join(w.toggle(), pause.For(ctx, settle)) })
	}
	if err := errors.Join(setRunning(true), setRunning(false)); err != nil {
		return fmt.Errorf("warm up: %w", err)
	}
	w.takeRate()
	metric := "background-" + r.name
	latenciesMs := map[string][]float64{}
	for turn := range o.turns {
		for _, side := range roundOrder(turn, []string{alone, moldau}) {
			if err := setRunning(side == moldau); err != nil {
				return err
			}
			more, err := p.produce(o.turn)
			if err != nil {
				return err
			}
			latenciesMs[side] = append(latenciesMs[side], more...)
		}
	}
	for _, side := range []string{alone, moldau} {
		r.record(measurement{Metric: metric + "-p99", Broker: side, Value: percentile99(latenciesMs[side])})
	}
	if err := setRunning(false); err != nil {
		return err
	}
	rateBeside := w.takeRate()
	// The admission control lifts its limit one second after the last request.
	err = errors.Join(pause.For(ctx, time.Second), w.toggle(), pause.For(ctx, workStartTime+2*o.turn), w.toggle())
	if err != nil {
		return err
	}
	rateAlone := w.takeRate()
	r.record(measurement{Metric: metric + "-rate", Broker: moldau, Value: rateBeside / rateAlone})
	r.record(measurement{Metric: metric + "-rate-beside", Broker: moldau, Value: rateBeside})
	r.record(measurement{Metric: metric + "-rate-alone", Broker: moldau, Value: rateAlone})
	return nil
}
