package data

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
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

// NewShareConsume gives the verb consume of the noun share.
func NewShareConsume(env *cmdline.Env) *cobra.Command {
	c := new(shareCommand)
	cmd := &cobra.Command{
		Use:   "consume GROUP TOPIC...",
		Short: "Take records from a queue, as a member of a share group",
		Long: `Take records as a member of a share group, print them, and then acknowledge them, until
interrupted. -n or --idle stop. What was taken and not printed goes back to the group.

A new group gets only the records that come from now on; 'moldau share reset' makes one
that starts elsewhere. Output is as that of 'moldau consume'; -o full also tells the
delivery count, which grows with --ack release too: at its limit a record is given up.`,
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
	flags.DurationVar(&c.idle, "idle", 0, "stop when no record has come for so `long`; joining may take a heartbeat's interval of it, mostly 5s")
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
	var refused atomic.Pointer[error]
	// Taking a record counts as a delivery, so none is taken ahead.
	member, err := c.conn.Client(ctx, kgo.ShareGroup(group), kgo.ConsumeTopics(topics...), kgo.ShareMaxRecordsStrict(), kgo.ShareMaxRecords(c.atOnce()),
		kgo.FetchMaxWait(250*time.Millisecond), kgo.WithDecompressor(decompressor{kgo.DefaultDecompressor()}),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				refused.Store(&err)
			}
		}))
	if err != nil {
		return err
	}
	defer member.Close()
	err = c.consume(ctx, &reader{env: c.env, client: member, printer: printer}, ack)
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
		c.env.Notef("%s from %s", cmdline.Count(printer.printed, "record"), selector{names: topics}.describe())
	}
	return nil
}

// atOnce is how many records are taken with one fetch: of few, not one too many.
func (c *shareCommand) atOnce() int32 {
	const most = 500
	if c.number == 0 {
		return most
	}
	return int32(min(most, 1+c.number/1000))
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
		return cmdline.WithHint(fmt.Errorf("%q is a %s group, not a share group", group, g.Type), "take another name")
	case g == nil && err == nil && !c.quiet: // Without the list it goes on all the same.
		c.env.Notef("group %s is new: by default it gets only what comes from now on; 'moldau share reset' starts it elsewhere", group)
	}
	return nil
}

// consume ends with an error; see isEnd.
func (c *shareCommand) consume(ctx context.Context, r *reader, ack kgo.AckStatus) error {
	for last := time.Now(); c.number == 0 || r.printer.printed < c.number; {
		polling, cancel := ctx, context.CancelFunc(func() {})
		if c.idle > 0 {
			polling, cancel = context.WithDeadline(ctx, last.Add(c.idle))
		}
		fetches := r.client.PollRecords(polling, int(max(0, c.number-r.printer.printed)))
		cancel()
		var err error
		for record := range fetches.RecordsAll() {
			err = cmp.Or(err, r.printer.print(r.printer.shown(record)))
		}
		// Only what has been written may be acknowledged.
		if err = cmp.Or(err, r.printer.flush()); err != nil {
			r.client.MarkAcks(kgo.AckRelease)
			return err
		}
		r.client.MarkAcks(ack)
		if err := cmp.Or(r.failure(fetches), ctx.Err()); err != nil {
			return err
		}
		if !fetches.Empty() {
			last = time.Now()
		} else if errors.Is(polling.Err(), context.DeadlineExceeded) {
			break
		}
	}
	return errStop
}
