package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// streamsOptions holds the flags of the group "streams".
type streamsOptions struct {
	selected       []string
	jars, profiles string
	scale          float64
	javaProperties []string
}

func (o *streamsOptions) addFlags(flags *flag.FlagSet) {
	addSelectionFlag(flags, groupStreams, &o.selected, slices.Sorted(maps.Keys(streamsBenchmarks())))
	flags.StringVar(&o.jars, "streams-jars", "bin/streams", "`directory` with the jars of test/interop/streams/pom.xml")
	flags.StringVar(&o.profiles, "streams-profiles", "",
		"`directory` for CPU and heap profiles of the Go application; the CPU profiles exclude the warm-up")
	flags.Float64Var(&o.scale, "streams-scale", 1,
		"`factor` for the records, the keys and the durations; the table's labels assume the default")
	flags.Func("streams-java-property", "`NAME=VALUE` to configure Kafka Streams; may be repeated",
		func(property string) error {
			o.javaProperties = append(o.javaProperties, property)
			return nil
		})
}

// These constants name the topologies of the applications, and the benchmarks that measure their CPU time.
const (
	filterWorkload = "filter"
	countWorkload  = "count"
	joinWorkload   = "join"
)

func streamsBenchmarks() map[string]func(*streamsRun, context.Context) error {
	return map[string]func(*streamsRun, context.Context) error{
		filterWorkload: (*streamsRun).measureFilter, countWorkload: (*streamsRun).measureCount,
		joinWorkload: (*streamsRun).measureJoin, "memory": (*streamsRun).measureMemory,
		"restart": (*streamsRun).measureRestart,
	}
}

// streamsRun is one round of one benchmark of the group "streams". The Go application, whose kind is moldau, and the
// Java application, whose kind is kafka, take turns on the same unpinned Moldau node.
type streamsRun struct {
	*suite
	node  *tableNode
	name  string
	round int
}

// measureStreams compares package streams with Kafka Streams. If one benchmark fails, the others of the round still
// run.
func (s *suite) measureStreams(ctx context.Context) error {
	if err := s.buildStreamsApps(ctx); err != nil {
		return err
	}
	o := s.options.streams
	if o.scale != 1 || o.profiles != "" || len(o.javaProperties) > 0 {
		s.results.Notes = append(s.results.Notes, fmt.Sprintf("%s: a trial with scale %g, profiling %t and the Java "+
			"properties %q.", groupStreams, o.scale, o.profiles != "", o.javaProperties))
	}
	for round := range s.options.rounds {
		var failed error
		for _, name := range o.selected {
			s.logf("streams, round %d of %d: %s", round+1, s.options.rounds, name)
			if err := s.runStreamsBenchmark(ctx, name, round); err != nil {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", name, err))
			}
			if ctx.Err() != nil {
				return errors.Join(failed, ctx.Err())
			}
		}
		if failed != nil {
			return failed
		}
	}
	return nil
}

func (s *suite) runStreamsBenchmark(ctx context.Context, name string, round int) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	properties := map[string]string{}
	if name != "restart" { // The others do not measure the start, so the delay would only make them longer.
		properties["group.initial.rebalance.delay.ms"] = "0"
		properties["group.streams.initial.rebalance.delay.ms"] = "0"
	}
	return s.withTableNode(ctx, properties, func(n *tableNode) error {
		return streamsBenchmarks()[name](&streamsRun{s, n, name, round}, ctx)
	})
}

// forEachKind calls measure for the Go application and, unless it is skipped, for the Java application.
func (r *streamsRun) forEachKind(measure func(kind string) error) (failed error) {
	for _, kind := range roundOrder(r.round, r.kinds()) {
		if err := measure(kind); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", kind, err))
		}
	}
	return failed
}

func (r *streamsRun) report(kind, metric string, value float64) {
	r.record(measurement{Metric: "streams-" + metric, Broker: kind, Round: r.round, Value: value})
}

// scaled applies the flag -streams-scale to a count or a duration.
func scaled[T int | time.Duration](r *streamsRun, n T) T {
	return max(T(float64(n)*r.options.streams.scale), 1)
}

const (
	streamsPartitions = 4
	backlogKeys       = 1_000_000
)

// streamsBacklog is an input topic that is complete before an application starts, so that the application never waits
// for a producer.
type streamsBacklog struct {
	workload string
	// The first warmup records are not measured.
	warmup, records int
	want            *outputDigest
}

// newBacklog writes the input topic. Its first records have each key once, and the others have uniformly random keys.
// expect adds the output for a record to the digest.
func (r *streamsRun) newBacklog(
	ctx context.Context, workload string, warmup, measured int, expect func(d *outputDigest, key int, value []byte),
) (*streamsBacklog, error) {
	b := &streamsBacklog{workload, scaled(r, warmup), scaled(r, warmup+measured), newOutputDigest(workload)}
	random := newStreamsRandom()
	order := random.Perm(scaled(r, backlogKeys))
	return b, r.fillTopic(ctx, backlogInput, nil, b.records, func(i int) (int, []byte) {
		key, value := random.IntN(len(order)), streamsValue(random.Int())
		if i < len(order) {
			key = order[i]
		}
		expect(b.want, key, value)
		return key, value
	})
}

func (r *streamsRun) measureFilter(ctx context.Context) error {
	b, err := r.newBacklog(ctx, filterWorkload, 4_000_000, 4_000_000, func(d *outputDigest, key int, value []byte) {
		if value[0] < 'n' {
			d.add(streamsKey(key), slices.Concat(value[halfValue:], value[:halfValue]))
		}
	})
	if err != nil {
		return err
	}
	return r.measureCPU(ctx, b)
}

func (r *streamsRun) measureCount(ctx context.Context) error {
	counts := make([]uint64, scaled(r, backlogKeys))
	b, err := r.newBacklog(ctx, countWorkload, 1_500_000, 1_500_000, func(d *outputDigest, key int, _ []byte) {
		counts[key]++
		d.add(streamsKey(key), encodeCount(counts[key]))
	})
	if err != nil {
		return err
	}
	return r.measureCPU(ctx, b)
}

// measureJoin relies on both libraries loading the whole table first, because its records have earlier timestamps.
func (r *streamsRun) measureJoin(ctx context.Context) error {
	if err := r.fillTopic(ctx, "table", nil, scaled(r, backlogKeys), func(key int) (int, []byte) {
		return key, streamsValue(key)
	}); err != nil {
		return err
	}
	b, err := r.newBacklog(ctx, joinWorkload, 1_000_000, 1_500_000, func(d *outputDigest, key int, value []byte) {
		d.add(streamsKey(key), slices.Concat(value[:halfValue], streamsValue(key)[:halfValue]))
	})
	if err != nil {
		return err
	}
	return r.measureCPU(ctx, b)
}

func (r *streamsRun) measureCPU(ctx context.Context, b *streamsBacklog) error {
	return r.forEachKind(func(kind string) error { return r.processBacklog(ctx, b, kind) })
}

// processBacklog runs a new application, verifies its output, and reports the records per CPU-second after the warm-up.
func (r *streamsRun) processBacklog(ctx context.Context, b *streamsBacklog, kind string) error {
	c := appConfig{kind: kind, workload: b.workload, input: backlogInput, partitions: streamsPartitions}
	return r.withApp(ctx, c, func(app *streamsApp) error {
		if err := errors.Join(prepareMachine(), app.start(anyCPU)); err != nil {
			return err
		}
		first, last, err := app.observe(ctx, b)
		if err != nil {
			return err
		}
		outputs, err := app.stopAndVerify(ctx, b.want)
		if err != nil {
			return err
		}
		r.report(c.kind, b.workload, float64(last.records-first.records)/(last.cpuSeconds-first.cpuSeconds))
		if b.workload == countWorkload && c.kind == kafka && r.round == 0 {
			r.results.Notes = append(r.results.Notes, groupStreams+": Java's count emitted "+strconv.Itoa(outputs)+
				" updates for "+strconv.Itoa(b.records)+" records.")
		}
		return nil
	})
}

// commitSample describes an application just after a commit.
type commitSample struct {
	records    int
	cpuSeconds float64
}

// observe waits until the application has processed the backlog. It returns the last commit of the warm-up and the
// final commit.
func (a *streamsApp) observe(ctx context.Context, b *streamsBacklog) (first, last commitSample, err error) {
	err = a.awaitCommits(ctx, func(records, _ int) (isDone bool, err error) {
		if records == last.records {
			return false, nil
		}
		wasWarm := last.records > b.warmup
		last = commitSample{records: records}
		last.cpuSeconds, err = cpuSeconds(a.pid())
		if records <= b.warmup {
			first = last
		} else if !wasWarm {
			err = errors.Join(err, a.restartProfile())
		}
		return records >= b.records, err
	})
	return first, last, err
}
