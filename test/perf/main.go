package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// options holds the command-line flags and arguments.
type options struct {
	groups                     []string
	rounds, kafkaSlowRounds    int
	turns, shrink              int
	turn                       time.Duration
	members, productionRounds  int
	compactionKeys             int
	moldau, dir                string
	results, profiles          string
	warmup                     string
	duration                   time.Duration
	brokerCore, loadCore       int
	all, onlyPages, writePages bool
	skipKafka                  bool
	tables                     tableOptions
	connect                    connectOptions
	streams                    streamsOptions
	mirror                     mirrorOptions
	sql                        sqlOptions
	nexmark                    nexmarkOptions
	scale                      scaleOptions
	frozen                     frozenOptions
	background                 backgroundOptions
	diskless                   disklessOptions
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	o, err := parse(args)
	if err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return nil
		}
		return err
	}
	if o.onlyPages {
		return writePages(".", o.results)
	}
	if o.scale.clients != "" {
		return runMembers(ctx, o.scale.clients, o.scale.groups)
	}
	if runtime.GOOS != "linux" {
		return errors.New("the benchmarks require Linux to pin processes to CPUs and to read CPU times from /proc")
	}
	if runtime.NumCPU() < 2 {
		return errors.New("the benchmarks require two CPUs, one for the broker and one for the load generator")
	}
	if slices.Contains(o.groups, groupMirror) {
		if os.Getenv(namespaceVariable) == "" {
			return runInNamespace(ctx)
		}
		if err := startLink(ctx, mirrorRoundTrip); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(o.dir, 0o750); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.dir, "bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	s, err := newSuite(ctx, o, dir)
	if err != nil {
		return err
	}
	failed := s.run(ctx)
	if len(s.results.Measurements) > 0 { // Save the completed measurements even if a later benchmark failed.
		failed = errors.Join(failed, s.save())
	}
	return failed
}

// addSelectionFlag adds a flag with the name of a group, which selects some of all its benchmarks.
func addSelectionFlag(flags *flag.FlagSet, group string, selected *[]string, all []string) {
	*selected = all
	flags.Func(group, "comma-separated `benchmarks` of the group "+group+" (default "+strings.Join(all, ",")+")",
		func(text string) error {
			*selected = strings.Split(text, ",")
			for _, name := range *selected {
				if !slices.Contains(all, name) {
					return fmt.Errorf("unknown benchmark %q: use one of %s", name, strings.Join(all, ", "))
				}
			}
			return nil
		})
}

func parse(args []string) (options, error) {
	var o options
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.Usage = func() {
		_, _ = fmt.Fprintf(flags.Output(),
			"usage: bench [flags] [group ...]\n\nBenchmark groups: %s. "+
				"By default, the groups of the table in README.md run.\n\n",
			strings.Join(groupsOf(allRows()), ", "))
		flags.PrintDefaults()
	}
	flags.IntVar(&o.rounds, "rounds", 3, "number of measurements of each benchmark that does not run in turns")
	flags.IntVar(&o.productionRounds, "production-rounds", 1, "like -rounds, for the group production")
	flags.IntVar(&o.turns, "turns", 12, "number of turns of each broker, which the benchmarks with shorter turns "+
		"double or triple; a confidence interval needs at least 6")
	flags.DurationVar(&o.turn, "turn", time.Second, "duration of a turn")
	flags.IntVar(&o.shrink, "shrink", 1,
		"for a trial, divide the data volumes and warm-up times of the benchmarks that run in turns by this `number`")
	flags.IntVar(&o.kafkaSlowRounds, "kafka-slow-rounds", 1,
		"number of rounds for Apache Kafka with 10,000 partitions; each takes about five minutes")
	flags.IntVar(&o.compactionKeys, "compaction-keys", 10_000_000,
		"number of keys to compact; the table's labels assume the default")
	flags.IntVar(&o.members, "members", 500, "number of members that join at once, which also scales the idle groups "+
		"and share groups; the table's labels assume the default")
	flags.StringVar(&o.moldau, "moldau", "bin/moldau", "the Moldau `binary`, which is also the load generator")
	flags.StringVar(&o.dir, "dir", "bin/bench", "`directory` for the brokers' data")
	flags.StringVar(&o.results, "results", "test/perf/results", "`directory` for the result files")
	flags.StringVar(&o.profiles, "profiles", "",
		"`directory` for CPU profiles of Moldau, one for each second in which it has a load")
	flags.StringVar(&o.warmup, "warmup", "4GB", "amount of data to produce to each broker before the first measurement")
	flags.DurationVar(&o.duration, "duration", 5*time.Second, "duration of each load that has no fixed volume")
	flags.IntVar(&o.brokerCore, "broker-core", 0, "the CPU to pin the broker to")
	flags.IntVar(&o.loadCore, "load-core", 1, "the CPU to pin the load generator to")
	flags.BoolVar(&o.onlyPages, "pages", false,
		"only regenerate the pages from the stored results, without measuring")
	flags.BoolVar(&o.writePages, "write", false, "regenerate the pages even if only some groups ran")
	flags.BoolVar(&o.all, "all", false, "run all benchmark groups")
	flags.BoolVar(&o.skipKafka, "skip-kafka", false, "measure only Moldau")
	o.tables.addFlags(flags)
	o.connect.addFlags(flags)
	o.streams.addFlags(flags)
	o.mirror.addFlags(flags)
	o.sql.addFlags(flags)
	o.nexmark.addFlags(flags)
	o.scale.addFlags(flags)
	o.frozen.addFlags(flags)
	o.background.addFlags(flags)
	o.diskless.addFlags(flags)
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	o.groups = flags.Args()
	for _, g := range o.groups {
		if !slices.Contains(groupsOf(allRows()), g) {
			return o, fmt.Errorf("unknown benchmark group %q: use one of %s",
				g, strings.Join(groupsOf(allRows()), ", "))
		}
	}
	if len(o.groups) == 0 {
		o.writePages = true
		o.groups = defaultGroups()
		if o.all {
			o.groups = groupsOf(allRows())
		}
	}
	if o.rounds < 1 || o.kafkaSlowRounds < 0 {
		return o, errors.New("-rounds must be at least 1, and -kafka-slow-rounds must not be negative")
	}
	if o.turns < 1 || o.turn <= 0 || o.shrink < 1 {
		return o, errors.New("-turns, -turn and -shrink must be positive")
	}
	if o.tables.count < 1 || o.tables.active <= 0 {
		return o, errors.New("-tables-count and -tables-duration must be positive")
	}
	if o.connect.events < 1 || o.connect.devices < 1 || o.connect.duration < time.Second {
		return o, errors.New("-connect-events and -connect-devices must be positive, and -connect-duration at least 1s")
	}
	if o.background.turns < 1 || o.background.turn < time.Second {
		return o, errors.New("-background-turns must be positive, and -background-turn at least 1s")
	}
	if o.streams.scale <= 0 {
		return o, errors.New("-streams-scale must be positive")
	}
	if o.nexmark.events < minNexmarkEvents {
		return o, fmt.Errorf("-nexmark-events must be at least %d", minNexmarkEvents)
	}
	var err, dirErr error
	o.moldau, err = filepath.Abs(o.moldau)
	o.dir, dirErr = filepath.Abs(o.dir)
	return o, errors.Join(err, dirErr)
}
