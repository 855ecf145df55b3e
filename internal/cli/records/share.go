package records

import (
	"cmp"
	"context"
	"fmt"
	"os/signal"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
)

const (
	// shareAtOnce bounds the records of one fetch.
	shareAtOnce = 500
	// shareMaxWait is short because brokers are asked in turn: one without records holds up the others.
	shareMaxWait = 100 * time.Millisecond
	// shareLookEvery is how often a member without records looks whether to stop.
	shareLookEvery = 250 * time.Millisecond
)

// shareCommand is the command line of share consume.
type shareCommand struct {
	printFlags
	conn   *cmdline.Connection
	number int64
	ack    string
	idle   time.Duration
	quiet  bool
}

// NewShareConsume returns the verb consume of the noun share.
func NewShareConsume(env *cmdline.Env) *cobra.Command {
	c := new(shareCommand)
	cmd := &cobra.Command{
		Use:   "consume GROUP TOPIC...",
		Short: "Take records from a queue, as a member of a share group",
		Long: `Take records as a member of a share group, print them, and then acknowledge them, until
interrupted. -n or --idle stop. What was taken and not printed goes back to the group,
with one delivery more. What a pipe has taken counts as printed: use -n, not head.

A new group gets only the records that come from now on; 'moldau share reset' makes one
that starts elsewhere. Output is as that of 'moldau consume'; -o full also tells the
delivery count. It grows with --ack release too, and at its limit a record is given up:
so that stops after one fetch.`,
		Example: `  moldau share consume workers jobs                     # run it twice: they share the work
  moldau share consume workers jobs --idle 10s          # until the queue is empty
  moldau share consume workers jobs -n 1 --ack reject   # give one up`,
		Args: cmdline.Args(2, cmdline.Many),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.conn.Explain(c.run(cmd.Context(), args[0], args[1:]))
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return c.conn.CompleteGroups(cmd, nil, typed)
			}
			return c.conn.CompleteTopics(cmd, args[1:], typed)
		},
	}
	c.conn = cmdline.NewConnection(env, cmd)
	c.addFlags(env, cmd, c.conn)
	flags := cmd.Flags()
	flags.Int64VarP(&c.number, "number", "n", 0, "stop after this `number` of records")
	flags.StringVar(&c.ack, "ack", "accept", "`what` to do with a printed record: accept, release (deliver it again) or reject (give it up)")
	flags.DurationVar(&c.idle, "idle", 0, "stop when the brokers have had no record for so `long`")
	flags.BoolVarP(&c.quiet, "quiet", "q", false, "no notes and no summary")
	env.CompleteFlag(cmd, "ack", cobra.FixedCompletions([]string{"accept", "release", "reject"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func (c *shareCommand) run(ctx context.Context, group string, topics []string) error {
	ack, known := map[string]kgo.AckStatus{"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject}[c.ack]
	switch {
	case !known:
		return cmdline.Usagef("--ack %s: want accept, release or reject", c.ack)
	case group == "":
		return cmdline.Usagef("the name of the group is empty")
	case c.flags.Changed("number") && c.number < 1:
		return cmdline.Usagef("-n %d: want a number of records, at least 1", c.number)
	case c.flags.Changed("idle") && c.idle <= 0:
		return cmdline.Usagef("--idle %v: want a time such as 10s", c.idle)
	}
	printer, err := c.parsePrinter()
	if err != nil {
		return err
	}
	patience, err := c.conn.RequestTimeout()
	if err != nil {
		return err
	}
	if err := c.check(ctx, group, topics); err != nil {
		return err
	}
	signal.Ignore(syscall.SIGPIPE) // See consume.
	c.codec.open(ctx)
	quiet := &lull{heard: time.Now()}
	var refused atomic.Pointer[error]
	// Taking a record counts as a delivery, so the client fetches only during a poll, and for no more than -n.
	member, err := c.conn.Client(ctx, kgo.ShareGroup(group), kgo.ConsumeTopics(topics...), kgo.ShareMaxRecordsStrict(), kgo.ShareMaxRecords(int32(min(cmp.Or(c.number, shareAtOnce), shareAtOnce))),
		kgo.FetchMaxWait(shareMaxWait), kgo.WithHooks(quiet), kgo.WithDecompressor(decompressor{kgo.DefaultDecompressor()}),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				refused.Store(&err)
			}
		}))
	if err != nil {
		return err
	}
	defer member.Close()
	err = c.consume(ctx, &reader{env: c.env, client: member, codec: c.codec, printer: printer, patience: patience}, ack, quiet)
	farewell, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	unsent := member.FlushAcks(farewell)
	if !isEnd(ctx, err) {
		return err
	}
	if err := *cmp.Or(refused.Load(), &unsent); err != nil {
		return cmdline.WithHint(fmt.Errorf("acknowledge records of group %s: %w", group, cmdline.KafkaError(err, "")), "the group will get some of these records again")
	}
	if !c.quiet {
		c.env.Notef("%s from %s", human.Count(printer.printed, "record"), selector{names: topics}.describe())
	}
	return nil
}

// check says what a member would wait for in vain.
func (c *shareCommand) check(ctx context.Context, group string, topics []string) error {
	cl, err := c.conn.Client(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	if _, err := findTopics(ctx, kadm.NewClient(cl), topics); err != nil {
		return err
	}
	if err := served(ctx, cl, kmsg.ShareFetch, "share groups"); err != nil {
		return err
	}
	groups, err := client.ListGroups(ctx, cl)
	switch g := groups[group]; {
	case g != nil && g.Type != client.ShareGroup:
		return cmdline.WithHint(fmt.Errorf("%q is a %s group, not a share group", group, g.Type), "groups of all types have one space of names: take another")
	case g == nil && err == nil && !c.quiet: // Without the list it goes on all the same.
		c.env.Notef("group %s is new: by default it gets only what comes from now on; 'moldau share reset' starts it elsewhere", group)
	}
	return nil
}

// consume ends with an error; see isEnd.
func (c *shareCommand) consume(ctx context.Context, r *reader, ack kgo.AckStatus, quiet *lull) error {
	for c.number == 0 || r.printer.printed < c.number {
		polling, cancel := context.WithTimeout(ctx, shareLookEvery)
		fetches := r.client.PollRecords(polling, int(max(0, c.number-r.printer.printed)))
		cancel()
		if err := cmp.Or(r.deliver(fetches.Records(), ack), r.failure(fetches), ctx.Err()); err != nil {
			return err
		}
		switch empty, silent := quiet.lengths(); {
		case !fetches.Empty() && ack == kgo.AckRelease:
			return errStop // The same records would come again and again, until they are given up.
		case !fetches.Empty():
			quiet.begin()
		case c.idle > 0 && empty >= c.idle:
			return errStop
		case c.idle > 0 && silent >= c.idle+r.patience:
			return cmdline.WithHint(fmt.Errorf("no broker has said for %v whether the queue is empty", silent.Round(time.Second)),
				"'moldau cluster status' shows whether they are there, 'moldau share members' whether members get partitions")
		}
	}
	return errStop
}

// deliver prints records of a share group, and acknowledges those that have been written. The client
// releases the others when it is closed.
func (r *reader) deliver(records []*kgo.Record, ack kgo.AckStatus) (err error) {
	for i, record := range records {
		if err = r.codec.decode(record); err == nil {
			err = r.printer.print(r.printer.shown(record))
		}
		if err != nil {
			records = records[:i]
			break
		}
	}
	if err := r.printer.flush(); err != nil {
		return err
	}
	for _, record := range records {
		record.Ack(ack)
	}
	return err
}

// lull is the time since a member's last record. As a hook of its client it tells a queue that is
// empty from one that has not been asked: while the member joins, or the brokers are down.
type lull struct {
	mu sync.Mutex // Guards the fields below; leaf lock.
	// heard is when the lull began, or a fetch was last answered. first is the first answer in it.
	heard, first time.Time
	// empty ends at the answer before the last, whose records may be on their way to the poll.
	empty time.Duration
}

func (l *lull) begin() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.heard, l.first, l.empty = time.Now(), time.Time{}, 0
}

// OnBrokerE2E is the hook.
func (l *lull) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	if key != kmsg.ShareFetch.Int16() || e2e.Err() != nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first = cmp.Or(l.first, time.Now())
	l.empty, l.heard = l.heard.Sub(l.first), time.Now()
}

// lengths tells for how long fetches have come back empty, and for how long none has come back.
func (l *lull) lengths() (empty, silent time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.empty, time.Since(l.heard)
}
