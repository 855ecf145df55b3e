package kafkascripts

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/schema/javatime"
)

// consumerPerfTestScript corresponds to ConsumerPerformance.
func consumerPerfTestScript() script {
	return script{
		name:       "kafka-consumer-perf-test",
		summary:    "Measure the throughput of a consumer.",
		equivalent: "moldau bench consume",
		classes:    []string{"ConsumerPerformance"},
		flags: []flag{
			bootstrapServerFlag(),
			commandConfigFlag("consumer.config"),
			commandPropertyFlag("consumer-property"),
			{name: "topic", arg: "topic", help: "The topic to read."},
			{name: "include", arg: "regex", help: "The topics to read."},
			{
				name: "num-records", aliases: []string{"messages"}, arg: "count", bits: 64, required: true,
				help: "The number of records to read.",
			},
			{name: "group", arg: "group", help: "The consumer group to join. The default is a new group."},
			{name: "from-latest", help: "Start at the end, unless the group has committed an offset."},
			{name: "fetch-size", arg: "bytes", bits: 32, help: "Sets max.partition.fetch.bytes."},
			{name: "timeout", arg: "ms", bits: 64, fallback: "10000", help: "Stop if no record arrives for this long."},
			{name: "show-detailed-stats", help: "Print a line for each reporting interval instead of a summary."},
			{name: "reporting-interval", arg: "ms", bits: 64, fallback: "5000", help: "The length of that interval."},
			{name: "date-format", arg: "pattern", fallback: "yyyy-MM-dd HH:mm:ss:SSS", help: "The format of times."},
			{name: "hide-header", help: "Do not print the names of the columns."},
			{name: "print-metrics", help: "Print metrics of the client at the end."},
			{name: "socket-buffer-size", arg: "bytes", bits: 32, help: noEffect},
			{name: "threads", arg: "count", bits: 32, help: noEffect},
			{name: "num-fetch-threads", arg: "count", bits: 32, help: noEffect},
			{name: "new-consumer", help: noEffect},
		},
		run: runConsumerPerfTest,
	}
}

// consumerPerfTest is one run of kafka-consumer-perf-test.
type consumerPerfTest struct {
	in             *invocation
	opts           []kgo.Opt
	dateFormat     *javatime.Layout
	maxPollRecords int64
	rebalances     rebalanceClock
	metrics        clientMetrics
}

// consumerProgress holds the totals of a consumer at one time.
type consumerProgress struct {
	time           time.Time
	records, bytes int64
	rebalancing    time.Duration
}

func runConsumerPerfTest(ctx context.Context, in *invocation) error {
	defer runtime.KeepAlive(cmdline.NewBallast(perfBallast))
	t := &consumerPerfTest{in: in}
	if err := t.configure(); err != nil {
		return err
	}
	if !in.has("hide-header") {
		first := "start.time, end.time"
		if in.has("show-detailed-stats") {
			first = "time, threadId"
		}
		in.println(first + ", data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, " +
			"fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec")
	}
	start := consumerProgress{time: time.Now()}
	t.rebalances.since = start.time
	consumer, err := in.dial(ctx, func(ctx context.Context) (*kgo.Client, error) {
		return in.conn.Client(ctx, t.opts...)
	})
	if err != nil {
		return err
	}
	end, err := t.consume(ctx, consumer, start)
	if err != nil {
		return err
	}
	if !in.has("show-detailed-stats") {
		in.printf("%s, %s, %s\n", t.dateFormat.Format(start.time), t.dateFormat.Format(end.time), end.columns(start))
	}
	if in.has("print-metrics") {
		t.metrics.printConsumer(in, consumer, end.records)
	}
	return nil
}

func (t *consumerPerfTest) configure() (err error) {
	in := t.in
	if err := in.require("bootstrap-server"); err != nil {
		return err
	}
	if in.count("topic", "include") != 1 {
		return usagef("Exactly one of the following arguments is required: [topic], [include]")
	}
	if err := checkPositive(in, "reporting-interval", "fetch-size"); err != nil {
		return err
	}
	if t.dateFormat, err = javatime.Compile(javatime.SimpleDateFormat, in.value("date-format")); err != nil {
		return usagef("argument --date-format: %v", err)
	}
	topics, err := subscription(in)
	if err != nil {
		return err
	}
	props, err := readConsoleProperties(in, map[string]string{"client.id": "perf-consumer-client"},
		map[string]string{"fetch-size": "max.partition.fetch.bytes"})
	if err != nil {
		return err
	}
	// As in Kafka, only the flags decide these. A group from a shared file must not lose its offsets to a benchmark.
	delete(props.values, "group.id")
	delete(props.values, "auto.offset.reset")
	group, reset := in.value("group"), kgo.NewOffset().AtStart()
	if group == "" {
		group = fmt.Sprint("perf-consumer-", rand.Int32())
	}
	if in.has("from-latest") {
		reset = reset.AtEnd()
	}
	t.maxPollRecords = int64(max(props.takeInt("max.poll.records", 500), 1))
	t.opts = slices.Concat(topics, takeFetchOptions(props, reset), takeMemberOptions(props), t.groupOptions(props),
		[]kgo.Opt{
			kgo.ConsumerGroup(group),
			kgo.FetchMaxPartitionBytes(props.takeInt("max.partition.fetch.bytes", 1<<20)),
			kgo.FetchMaxBytes(min(props.takeInt("fetch.max.bytes", 50<<20), largestRequest)),
			kgo.FetchMinBytes(props.takeInt("fetch.min.bytes", 1)),
			kgo.BrokerMaxReadBytes(largestRequest),
			kgo.WithHooks(&t.metrics),
		})
	if props.err != nil {
		return props.err
	}
	return in.configureWith("bootstrap-server", props.values, t.opts...)
}

// groupOptions returns the options that commit offsets and measure rebalances.
func (t *consumerPerfTest) groupOptions(props *consoleProperties) []kgo.Opt {
	commits := props.takeBool("enable.auto.commit")
	autoCommit := kgo.Opt(kgo.AutoCommitInterval(props.takeMillis("auto.commit.interval.ms", 5*time.Second)))
	if !commits {
		autoCommit = kgo.DisableAutoCommit()
	}
	return []kgo.Opt{
		autoCommit,
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, assigned map[string][]int32) {
			t.rebalances.change(assigned, 1)
		}),
		kgo.OnPartitionsLost(func(_ context.Context, _ *kgo.Client, lost map[string][]int32) {
			t.rebalances.change(lost, -1)
		}),
		kgo.OnPartitionsRevoked(func(ctx context.Context, consumer *kgo.Client, revoked map[string][]int32) {
			t.rebalances.change(revoked, -1)
			if !commits {
				return
			}
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalCommitTimeout)
			defer cancel()
			if err := consumer.CommitUncommittedOffsets(ctx); err != nil {
				t.in.warnf("WARN Offset commit failed: %s", javaString(err))
			}
		}),
	}
}

// consume reads until it has all records or the timeout expires, and returns the totals.
func (t *consumerPerfTest) consume(
	ctx context.Context, consumer *kgo.Client, start consumerProgress,
) (consumerProgress, error) {
	in := t.in
	limit, timeout, interval := in.int64("num-records"), millisFlag(in, "timeout"), millisFlag(in, "reporting-interval")
	now, reported, lastRecord := start, start, start.time
	for now.records < limit {
		pollCtx, cancel := context.WithDeadline(ctx, lastRecord.Add(timeout))
		fetches := consumer.PollRecords(pollCtx, int(min(limit-now.records, t.maxPollRecords)))
		cancel()
		if err := cmp.Or(ctx.Err(), fatalFetchError(fetches)); err != nil {
			return now, err
		}
		now.time, now.rebalancing = time.Now(), t.rebalances.total()
		for r := range fetches.RecordsAll() {
			lastRecord = now.time
			now.records++
			now.bytes += int64(len(r.Key) + len(r.Value))
		}
		if !lastRecord.Equal(now.time) && now.time.Sub(lastRecord) >= timeout {
			in.printf("WARNING: Exiting before consuming the expected number of records: timeout (%d ms) exceeded. "+
				"You can use the --timeout option to increase the timeout.\n", in.int64("timeout"))
			break
		}
		if now.time.Sub(reported.time) >= interval && in.has("show-detailed-stats") {
			in.printf("%s, 0, %s\n", t.dateFormat.Format(now.time), now.columns(reported))
			reported = now
		}
	}
	return now, nil
}

// columns returns the numeric columns: the totals of p, and the times and rates since an earlier progress.
func (p consumerProgress) columns(earlier consumerProgress) string {
	elapsed, rebalancing := p.time.Sub(earlier.time), p.rebalancing-earlier.rebalancing
	fetching := max(elapsed-rebalancing, 0)
	megabytes, records := float64(p.bytes-earlier.bytes)/megabyte, float64(p.records-earlier.records)
	return fmt.Sprintf("%.4f, %.4f, %d, %.4f, %d, %d, %.4f, %.4f",
		float64(p.bytes)/megabyte, ratio(megabytes, elapsed.Seconds()), p.records, ratio(records, elapsed.Seconds()),
		rebalancing.Milliseconds(), fetching.Milliseconds(),
		ratio(megabytes, fetching.Seconds()), ratio(records, fetching.Seconds()))
}

// rebalanceClock measures how long a consumer has waited for an assignment while it had no partitions.
type rebalanceClock struct {
	mu         sync.Mutex
	partitions int
	// since is the time of the last change of the assignment.
	since  time.Time
	waited time.Duration
}

// change adds the partitions to the assignment if sign is 1, and removes them if it is -1.
func (c *rebalanceClock) change(partitions map[string][]int32, sign int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.partitions == 0 {
		c.waited += now.Sub(c.since)
	}
	c.since = now
	for _, numbers := range partitions {
		c.partitions += sign * len(numbers)
	}
}

func (c *rebalanceClock) total() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.waited
}
