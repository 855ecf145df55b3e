package kafkascripts

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/config"
)

// consoleConsumerScript corresponds to ConsoleConsumer.
func consoleConsumerScript() script {
	return script{
		name:       "kafka-console-consumer",
		summary:    "Print the records of topics.",
		equivalent: "moldau consume",
		classes:    []string{"ConsoleConsumer"},
		flags: []flag{
			bootstrapServerFlag(),
			commandConfigFlag("consumer.config"),
			commandPropertyFlag("consumer-property"),
			{name: "topic", arg: "topic", help: "The topic to read."},
			{name: "include", aliases: []string{"whitelist"}, arg: "regex", help: "The topics to read."},
			{name: "partition", arg: "partition", bits: 32, help: "The only partition to read."},
			{name: "offset", arg: "offset", help: "With --partition, where to start: earliest, latest or an offset."},
			{name: "from-beginning", help: "Start at the first record, unless the group has committed an offset."},
			{name: "group", arg: "group", help: "The consumer group to join."},
			{name: "max-messages", arg: "count", bits: 32, fallback: "-1", help: "Exit after this many records."},
			{name: "timeout-ms", arg: "ms", bits: 64, fallback: "-1", help: "Exit if no record arrives for this long."},
			{name: "isolation-level", arg: "level", help: "Either read_uncommitted or read_committed."},
			{
				name: "formatter-property", aliases: []string{"property"}, arg: "key=value", repeated: true,
				help: "What to print: print.key, print.headers, print.timestamp, key.separator and others.",
			},
			{name: "formatter-config", arg: "file", help: "A file with formatter properties."},
			{name: "formatter", arg: "class", help: "One of the formatters of Kafka and Confluent."},
			{name: "key-deserializer", arg: "class", help: "One of Kafka's deserializers for strings and numbers."},
			{name: "value-deserializer", arg: "class", help: "One of Kafka's deserializers for strings and numbers."},
			{name: "skip-message-on-error", help: "Skip records that cannot be deserialized."},
			{name: "new-consumer", help: noEffect},
			{name: "enable-systest-events", unsupported: "omit it; only Kafka's own system tests need it"},
		},
		run: runConsoleConsumer,
	}
}

// consoleConsumer prints the records of kafka-console-consumer.
type consoleConsumer struct {
	in     *invocation
	format formatFunc
	opts   []kgo.Opt
	// reset is the value of auto.offset.reset.
	reset kgo.Offset
	// timeout limits the wait for the next record.
	timeout time.Duration
	// limit is the number of records to print, or -1. processed counts them.
	limit, processed int
	// positions is nil unless the consumer commits offsets.
	positions *groupPositions
}

func runConsoleConsumer(ctx context.Context, in *invocation) error {
	if err := checkConsumerFlags(in); err != nil {
		return err
	}
	c := &consoleConsumer{in: in, timeout: config.Forever, limit: int(in.int32("max-messages"))}
	if ms := in.int64("timeout-ms"); ms >= 0 && ms < config.Forever.Milliseconds() {
		c.timeout = time.Duration(ms) * time.Millisecond
	}
	if err := c.configure(); err != nil {
		return err
	}
	var err error
	if c.format, err = newFormatter(ctx, in); err != nil {
		return err
	}
	// Turn SIGPIPE into a write error, so that the consumer can commit its offsets when 'head' closes the pipe.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	defer signal.Stop(brokenPipe)
	err = c.run(ctx)
	in.warnf("Processed a total of %d messages", c.processed)
	return err
}

func checkConsumerFlags(in *invocation) error {
	switch {
	case in.count("topic", "include") != 1:
		return usagef("Exactly one of the following arguments is required: [topic], [include]")
	case in.has("partition") && !in.has("topic"):
		return usagef("The topic is required when partition is specified.")
	case in.has("offset") && !in.has("partition"):
		return usagef("The partition is required when offset is specified.")
	case in.has("offset") && in.has("from-beginning"):
		return usagef("Options from-beginning and offset cannot be specified together.")
	default:
		return nil
	}
}

// configure sets the client options and the connection from the flags and the client properties.
func (c *consoleConsumer) configure() error {
	in := c.in
	props, err := readConsoleProperties(in, map[string]string{"client.id": "console-consumer"},
		map[string]string{"isolation-level": "isolation.level"})
	if err != nil {
		return err
	}
	if err := in.require("bootstrap-server"); err != nil {
		return err
	}
	if in.has("from-beginning") {
		if reset := props.take("auto.offset.reset", "earliest"); reset != "earliest" {
			return failf("Can't simultaneously specify --from-beginning and 'auto.offset.reset=%s', "+
				"please remove one option", reset)
		}
		props.values["auto.offset.reset"] = "earliest"
	}
	c.reset = takeChoice(props, "auto.offset.reset", "latest", map[string]kgo.Offset{
		"earliest": kgo.NewOffset().AtStart(), "latest": kgo.NewOffset().AtEnd(),
	})
	// Receive transaction markers, so that the committed offset can pass them.
	c.opts = append(takeFetchOptions(props, c.reset), kgo.KeepControlRecords())
	if err := c.subscribe(); err != nil {
		return err
	}
	if err := c.joinGroup(props); err != nil {
		return err
	}
	if props.err != nil {
		return props.err
	}
	return in.configureWith("bootstrap-server", props.values, c.opts...)
}

// takeFetchOptions takes the properties that all consumers have. reset applies to partitions without a valid offset.
func takeFetchOptions(props *consoleProperties, reset kgo.Offset) []kgo.Opt {
	opts := []kgo.Opt{
		kgo.ConsumeStartOffset(reset),
		kgo.ConsumeResetOffset(reset),
		kgo.FetchIsolationLevel(takeChoice(props, "isolation.level", "read_uncommitted", map[string]kgo.IsolationLevel{
			"read_uncommitted": kgo.ReadUncommitted(), "read_committed": kgo.ReadCommitted(),
		})),
		kgo.FetchMaxWait(props.takeMillis("fetch.max.wait.ms", 500*time.Millisecond)),
		// Refresh the metadata often, because the topic may not exist yet.
		kgo.MetadataMaxAge(props.takeMillis("metadata.max.age.ms", 2*time.Second)),
	}
	if props.takeBool("allow.auto.create.topics") {
		opts = append(opts, kgo.AllowAutoTopicCreation())
	}
	return opts
}

// takeMemberOptions takes the properties of a member of a consumer group, except for those of offset commits.
func takeMemberOptions(props *consoleProperties) []kgo.Opt {
	opts := []kgo.Opt{
		kgo.SessionTimeout(props.takeMillis("session.timeout.ms", 45*time.Second)),
		takeChoice(props, "group.protocol", "classic", map[string]kgo.Opt{
			"classic": kgo.Balancers(kgo.RangeBalancer()), "consumer": kgo.ServerSideBalancer(),
		}),
	}
	if instanceID := props.take("group.instance.id", ""); instanceID != "" {
		opts = append(opts, kgo.InstanceID(instanceID))
	}
	return opts
}

// subscription returns the options for --topic or --include.
func subscription(in *invocation) ([]kgo.Opt, error) {
	if !in.has("include") {
		return []kgo.Opt{kgo.ConsumeTopics(in.value("topic"))}, nil
	}
	pattern, err := client.CompileNamePattern(in.value("include"))
	if err != nil {
		return nil, err
	}
	return []kgo.Opt{kgo.ConsumeRegex(), kgo.ConsumeTopics(pattern.String())}, nil
}

// subscribe adds the options that select the topics or the partition.
func (c *consoleConsumer) subscribe() error {
	in := c.in
	if !in.has("partition") {
		opts, err := subscription(in)
		c.opts = append(c.opts, opts...)
		return err
	}
	start := kgo.NewOffset().AtEnd()
	text := strings.ToLower(in.value("offset"))
	switch offset, err := strconv.ParseInt(text, 10, 64); {
	case text == "earliest", in.has("from-beginning"):
		start = start.AtStart()
	case err == nil && offset >= 0:
		start = start.At(offset)
	case text != "latest" && in.has("offset"):
		return usagef("The provided offset value '%s' is incorrect. "+
			"Valid values are 'earliest', 'latest', or a non-negative long.", in.value("offset"))
	}
	c.opts = append(c.opts, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
		in.value("topic"): {in.int32("partition"): start},
	}))
	return nil
}

// joinGroup adds the options for the consumer group, if the user has named one. Otherwise Kafka's tool joins a group
// with a random name and commits nothing, which has the same output as reading without a group.
func (c *consoleConsumer) joinGroup(props *consoleProperties) error {
	group := props.take("group.id", c.in.value("group"))
	commits := props.takeBool("enable.auto.commit")
	interval := props.takeMillis("auto.commit.interval.ms", 5*time.Second)
	member := takeMemberOptions(props)
	switch {
	case group == "":
		return nil
	case c.in.has("group") && c.in.value("group") != group:
		return usagef("The group ids provided in different places do not match. Detected group ids: '%s', '%s'",
			c.in.value("group"), group)
	case c.in.has("partition"):
		return usagef("Options group and partition cannot be specified together.")
	}
	c.opts = append(c.opts, member...)
	c.opts = append(c.opts, kgo.ConsumerGroup(group), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())
	if commits {
		c.positions = newGroupPositions(c.in, interval)
		c.opts = append(c.opts, c.positions.options()...)
	}
	return nil
}

// run prints records until it reaches the limit or the timeout. As in Kafka, a timeout or a failed fetch is logged but
// does not make the script fail.
func (c *consoleConsumer) run(ctx context.Context) error {
	lastRecord := time.Now()
	kafkaClient, err := c.in.dialFor(ctx, c.timeout, func(ctx context.Context) (*kgo.Client, error) {
		return c.in.conn.Client(ctx, c.opts...)
	})
	if err != nil {
		return c.stop(ctx, err)
	}
	// Leaving the group revokes the partitions, which commits their offsets.
	defer kafkaClient.CloseAllowingRebalance()
	for c.processed != c.limit {
		kafkaClient.AllowRebalance()
		wait := c.timeout - time.Since(lastRecord)
		if c.positions != nil {
			wait = min(wait, c.positions.commitIfDue(ctx, kafkaClient))
		}
		pollCtx, cancel := context.WithTimeout(ctx, wait)
		fetches := kafkaClient.PollFetches(pollCtx)
		cancel()
		before := c.processed
		if err := c.print(fetches); errors.Is(err, errOutputClosed) {
			c.in.warnf("Unable to write to standard out, closing consumer.")
			return nil
		} else if err != nil {
			return err
		}
		if c.processed > before {
			lastRecord = time.Now()
		}
		if err := fatalFetchError(fetches); err != nil || ctx.Err() != nil {
			return c.stop(ctx, err)
		}
		if c.processed == before && time.Since(lastRecord) >= c.timeout {
			return c.stop(ctx, timeoutf(nil, "no record arrived within %v", c.timeout))
		}
		c.followRecreatedTopics(kafkaClient, fetches)
	}
	return nil
}

// followRecreatedTopics subscribes again to the topics that were deleted. Unlike Kafka's consumer, franz-go never reads
// a new topic of the same name by itself.
func (c *consoleConsumer) followRecreatedTopics(kafkaClient *kgo.Client, fetches kgo.Fetches) {
	var deleted []string
	fetches.EachError(func(topic string, _ int32, err error) {
		if errors.Is(err, kerr.UnknownTopicID) {
			deleted = append(deleted, topic)
		}
	})
	for _, topic := range sortedSet(deleted) {
		c.in.warnf("WARN The topic %s was deleted. The consumer continues with a new topic of that name.", topic)
		if c.positions != nil {
			c.positions.forgetTopic(topic)
		}
		kafkaClient.AllowRebalance()
		kafkaClient.PurgeTopicsFromConsuming(topic)
		if c.in.has("partition") {
			kafkaClient.AddConsumePartitions(map[string]map[int32]kgo.Offset{topic: {c.in.int32("partition"): c.reset}})
		} else if c.in.has("topic") {
			kafkaClient.AddConsumeTopics(topic)
		}
	}
}

// stop logs the error that ends the consumer. Like Kafka's consumer, the script then exits with code 0, so stop
// returns nil unless a signal has canceled ctx.
func (c *consoleConsumer) stop(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		c.in.warnf("ERROR Error processing message, terminating consumer process:")
		c.in.report(ctx, err)
	}
	return ctx.Err()
}

// fatalFetchError returns the first error of a poll from which the client does not recover by itself.
func fatalFetchError(fetches kgo.Fetches) error {
	for _, e := range fetches.Errors() {
		_, lostMembership := errors.AsType[*kgo.ErrGroupSession](e.Err)
		switch {
		case errors.As(e.Err, new(*kgo.ErrDataLoss)), isTransient(e.Err):
		case lostMembership && (errors.Is(e.Err, kerr.UnknownMemberID) || errors.Is(e.Err, kerr.IllegalGeneration) ||
			errors.Is(e.Err, kerr.FencedMemberEpoch)):
		default:
			return e.Err
		}
	}
	return nil
}

var errOutputClosed = errors.New("standard output is closed")

// print prints the fetched records up to the limit.
func (c *consoleConsumer) print(fetches kgo.Fetches) error {
	for r := range fetches.RecordsAll() {
		if !r.Attrs.IsControl() {
			if c.processed == c.limit {
				return nil
			}
			c.processed++
			text, err := c.format(r)
			if err != nil && !c.in.has("skip-message-on-error") {
				return err
			} else if err != nil {
				c.in.warnf("ERROR Error processing message, skipping this message:\n%s", javaString(err))
			}
			if _, err := io.WriteString(c.in.env.Out, text); err != nil {
				return errOutputClosed
			}
		}
		if c.positions != nil {
			c.positions.set(r.Topic, r.Partition, kgo.EpochOffset{Epoch: r.LeaderEpoch, Offset: r.Offset + 1})
		}
	}
	return nil
}
