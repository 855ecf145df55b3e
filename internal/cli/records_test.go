package cli_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/capture"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/cli/records"
	"moldau.dev/moldau/moldautest"
)

// sharedOutput is a buffer that a test can read while a command writes to it.
type sharedOutput struct{ capture.Buffer }

// await waits until the output contains want.
func (o *sharedOutput) await(t *testing.T, want string) {
	t.Helper()
	must.Eventually(t, want, func() error {
		if got := o.String(); !strings.Contains(got, want) {
			return fmt.Errorf("the output is %q", got)
		}
		return nil
	})
}

// recordsCommand is a test fixture that runs CLI commands such as produce and consume against a test broker.
type recordsCommand struct {
	broker   *moldautest.Broker
	in       io.Reader
	out, err sharedOutput
	to       io.Writer // to, if not nil, receives the command's standard output instead of the buffer out.
}

func (c *recordsCommand) run(ctx context.Context, args ...string) error {
	out := io.Writer(&c.out)
	if c.to != nil {
		out = c.to
	}
	in := c.in
	if in == nil {
		in = strings.NewReader("")
	}
	env := cmdline.NewEnv(in, out, &c.err)
	env.Getenv = func(name string) string {
		if name == cmdline.BrokersVariable {
			return c.broker.Addr()
		}
		return ""
	}
	root := &cobra.Command{Use: "moldau", SilenceErrors: true, SilenceUsage: true}
	root.SetOut(out)
	root.SetErr(&c.err)
	// The limit after a signal must be shorter than the linger time of TestProduceFlushesBufferedRecordsOnInterrupt.
	root.AddCommand(records.NewProduce(env, 30*time.Second), records.NewConsume(env, 20*time.Millisecond))
	root.SetArgs(args)
	return root.ExecuteContext(ctx)
}

// topicValues returns all record values of a topic, each followed by a comma.
func topicValues(t *testing.T, b *moldautest.Broker, topic string) string {
	t.Helper()
	c := recordsCommand{broker: b}
	if err := c.run(t.Context(), "consume", topic, "--to", "end", "-d", ","); err != nil {
		t.Fatal(err)
	}
	return c.out.String()
}

// produceAroundRecreation runs 'moldau produce' with one record before the topic t is recreated, and two after that.
// The input stays open until the caller calls finish, which returns the error of the command.
func produceAroundRecreation(t *testing.T, b *moldautest.Broker, flags ...string) (finish func() error) {
	t.Helper()
	r, w := io.Pipe()
	c := recordsCommand{broker: b, in: r}
	done := make(chan error, 1)
	go func() { done <- c.run(t.Context(), append([]string{"produce", "t", "-o", "offsets"}, flags...)...) }()
	_, _ = io.WriteString(w, "old\n")
	c.out.await(t, "t-0@0")
	if _, err := kadm.NewClient(b.Client()).DeleteTopic(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	b.CreateTopic("t", 1)
	_, _ = io.WriteString(w, "a\nb\n")
	return func() error {
		_ = w.Close()
		return <-done
	}
}

func TestProduceFollowsARecreatedTopic(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	finish := produceAroundRecreation(t, b)
	b.WantRecords("t", "a", "b")
	if err := finish(); err != nil {
		t.Error(err)
	}
}

func TestProduceAbortsATransactionIfItsTopicIsRecreated(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	err := produceAroundRecreation(t, b, "--transactional-id", "x")()
	if !errors.Is(err, kerr.UnknownTopicID) || !strings.Contains(err.Error(), "record 2") {
		t.Errorf("got %v, want UNKNOWN_TOPIC_ID for record 2", err)
	}
}

func TestProduceFlushesBufferedRecordsOnInterrupt(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	r, w := io.Pipe()
	c := recordsCommand{broker: b, in: r}
	done := make(chan error, 1)
	go func() { done <- c.run(ctx, "produce", "t", "-X", "linger.ms=60000") }()
	// Write two lines. The second write to the pipe returns only after the command has parsed the first line. The long
	// linger time keeps that first record in the producer's buffer.
	for _, line := range []string{"a\n", "b\n"} {
		if _, err := io.WriteString(w, line); err != nil {
			t.Fatal(err)
		}
	}
	interrupt()
	if err := <-done; !errors.Is(err, context.Canceled) {
		t.Errorf("an interrupted command ends with %v", err)
	}
	_ = w.Close()
	if got := topicValues(t, b, "t"); !strings.HasPrefix(got, "a,") {
		t.Errorf("the topic has %q", got)
	}
}

func TestProduceFailsAfterDeliveryTimeout(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	b.Inject(moldautest.Fault{Error: "NOT_LEADER_OR_FOLLOWER"}, "Produce")
	c := recordsCommand{broker: b}
	err := c.run(t.Context(), "produce", "t", "x", "y", "-X", "delivery.timeout.ms=1000")
	if !errors.Is(err, records.ErrStalled) ||
		!strings.Contains(err.Error(), "of 2 records, 0 are confirmed as written") {
		t.Errorf("got %v", err)
	}
	if hint, _ := cmdline.Hint(err); !strings.Contains(hint, "delivery.timeout.ms") {
		t.Errorf("the hint is %q", hint)
	}
}

// franz-go retries a failed Produce request silently, so the command itself must print the error that causes it.
func TestProduceReportsCauseOfRetries(t *testing.T) {
	testtier.RequireFull(t)
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	b.FillDisk()
	c := recordsCommand{broker: b}
	done := make(chan error, 1)
	go func() { done <- c.run(t.Context(), "produce", "t", strings.Repeat("x", 100_000)) }()
	c.err.await(t, "the broker cannot use the disk of this partition (KAFKA_STORAGE_ERROR); trying again\n")
	b.FreeDisk()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	got := c.err.String()
	if strings.Count(got, "trying again") != 1 || !strings.HasSuffix(got, "\n1 record to t, partition 0, offset 0\n") {
		t.Errorf("standard error has %q", got)
	}
	b.FillDisk()
	err := c.run(t.Context(), "produce", "t", strings.Repeat("x", 100_000), "-X", "delivery.timeout.ms=5000")
	hint, _ := cmdline.Hint(err)
	if !errors.Is(err, records.ErrStalled) || !errors.Is(err, kerr.KafkaStorageError) ||
		!strings.Contains(hint, "log-dirs") {
		t.Errorf("got %v, hint %q", err, hint)
	}
}

// The delivery timeout must not be measured from a record's timestamp, which may be years old.
func TestProduceRetriesRecordsWithOldTimestamps(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	b.Inject(moldautest.Fault{Error: "NOT_LEADER_OR_FOLLOWER", Times: 2}, "Produce")
	c := recordsCommand{broker: b}
	if err := c.run(t.Context(), "produce", "t", "x", "--timestamp", "2001-01-01"); err != nil {
		t.Fatal(err)
	}
	if got := topicValues(t, b, "t"); got != "x," {
		t.Errorf("the topic has %q", got)
	}
}

func TestProduceIsIdempotentWhenResponsesAreLost(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	lost := b.Inject(moldautest.Fault{DropResponse: true, Times: 3}, "Produce")
	var in, want strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&in, "%d\n", i)
		fmt.Fprintf(&want, "%d,", i)
	}
	c := recordsCommand{broker: b, in: strings.NewReader(in.String())}
	if err := c.run(t.Context(), "produce", "t"); err != nil {
		t.Fatal(err)
	}
	if got := topicValues(t, b, "t"); got != want.String() {
		t.Errorf("the topic has %d bytes, want %d", len(got), want.Len())
	}
	if lost.Hits() == 0 {
		t.Error("no response was dropped")
	}
	// A slow run first reports its retries, and its summary also has the duration and the rates.
	summary := regexp.MustCompile(`(^|\n)1000 records to t, 2\.8 KiB( in .*)?\n$`)
	if got := c.err.String(); !summary.MatchString(got) {
		t.Errorf("the summary is %q", got)
	}
}

func TestProduceReportsFirstOfSeveralFailures(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	b.Inject(moldautest.Fault{Error: "INVALID_RECORD"}, "Produce")
	c := recordsCommand{broker: b}
	err := c.run(t.Context(), "produce", "t", "x", "y")
	if err == nil || !strings.Contains(err.Error(), "record 1 to t: ") ||
		!strings.Contains(err.Error(), "2 records failed") || !strings.Contains(err.Error(), "INVALID_RECORD") {
		t.Errorf("got %v", err)
	}
}

func TestConsumeFollowsNewPartitionsAndTopics(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	named, pattern := recordsCommand{broker: b}, recordsCommand{broker: b}
	done := make(chan error, 2)
	go func() { done <- named.run(ctx, "consume", "t", "-f", "%t-%p@%o %v\n") }()
	go func() { done <- pattern.run(ctx, "consume", "--regex", "t|u", "-f", "%t-%p@%o %v\n") }()
	write := func(args ...string) {
		t.Helper()
		c := recordsCommand{broker: b}
		if err := c.run(ctx, append([]string{"produce"}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	write("t", "first")
	named.out.await(t, "t-0@0 first\n")
	pattern.out.await(t, "t-0@0 first\n")

	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	if _, err := admin.CreatePartitions(ctx, 1, "t"); err != nil {
		t.Fatal(err)
	}
	// Retry producing to the new partition, because the broker may learn about it later than the controller.
	producer := &recordsCommand{broker: b}
	must.Eventually(t, "partition 1", func() error { return producer.run(ctx, "produce", "t", "new", "-p", "1") })
	named.out.await(t, "t-1@0 new\n")
	pattern.out.await(t, "t-1@0 new\n")
	write("u", "other", "--create")
	pattern.out.await(t, "u-0@0 other\n")
	b.Restart()
	write("t", "-p", "0", "again")
	named.out.await(t, "t-0@1 again\n")

	interrupt()
	for range 2 {
		if err := <-done; err != nil {
			t.Errorf("got %v after an interrupt in follow mode, want nil", err)
		}
	}
}

func TestConsumeFailsWhenTopicIsDeleted(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	c := recordsCommand{broker: b}
	done := make(chan error, 1)
	go func() { done <- c.run(t.Context(), "consume", "t") }()
	p := recordsCommand{broker: b}
	if err := p.run(t.Context(), "produce", "t", "x"); err != nil {
		t.Fatal(err)
	}
	c.out.await(t, "x\n")
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).DeleteTopics(t.Context(), "t"); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err == nil || !strings.Contains(err.Error(), "topic t was deleted") {
		t.Errorf("got %v", err)
	}
}

// closedPipe simulates a pipe whose reader exits after some bytes.
type closedPipe struct{ left int }

func (p *closedPipe) Write(b []byte) (int, error) {
	p.left -= len(b)
	if p.left < 0 {
		return 0, syscall.EPIPE
	}
	return len(b), nil
}

func TestConsumeGroupCommitsOnlyPrintedRecords(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	p := recordsCommand{broker: b}
	if err := p.run(t.Context(), "produce", "t", "one", "two", "three"); err != nil {
		t.Fatal(err)
	}
	gone := recordsCommand{broker: b, to: &closedPipe{}}
	if err := gone.run(t.Context(), "consume", "t", "-g", "g"); err != nil {
		t.Errorf("got %v for a closed pipe, want nil", err)
	}
	first := recordsCommand{broker: b}
	if err := first.run(t.Context(), "consume", "t", "-g", "g", "-n", "1"); err != nil {
		t.Fatal(err)
	}
	rest := recordsCommand{broker: b}
	if err := rest.run(t.Context(), "consume", "t", "-g", "g", "--to", "end"); err != nil {
		t.Fatal(err)
	}
	if first.out.String() != "one\n" || rest.out.String() != "two\nthree\n" {
		t.Errorf("the group got %q and then %q", first.out.String(), rest.out.String())
	}
}

// A group member commits its start offset even if it exits before the first record.
func TestConsumeWithGroupCommitsInitialOffset(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 1))
	write := func(value string) {
		t.Helper()
		c := recordsCommand{broker: b}
		if err := c.run(t.Context(), "produce", "t", value); err != nil {
			t.Fatal(err)
		}
	}
	write("before")
	first := recordsCommand{broker: b}
	if err := first.run(t.Context(), "consume", "t", "-g", "g", "--from", "end", "--to", "end"); err != nil {
		t.Fatal(err)
	}
	write("between")
	second := recordsCommand{broker: b}
	if err := second.run(t.Context(), "consume", "t", "-g", "g", "--from", "end", "--to", "end"); err != nil {
		t.Fatal(err)
	}
	if first.out.String() != "" || second.out.String() != "between\n" {
		t.Errorf("the group got %q and then %q", first.out.String(), second.out.String())
	}
}

// Two members share a topic's partitions, and each record is printed by exactly one of them.
func TestConsumeGroupMembersSplitPartitions(t *testing.T) {
	t.Parallel()
	b := moldautest.Start(t, moldautest.WithTopic("t", 4))
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	members := []*recordsCommand{{broker: b}, {broker: b}}
	done := make(chan error, len(members))
	for _, m := range members {
		go func() { done <- m.run(ctx, "consume", "t", "-g", "g") }()
	}
	// A member that is interrupted while it starts returns an error.
	adm := kadm.NewClient(b.Client())
	must.Eventually(t, "both members have partitions", func() bool {
		described, _ := adm.DescribeGroups(ctx, "g")
		assigned := 0
		for _, m := range described["g"].Members {
			if a, ok := m.Assigned.AsConsumer(); ok && len(a.Topics) > 0 {
				assigned++
			}
		}
		return assigned == len(members)
	})
	const n = 400
	both := func() string { return members[0].out.String() + members[1].out.String() }
	for i := range n {
		c := recordsCommand{broker: b}
		if i%100 != 0 {
			continue
		}
		var in strings.Builder
		for k := i; k < i+100; k++ {
			fmt.Fprintf(&in, "k%d:v%03d\n", k, k)
		}
		c.in = strings.NewReader(in.String())
		if err := c.run(ctx, "produce", "t", "-K", ":"); err != nil {
			t.Fatal(err)
		}
		must.Eventually(t, fmt.Sprint(i+100, " printed records"), func() bool {
			return strings.Count(both(), "\n") >= i+100
		})
	}
	interrupt()
	for range members {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
	for i := range n {
		if line := fmt.Sprintf("v%03d\n", i); strings.Count(both(), line) != 1 {
			t.Errorf("%q is printed %d times", line, strings.Count(both(), line))
		}
	}
}
