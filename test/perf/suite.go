package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/internal/client/loadgen"
	"moldau.dev/moldau/test/harness/apachekafka"
)

// roundTimeout limits one round of a benchmark of Connect, of mirrors or of stream processing.
const roundTimeout = 15 * time.Minute

// suite is the state of one benchmark run.
type suite struct {
	options      options
	installation *installation
	results      *runResults
	// previousNodes are the nodes of earlier large clusters, whose directories still exist.
	previousNodes []*broker
}

func newSuite(ctx context.Context, o options, dir string) (*suite, error) {
	install, err := apachekafka.Find()
	if errors.Is(err, apachekafka.ErrNotInstalled) && o.skipKafka {
		install = new(apachekafka.Install) // It can still write the properties file of a Moldau node.
	} else if err != nil {
		return nil, err
	}
	if _, err := os.Stat(o.moldau); err != nil {
		return nil, fmt.Errorf("%w; run `make build` first", err)
	}
	version, err := exec.CommandContext(ctx, o.moldau, "version").Output()
	if err != nil {
		return nil, fmt.Errorf("%s version: %w", o.moldau, err)
	}
	return &suite{
		options:      o,
		installation: &installation{kafka: install, moldau: o.moldau, dir: dir, isProfiled: o.profiles != ""},
		results: &runResults{
			Schema:     schema,
			Started:    time.Now().UTC(),
			Machine:    thisMachine(dir),
			Rounds:     o.rounds,
			Properties: kafkaDefaults,
			KafkaFlags: apachekafka.StartScriptFlags,
			Versions: map[string]string{
				moldau: strings.TrimSpace(string(version)),
				kafka:  "Apache Kafka " + install.Version(),
			},
		},
	}, nil
}

// group is a named set of benchmarks whose rounds alternate between the running Moldau and Apache Kafka brokers.
type group struct {
	name string
	run  func(ctx context.Context, b *broker, round int) error
}

// pairFunc runs benchmarks on brokers that have been started and suspended.
type pairFunc func(ctx context.Context, pair []*broker) error

// pinnedGroup is a group of benchmarks that shares its pair of brokers with other groups.
type pinnedGroup struct {
	name string
	run  pairFunc
}

// run runs the selected benchmark groups. If one group fails, the remaining groups still run.
func (s *suite) run(ctx context.Context) error {
	inRounds := func(g group) pinnedGroup {
		return pinnedGroup{g.name, func(ctx context.Context, pair []*broker) error { return s.alternate(ctx, pair, g) }}
	}
	loaded := slices.DeleteFunc([]pinnedGroup{
		{groupFetch, s.measureFetch},
		{groupProduce, s.measureProduce},
		{groupRequests, s.measureRequests},
		{groupFlush, s.measureFlush},
		inRounds(group{groupPerfTest, s.measurePerfTest}),
		inRounds(group{groupTransactions, s.measureTransactions}),
	}, func(g pinnedGroup) bool { return !s.isSelected(g.name) })
	var failed error
	if len(loaded) > 0 {
		failed = s.runPinned(ctx, loaded)
	}
	for _, g := range []struct {
		name string
		run  func(context.Context) error
	}{
		{groupProduction, s.measureProduction},
		{groupMaxRate, s.measureMaxRate},
		{groupTLS, s.measureTLS},
		{groupStart, s.measureStartup},
		{groupIdle, s.measureIdle},
		{groupKeys, s.measureKeySearch},
		{groupPartitions, s.measurePartitions},
		{groupCompaction, s.measureCompaction},
		{groupTier, s.measureTier},
		{groupTierCold, s.measureColdTier},
		{groupTables, s.measureTables},
		{groupConnect, s.measureConnect},
		{groupStreams, s.measureStreams},
		{groupSQL, s.measureSQL},
		{groupNexmark, s.measureNexmark},
		{groupMirror, s.measureMirrors},
		{groupDiskless, s.measureDiskless},
		{groupDelays, s.measureDelays},
		{groupBackground, s.measureBackground},
		{groupConsuming, s.measureGroups},
		{groupExpiry, s.measureExpiry},
		{groupRegistry, s.measureRegistry},
		{groupCluster, s.measureOutages},
		{groupFailover, s.measureFailover},
		{groupFrozen, s.measureFrozen},
		{groupClients, s.measureManyClients},
		{groupGrowth, s.measureGrowth},
	} {
		if !s.isSelected(g.name) || ctx.Err() != nil {
			continue
		}
		s.logf("%s", g.name)
		if err := g.run(ctx); err != nil {
			failed = errors.Join(failed, s.recordFailure(g.name, err))
		}
	}
	return errors.Join(failed, ctx.Err())
}

// runPinned runs the given benchmark groups against one Moldau broker and one Apache Kafka broker, both pinned to a
// CPU.
func (s *suite) runPinned(ctx context.Context, groups []pinnedGroup) (err error) {
	pair, err := s.warmPair(ctx, func(ctx context.Context, kind string) (*broker, error) {
		return s.newRival(ctx, kind, nil)
	}, s.warm)
	defer func() { err = errors.Join(err, remove(pair)) }()
	if err != nil {
		return err
	}
	for _, g := range groups {
		if failed := g.run(ctx, pair); failed != nil {
			err = errors.Join(err, s.recordFailure(g.name, failed))
		}
		if ctx.Err() != nil {
			break
		}
	}
	return err
}

// dropCachesFor drops the kernel's caches before a benchmark that creates many files, so that files deleted by earlier
// benchmarks do not slow it down. If that fails, it adds a note to the results.
func (s *suite) dropCachesFor(group string) {
	err := dropCaches()
	if err == nil {
		return
	}
	note := fmt.Sprintf("%s: the kernel's caches could not be dropped before each round (%v), so previously deleted "+
		"files may have slowed down file creation.", group, err)
	if !slices.Contains(s.results.Notes, note) {
		s.logf("%s", note)
		s.results.Notes = append(s.results.Notes, note)
	}
}

// recordFailure logs the failure of a benchmark group and adds it to the notes of the results. It returns err wrapped
// with the benchmark group's name.
func (s *suite) recordFailure(group string, err error) error {
	err = fmt.Errorf("%s: %w", group, err)
	s.logf("FAILED %v", err)
	first, _, _ := strings.Cut(err.Error(), "\n")
	s.results.Notes = append(s.results.Notes, failurePrefix+first)
	return err
}

func (s *suite) isSelected(group string) bool { return slices.Contains(s.options.groups, group) }

// kinds returns the broker implementations to measure.
func (s *suite) kinds() []string {
	if s.options.skipKafka {
		return []string{moldau}
	}
	return []string{kafka, moldau}
}

// roundOrder returns a copy of items that is reversed in odd rounds, so that the brokers take turns going first.
func roundOrder[T any](round int, items []T) []T {
	items = slices.Clone(items)
	if round%2 == 1 {
		slices.Reverse(items)
	}
	return items
}

// warmPair starts Moldau and Apache Kafka pinned to a CPU, warms them up, and suspends them. Both receive the same
// warm-up load, which lets the JVM compile its hot paths.
func (s *suite) warmPair(
	ctx context.Context,
	create func(context.Context, string) (*broker, error),
	warm func(context.Context, *broker) error,
) ([]*broker, error) {
	var pair []*broker
	for _, kind := range s.kinds() {
		b, err := create(ctx, kind)
		if err != nil {
			return pair, err
		}
		pair = append(pair, b)
		if err := b.startAndAwait(ctx, s.options.brokerCore); err != nil {
			return pair, err
		}
		s.logf("warming up %s", kind)
		if err := warm(ctx, b); err != nil {
			return pair, fmt.Errorf("warm up %s: %w", kind, err)
		}
		if err := b.pause(); err != nil {
			return pair, err
		}
	}
	return pair, nil
}

// warm warms up a broker by briefly running each workload that the selected benchmarks use.
func (s *suite) warm(ctx context.Context, b *broker) error {
	warmFor := func(seconds int) string { return s.shrunkTime(time.Duration(seconds) * time.Second).String() }
	loads := [][]string{{"produce", "--bytes", s.options.warmup, "--warmup", "0s"}}
	if s.isSelected(groupFetch) {
		// The JVM needs tens of thousands of fetches to compile their path, and its compiler shares the broker's core.
		loads = append(loads, append(s.fetchArgs(), "-d", warmFor(45), "--warmup", "0s"))
	}
	if s.isSelected(groupRequests) || s.isSelected(groupFlush) {
		loads = append(loads, []string{"requests", "-c", "100", "-d", warmFor(10), "--warmup", "0s"})
	}
	if s.isSelected(groupFlush) {
		loads = append(loads, []string{"requests", "-d", warmFor(3), "--warmup", "0s", "--config", syncEach})
	}
	if s.isSelected(groupTransactions) {
		loads = append(loads, []string{"requests", "--transaction", "0s", "-d", "40s", "--warmup", "0s"})
	}
	for i, args := range loads {
		limit := s.shrunkTime(time.Minute)
		if i == 0 {
			limit = 0 // Do not repeat the produce load, because it writes gigabytes.
		}
		err := warmUp(ctx, []*broker{b}, limit, func() error {
			_, err := s.load(ctx, b, "warm-up", -1, args...)
			return err
		})
		if err != nil {
			return err
		}
	}
	if s.isSelected(groupPerfTest) {
		return s.warmPerfTest(ctx, b)
	}
	return nil
}

// alternate runs the rounds of benchmark group g. Each round measures the two brokers one after the other, and the
// broker that is not being measured is suspended.
func (s *suite) alternate(ctx context.Context, pair []*broker, g group) error {
	for round := range s.options.rounds {
		for _, b := range roundOrder(round, pair) {
			s.logf("%s, round %d of %d: %s", g.name, round+1, s.options.rounds, b.kind)
			syncDisks()
			if err := b.resume(ctx); err != nil {
				return err
			}
			if err := errors.Join(g.run(ctx, b, round), b.pause()); err != nil {
				return err
			}
		}
	}
	return nil
}

// prepareMachine flushes dirty pages and prefaults memory, so that earlier activity does not affect the next
// measurement.
func prepareMachine() error {
	syncDisks()
	return prefaultMemory(maxWriteVolume)
}

// prefault prepares enough memory for the writes of a benchmark (see prefaultMemory).
func (s *suite) prefault() error { return prefaultMemory(s.shrunk(maxWriteVolume)) }

// shrunk returns a size divided by the flag -shrink.
func (s *suite) shrunk(size int64) int64 { return size / int64(s.options.shrink) }

// shrunkTime returns a duration divided by the flag -shrink.
func (s *suite) shrunkTime(d time.Duration) time.Duration { return d / time.Duration(s.options.shrink) }

// remove kills the brokers and deletes their directories.
func remove(brokers []*broker) error {
	var err error
	for _, b := range brokers {
		err = errors.Join(err, b.remove())
	}
	return err
}

// load runs `moldau bench` against b, pinned to the load generator's CPU. The result of round -1 (the warm-up) is not
// stored.
func (s *suite) load(ctx context.Context, b *broker, name string, round int, args ...string) (*loadgen.Result, error) {
	return s.loadOn(ctx, []*broker{b}, s.options.loadCore, name, round, args...)
}

// loadOn runs the load generator like load, but against a cluster of several brokers. pin is the CPU to pin it to, or
// anyCPU.
func (s *suite) loadOn(
	ctx context.Context, brokers []*broker, pin int, name string, round int, args ...string,
) (*loadgen.Result, error) {
	if err := s.prefault(); err != nil {
		return nil, err
	}
	return s.loadWithoutPrefault(ctx, brokers, pin, name, round, args...)
}

// loadWithoutPrefault runs the load generator like loadOn, but does not call prefaultMemory first. Use it if the
// previous run has just freed enough memory.
func (s *suite) loadWithoutPrefault(
	ctx context.Context, brokers []*broker, pin int, name string, round int, args ...string,
) (*loadgen.Result, error) {
	b := brokers[0]
	args = append([]string{"bench", args[0], "-o", "json"}, args[1:]...)
	if !slices.Contains(args, "-b") {
		args = append(args, "-b", b.addr)
	}
	for _, each := range brokers {
		args = append(args, "--pid", fmt.Sprint(each.pid()))
	}
	cmd := exec.CommandContext(ctx, s.options.moldau, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if round >= 0 {
		defer s.startProfiles(ctx, name, brokers...)()
	}
	err := startPinned(cmd, pin)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return nil, fmt.Errorf("moldau %s: %w\n%s\n%s", strings.Join(args, " "), err, stderr.String(), b.logTail())
	}
	result := &loadgen.Result{}
	if err := json.Unmarshal(stdout.Bytes(), result); err != nil {
		return nil, fmt.Errorf("moldau %s: %w", strings.Join(args, " "), err)
	}
	if result.IsUsageUnknown {
		return nil, fmt.Errorf("moldau %s: a broker has exited\n%s", strings.Join(args, " "), b.logTail())
	}
	if round >= 0 {
		s.results.Loads = append(s.results.Loads, load{
			Name:   name,
			Broker: b.kind,
			Round:  round,
			Result: json.RawMessage(bytes.Clone(stdout.Bytes())),
		})
	}
	return result, nil
}

// record stores and logs a measurement.
func (s *suite) record(m measurement) {
	s.results.Measurements = append(s.results.Measurements, m)
	s.logf("  %s of %s: %.4g", m.Metric, m.Broker, m.Value)
}

// logf prints a progress message with the time since the start of the run.
func (s *suite) logf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%5.0fs  %s\n", time.Since(s.results.Started).Seconds(), fmt.Sprintf(format, args...))
}

// save writes the result file, prints the results, and regenerates the pages unless the run is only a trial.
func (s *suite) save() error {
	s.results.Seconds = time.Since(s.results.Started).Seconds()
	file, err := s.results.save(s.options.results)
	if err != nil {
		return err
	}
	fmt.Fprintln(os.Stderr, "results:", filepath.ToSlash(file))
	run := []*runResults{s.results}
	fmt.Print(formatResults(onlyMeasured(outcomes(allRows(), run)), "Rival"))
	if !s.options.writePages {
		return nil
	}
	return writePages(".", s.options.results)
}
