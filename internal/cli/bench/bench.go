package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/loadgen"
)

// New returns the commands of this package.
func New(env *cmdline.Env) []*cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark a cluster",
		Long: `Measure the throughput and latency of a cluster. For brokers on this machine, the
command also measures their resource usage.

The benchmark production uses a real client library. The others send pre-encoded
requests, so that the client is not the bottleneck. Without --rate, they send as
fast as responses arrive, and the latencies are those of a saturated cluster.
With --rate, latency is measured from each request's scheduled time, even if the
request was sent later. This avoids coordinated omission.

By default a benchmark creates its own topic and deletes it afterwards. It writes
at most half of the brokers' free disk space, or the amount set by --max-bytes.
It exits with 1 if its consumers have not received all records. Only the
benchmark production continues after a change of a leader.`,
		Example: `  moldau bench production -r 3                          # real producers and consumer groups
  moldau bench produce                                  # 10 seconds of 64 KiB batches
  moldau bench requests --connections 100               # one record per request
  moldau bench e2e --rate 30000                         # latency from producer to consumer
  moldau bench produce -b a:9092 --against b:9092       # compare two clusters`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newProduction(env), newProduce(env), newConsume(env), newRequests(env), newEndToEnd(env))
	return []*cobra.Command{cmd}
}

// session holds the flags that all benchmarks share, and runs a benchmark.
type session struct {
	env        *cmdline.Env
	connection *cmdline.Connection
	output     *cmdline.Output

	topic    loadgen.Topic
	configs  []string
	window   loadgen.Window
	bytes    human.Size
	maxBytes human.Size
	// newTopicFlags lists the topic creation flags that the user set. They have no effect if the topic already exists.
	newTopicFlags []string

	against     []string
	rounds      int
	pids        []int
	againstPIDs []int
}

// With these defaults, a benchmark finishes in about ten seconds.
const (
	defaultWarmup     = 2 * time.Second
	defaultDuration   = 8 * time.Second
	defaultPartitions = 8
	defaultRounds     = 3
)

// maxRequestSize is the default of socket.request.max.bytes.
const maxRequestSize = 100 << 20

// ballast is the size in bytes of the heap ballast, an unused allocation that makes garbage collection less frequent.
// GC pauses in the benchmark would otherwise be measured as broker latency. Without the ballast, an end-to-end run at
// 30,000 records per second had 38 collections per second, each about 1 ms long.
const ballast = 128 << 20

// newSession adds the common benchmark flags to cmd.
func newSession(env *cmdline.Env, cmd *cobra.Command) *session {
	s := &session{env: env, connection: cmdline.NewConnection(env, cmd), output: cmdline.NewOutput(env, cmd)}
	f := cmd.Flags()
	f.StringVarP(&s.topic.Name, "topic", "t", "",
		"use this `topic`; if it exists, produce and requests append records to it")
	f.IntVarP(&s.topic.Partitions, "partitions", "p", defaultPartitions, "`number` of partitions of a new topic")
	f.IntVarP(&s.topic.ReplicationFactor, "replicas", "r", 0,
		"`number` of replicas of a new topic (default: the cluster's)")
	f.StringArrayVar(&s.configs, "config", nil, "configuration of a new topic, as `key=value` (repeatable)")
	f.BoolVar(&s.topic.Keep, "keep", false, "do not delete a new topic afterwards")
	f.DurationVarP(&s.window.Duration, "duration", "d", defaultDuration, "how long to measure")
	cmdline.HideShorthand(cmd, "duration")
	f.DurationVar(&s.window.Warmup, "warmup", defaultWarmup, "how long to run before measuring")
	f.Var(&s.bytes, "bytes",
		"stop after transferring this `size`, such as 2GB; without --duration there is no time limit")
	f.StringSliceVar(&s.against, "against", nil, "`host:port` of a second cluster to compare with, in alternating runs")
	f.IntVar(&s.rounds, "rounds", defaultRounds, "number of runs on each cluster with --against")
	f.IntSliceVar(&s.pids, "pid", nil,
		"process `IDs` of the brokers, to measure CPU (default: local processes on the brokers' ports)")
	f.IntSliceVar(&s.againstPIDs, "against-pid", nil, "process `IDs` of the second cluster's brokers")
	env.CompleteFlag(cmd, "topic", s.connection.CompleteTopics)
	env.CompleteFlag(cmd, "against", cobra.NoFileCompletions)
	return s
}

// addMaxBytesFlag adds --max-bytes, which limits the data that a benchmark writes.
func (s *session) addMaxBytesFlag(cmd *cobra.Command) {
	cmd.Flags().Var(&s.maxBytes, "max-bytes",
		"stop after writing this `size`, including warm-up (default: half of the free space)")
}

// prepare validates the common benchmark flags.
func (s *session) prepare(cmd *cobra.Command) error {
	s.window.Bytes, s.window.MaxBytes = int64(s.bytes), int64(s.maxBytes)
	if s.bytes > 0 && !cmd.Flags().Changed("duration") {
		s.window.Duration = 0
	}
	s.newTopicFlags = cmdline.Given(cmd, "partitions", "replicas", "config")
	s.topic.Configs = map[string]string{}
	for _, pair := range s.configs {
		key, value, ok := strings.Cut(pair, "=")
		if !ok {
			return cmdline.Usagef("--config %s: want key=value", pair)
		}
		s.topic.Configs[key] = value
	}
	switch {
	case s.topic.Partitions < 1 || s.topic.Partitions > math.MaxInt32:
		return cmdline.Usagef("--partitions %d: want at least 1, and fewer than two billion", s.topic.Partitions)
	case s.topic.ReplicationFactor > math.MaxInt16:
		return cmdline.Usagef("--replicas %d: want at most the number of brokers", s.topic.ReplicationFactor)
	case cmd.Flags().Changed("replicas") && s.topic.ReplicationFactor < 1:
		return cmdline.Usagef("--replicas %d: want at least 1", s.topic.ReplicationFactor)
	case s.window.Duration < 0 || s.window.Warmup < 0:
		return cmdline.Usagef("--duration and --warmup cannot be negative")
	case s.window.Duration == 0 && s.bytes == 0:
		return cmdline.Usagef("--duration 0 would never end: give --bytes, or a duration")
	case s.rounds < 1:
		return cmdline.Usagef("--rounds %d: want at least 1", s.rounds)
	case len(s.against) == 0 && (cmd.Flags().Changed("rounds") || len(s.againstPIDs) > 0):
		return cmdline.Usagef("--rounds and --against-pid require --against")
	}
	for _, name := range []string{"record-size", "batch-size"} {
		if flag := cmd.Flags().Lookup(name); flag != nil && *flag.Value.(*human.Size) > maxRequestSize {
			return cmdline.Usagef("--%s %s: want at most %s", name, flag.Value, human.Bytes(maxRequestSize))
		}
	}
	return nil
}

// requirePositive returns a usage error if one of the named flag values is less than 1.
func requirePositive(numbers map[string]int) error {
	for name, n := range numbers {
		if n < 1 {
			return cmdline.Usagef("--%s %d: want at least 1", name, n)
		}
	}
	return nil
}

// run runs a benchmark on one cluster, or alternately on two, and prints the result.
func (s *session) run(
	ctx context.Context, load func(*loadgen.Cluster, loadgen.Topic, loadgen.Window) (*loadgen.Result, error),
) error {
	defer runtime.KeepAlive(cmdline.NewBallast(ballast))
	progress := s.env.NewProgress()
	defer progress.Done()
	measured := func(_ context.Context, c *loadgen.Cluster) (*loadgen.Result, error) {
		window := s.window
		window.Progress = func(p loadgen.Progress) { progress.Update("%s", s.progressLine(c, p)) }
		return load(c, s.topic, window)
	}
	a, err := s.open(ctx, nil, s.pids)
	if err != nil {
		return err
	}
	defer a.Close()
	s.noteExistingTopic(ctx)
	if len(s.against) == 0 {
		result, err := measured(ctx, a)
		progress.Done()
		if result == nil {
			return s.explain(err)
		}
		// There is both a result and an error if the topic could not be deleted.
		writeErr := s.output.Write(result, func() error { return s.writeResult(result) })
		return cmp.Or(writeErr, checkDelivery(result), s.explain(err))
	}
	b, err := s.open(ctx, s.against, s.againstPIDs)
	if err != nil {
		return err
	}
	defer b.Close()
	comparison, err := loadgen.Compare(ctx, a, b, s.rounds, measured, func(round int, c *loadgen.Cluster) {
		progress.Update("round %d of %d on %s", round+1, s.rounds, clusterLabel(c))
	})
	progress.Done()
	if err != nil {
		return s.explain(err)
	}
	err = s.output.Write(comparison, func() error { return s.writeComparison(a, b, comparison) })
	return cmp.Or(err, checkDelivery(slices.Concat(comparison.A, comparison.B)...))
}

// explain adds a hint to the error of a run, which may be nil.
func (s *session) explain(err error) error {
	if errors.Is(err, loadgen.ErrUnknownFreeSpace) {
		return cmdline.WithHint(err, "set --max-bytes, or give the user the permission Describe on the cluster")
	}
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		return cmdline.WithHint(fmt.Errorf("a broker has closed its connection during the benchmark: %w", err),
			"check whether the broker has stopped; only the benchmark production continues after that")
	}
	return s.connection.Explain(err)
}

// noteExistingTopic warns that the topic creation flags are ignored if the topic already exists. This is not an error,
// so that a benchmark that kept its topic with --keep can be run again with the same flags.
func (s *session) noteExistingTopic(ctx context.Context) {
	if s.topic.Name == "" || len(s.newTopicFlags) == 0 {
		return
	}
	admin, err := s.connection.Admin(ctx)
	if err != nil {
		return // Ignore the connection error here, because the benchmark reports it when it connects.
	}
	defer admin.Close()
	if topics, err := admin.ListTopics(ctx, s.topic.Name); err == nil && topics.Has(s.topic.Name) {
		s.env.Notef("topic %s exists: ignoring %s",
			s.topic.Name, strings.Join(s.newTopicFlags, ", "))
	}
}

// open connects to the given brokers, or to the command's cluster if brokers is empty.
func (s *session) open(ctx context.Context, brokers []string, pids []int) (*loadgen.Cluster, error) {
	options, err := s.connection.Options()
	if err != nil {
		return nil, err
	}
	if len(brokers) > 0 {
		options = append(options, seeds(brokers))
	}
	c, err := loadgen.Open(ctx, loadgen.Config{Options: options, PIDs: pids})
	if err != nil {
		return nil, s.connection.Explain(err)
	}
	return c, nil
}

// clusterLabel returns the label of a cluster in the output.
func clusterLabel(c *loadgen.Cluster) string { return strings.Join(c.Info().Bootstrap, ",") }

// progressLine returns the progress of a run as one line.
func (s *session) progressLine(c *loadgen.Cluster, p loadgen.Progress) string {
	line := fmt.Sprintf("%s  %s", clusterLabel(c), human.Duration(p.Elapsed.Truncate(time.Second)))
	if p.Total > 0 {
		line += " of " + human.Duration(p.Total)
	}
	if p.WarmingUp {
		return line + " of warm-up"
	}
	return fmt.Sprintf("%s  %s  %s requests/s  %s records/s  p50 %s  p99 %s", line,
		formatThroughput(p.Bytes), formatThousands(p.Requests), formatThousands(p.Records),
		formatMillis(p.P50.Seconds()*1e3), formatMillis(p.P99.Seconds()*1e3))
}
