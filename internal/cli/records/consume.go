package records

import (
	"context"
	"errors"
	"fmt"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/browse"
)

// consumeCommand is the command line of consume.
type consumeCommand struct {
	printFlags
	conn *cmdline.Connection

	group         string
	groupProtocol string
	regex         bool
	from, to      string
	fromBeginning bool
	number        int64
	follow        bool
	partitions    *cmdline.Partitions
	isolation     string
	key           string
	grep          string
	expression    string
	quiet         bool

	// watchEvery is how often to look for new partitions and topics.
	watchEvery time.Duration
}

// watchEvery is how soon new partitions and topics are seen while following.
const watchEvery = 5 * time.Second

func newConsume(env *cmdline.Env, watchEvery time.Duration) *cobra.Command {
	c := &consumeCommand{watchEvery: watchEvery}
	cmd := &cobra.Command{
		Use:   "consume TOPIC...",
		Short: "Read records of topics",
		Long: `Read records of topics and print them, from the start of each partition, and wait
for more until interrupted. --to, -n or --follow=false stop.

--from and --to take:
` + indent(browse.PositionHelp) + `
--to is where each partition stops: the first offset, or the first record of that
time, that is no longer printed; end is where it ends when the command starts.

With -g the command is a member of a consumer group: it starts where the group
has committed, and --from counts only where it has not. It commits what it has
printed or passed over by --key, --grep or --filter. For a share group there is
'moldau share consume'.

Records of a partition come in their order, those of different partitions as
they arrive. Standard output gets the records, standard error all the rest.

Output (-o):
  text    the value of each record, or what -f says
  full    all of a record on a line
  json    a JSON document of each record; on a terminal over several lines
  jsonl   the same, always on one line

Format (-f):
` + formatHelp + `

Bytes that would do something to a terminal are shown there as \x1b and the like,
and written as they are elsewhere. Records of __consumer_offsets,
__transaction_state and __share_group_state are shown as JSON of what they mean;
--value-as raw shows them as they are.`,
		Example: `  moldau consume events                            # all there is, and what comes
  moldau consume events --from end                 # only what comes
  moldau consume events --from -10 --to end        # the last ten of each partition
  moldau consume events --from 10m -o full         # since ten minutes ago
  moldau consume events -f '%p@%o %d %k: %v\n'     # as you like it
  moldau consume --regex 'logs\..*' --grep ERROR   # of several topics
  moldau consume events -g billing -n 100          # a hundred for a group
  moldau consume orders --value-as schema          # Avro or Protobuf, as JSON
  moldau consume events -o json | jq .value        # for programs`,
		Args: cmdline.Args(1, cmdline.Many),
		RunE: c.run,
	}
	c.conn = cmdline.NewConnection(env, cmd)
	c.addFlags(env, cmd, c.conn)
	flags := cmd.Flags()
	flags.StringVarP(&c.group, "group", "g", "", "consume as a member of this `group`")
	flags.StringVar(&c.groupProtocol, "group-protocol", classicProtocol, "the `protocol` of -g: classic, or consumer, in which the broker assigns (KIP-848)")
	flags.BoolVar(&c.regex, "regex", false, "take the arguments as regular expressions of whole names")
	flags.StringVar(&c.from, "from", "start", "the `position` to start at")
	flags.StringVar(&c.to, "to", "", "the `position` to stop at")
	flags.Int64VarP(&c.number, "number", "n", 0, "stop after this `number` of records")
	flags.BoolVar(&c.follow, "follow", true, "wait for more at the end; --follow=false is --to end")
	c.partitions = cmdline.NewPartitions(env, cmd)
	flags.StringVar(&c.isolation, "isolation", "read_uncommitted", "`level`: read_uncommitted, or read_committed without open and aborted transactions")
	flags.StringVar(&c.key, "key", "", "only records with this key")
	flags.StringVar(&c.expression, "filter", "", "only records of text, JSON or the encoding schema for which an `expression` holds, as value.amount > 100")
	flags.StringVar(&c.grep, "grep", "", "only records whose value matches this regular `expression`")
	flags.BoolVarP(&c.quiet, "quiet", "q", false, "no notes and no summary")
	cmdline.AllowEmpty(flags, "key")
	cmdline.OnlyWith(cmd, "group", "group-protocol")
	// The flags were added above, so that these registrations cannot fail.
	_ = cmd.RegisterFlagCompletionFunc("group", func(cmd *cobra.Command, _ []string, toComplete string) ([]string, cobra.ShellCompDirective) {
		return c.conn.CompleteGroups(cmd, nil, toComplete)
	})
	_ = cmd.RegisterFlagCompletionFunc("from", cobra.FixedCompletions([]string{"start", "end", "-10", "10m", "1h"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("to", cobra.FixedCompletions([]string{"end"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("isolation", cobra.FixedCompletions([]string{"read_uncommitted", "read_committed"}, cobra.ShellCompDirectiveNoFileComp))
	env.CompleteFlag(cmd, "group-protocol", cobra.FixedCompletions([]string{classicProtocol, consumerProtocol}, cobra.ShellCompDirectiveNoFileComp))
	cmd.ValidArgsFunction = c.conn.CompleteTopics
	flags.BoolVar(&c.fromBeginning, "from-beginning", false, "") // Of kafka-console-consumer.
	_ = flags.MarkHidden("from-beginning")
	cmdline.NamedBy(cmd, "topic")
	return cmd
}

func indent(s string) string { return "  " + strings.ReplaceAll(s, "\n", "\n  ") }

// consumption is what a command line asks for.
type consumption struct {
	selector   selector
	from, to   browse.Position
	bounded    bool
	partitions []int32
	isolation  int8
	filter     filter
	printer    *printer
}

func (c *consumeCommand) run(cmd *cobra.Command, args []string) error {
	want, err := c.parse(args)
	if err != nil {
		return err
	}
	// A pipe whose reader is gone, as head leaves it, is an error of a write: the
	// group must still be told what was printed.
	signal.Ignore(syscall.SIGPIPE)
	ctx, cancel := context.WithCancelCause(cmd.Context())
	defer cancel(nil)
	c.codec.open(ctx)
	client, err := c.conn.Client(ctx, c.directOptions(want)...)
	if err != nil {
		return err
	}
	defer client.Close()
	s := &session{command: c, want: want, client: client, admin: kadm.NewClient(client)}
	if err := s.prepare(ctx); err != nil {
		return c.conn.Explain(err)
	}
	err = s.consume(ctx, cancel)
	if flushErr := want.printer.flush(); err == nil {
		err = flushErr
	}
	if err != nil && isEnd(cmd.Context(), err) {
		err = nil
	}
	if err == nil {
		s.summarize()
	}
	return c.conn.Explain(err)
}

// isEnd reports whether an error is only how a command ends: it has done what it
// was asked for, nobody reads its output any more, or it was interrupted, which
// is how following ends.
func isEnd(ctx context.Context, err error) bool {
	return errors.Is(err, errStop) || errors.Is(err, syscall.EPIPE) || ctx.Err() != nil && errors.Is(err, context.Canceled)
}

// parse reads the flags.
func (c *consumeCommand) parse(args []string) (*consumption, error) {
	want := &consumption{selector: selector{names: args}}
	var err error
	if c.regex {
		if want.selector.patterns, err = compileWhole(args); err != nil {
			return nil, cmdline.Usagef("--regex: %w", err)
		}
	}
	if err := c.parseRange(want); err != nil {
		return nil, err
	}
	want.partitions = *c.partitions
	if c.group != "" && len(want.partitions) > 0 {
		return nil, cmdline.Usagef("-g and -p exclude each other: the group assigns the partitions")
	}
	if c.groupProtocol != classicProtocol && c.groupProtocol != consumerProtocol {
		return nil, cmdline.Usagef("--group-protocol %s: want classic or consumer", c.groupProtocol)
	}
	if c.number < 0 || c.flags.Changed("number") && c.number == 0 {
		return nil, cmdline.Usagef("-n %d: want a number of records, at least 1", c.number)
	}
	switch c.isolation {
	case "read_uncommitted":
	case "read_committed":
		want.isolation = 1
	default:
		return nil, cmdline.Usagef("--isolation %s: want read_uncommitted or read_committed", c.isolation)
	}
	if want.filter, err = c.parseFilter(); err != nil {
		return nil, err
	}
	want.printer, err = c.parsePrinter()
	return want, err
}

func (c *consumeCommand) parseRange(want *consumption) (err error) {
	now := c.env.Now()
	if c.fromBeginning && c.flags.Changed("from") {
		return cmdline.Usagef("--from-beginning is --from start: give one of them")
	}
	if want.from, err = browse.ParsePosition(c.from, now); err != nil {
		return cmdline.Usagef("--from: %w", err)
	}
	switch {
	case c.to == "":
		want.to, want.bounded = browse.End(), !c.follow
		return nil
	case c.flags.Changed("follow") && c.follow:
		return cmdline.Usagef("--to and --follow exclude each other")
	}
	want.bounded = true
	if want.to, err = browse.ParsePosition(c.to, now); err != nil {
		return cmdline.Usagef("--to: %w", err)
	}
	if at, ok := want.to.Time(); ok && at.After(now) {
		return cmdline.Usagef("--to %s: that time is yet to come; --to end stops at the end there is now", c.to)
	}
	return nil
}

func (c *consumeCommand) parseFilter() (f filter, err error) {
	f.anyKey = !c.flags.Changed("key")
	if f.key, err = c.keyAs.parse([]byte(c.key)); err != nil && !f.anyKey {
		return f, cmdline.Usagef("--key: %w", err)
	}
	if c.expression != "" {
		if f.expression, err = parseExpression(c.expression); err != nil {
			return f, cmdline.Usagef("--filter: %w", err)
		}
	}
	if c.grep != "" {
		if f.value, err = regexp.Compile(c.grep); err != nil {
			return f, cmdline.Usagef("--grep: %w", cmdline.PatternError(c.grep, err))
		}
	}
	return f, nil
}

// directOptions are those of a client that reads partitions.
func (c *consumeCommand) directOptions(want *consumption) []kgo.Opt {
	opts := []kgo.Opt{
		// Markers of transactions say how far a partition has been read.
		kgo.KeepControlRecords(),
		// Records that retention takes away while they are read are passed over.
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		// A partition that is offline must not look like one without records.
		kgo.KeepRetryableFetchErrors(),
		kgo.WithDecompressor(decompressor{kgo.DefaultDecompressor()}),
		kgo.FetchMaxWait(time.Second),
		// Measured on one partition: with 4 MiB a third faster than with 1 MiB, with
		// 16 MiB no faster.
		kgo.FetchMaxPartitionBytes(4 << 20),
	}
	if want.isolation == 1 {
		opts = append(opts, kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	}
	if c.number > 0 && c.number <= 1000 {
		opts = append(opts, kgo.FetchMaxBytes(1<<20)) // Few records need no megabytes ahead.
	}
	return opts
}

// selector says which topics are meant.
type selector struct {
	names    []string
	patterns []*regexp.Regexp // With --regex, of the names.
}

// compileWhole compiles expressions that match whole names, as Kafka's do.
func compileWhole(expressions []string) ([]*regexp.Regexp, error) {
	var patterns []*regexp.Regexp
	for _, e := range expressions {
		pattern, err := cmdline.WholeName(e)
		if err != nil {
			return nil, err
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}

// list returns the topics there are. Names that are not there are an error;
// patterns may match none, and match no internal topic.
func (s selector) list(ctx context.Context, admin *kadm.Client) (kadm.TopicDetails, error) {
	if s.patterns == nil {
		return findTopics(ctx, admin, s.names)
	}
	topics, err := admin.ListTopics(ctx)
	if err != nil {
		return nil, err
	}
	topics.FilterInternal()
	for name := range topics {
		if !slices.ContainsFunc(s.patterns, func(p *regexp.Regexp) bool { return p.MatchString(name) }) {
			delete(topics, name)
		}
	}
	return topics, nil
}

// describe names the topics for a message.
func (s selector) describe() string {
	if s.patterns == nil && len(s.names) > 3 {
		return human.Count(len(s.names), "topic")
	}
	return strings.Join(s.names, ", ")
}

// session is one run of consume.
type session struct {
	command *consumeCommand
	want    *consumption
	client  *kgo.Client
	admin   *kadm.Client
	member  *kgo.Client // The group's; its callbacks' alone.

	topics     kadm.TopicDetails
	partitions []partitionID
	resolver   *browse.Resolver
	from, to   map[partitionID]int64
	reader     *reader
}

// prepare finds the topics and resolves the positions.
func (s *session) prepare(ctx context.Context) (err error) {
	if s.topics, err = s.want.selector.list(ctx, s.admin); err != nil {
		return err
	}
	if len(s.topics) == 0 {
		if s.want.bounded {
			return cmdline.WithHint(fmt.Errorf("no topic matches %s", s.want.selector.describe()), "'moldau topics list' lists the topics")
		}
		s.note("no topic matches %s yet; waiting for one", s.want.selector.describe())
	}
	if s.partitions, err = partitionsOf(s.topics, s.want.partitions); err != nil {
		return cmdline.WithHint(err, "'moldau topics describe' shows the partitions")
	}
	s.resolver = &browse.Resolver{Client: s.client, Isolation: s.want.isolation}
	if s.from, err = s.resolver.Resolve(ctx, s.want.from, s.partitions); err == nil {
		s.to, err = s.resolver.Resolve(ctx, s.want.to, s.partitions)
	}
	return explainRead(err)
}

// note tells a person something that no program wants to know.
func (s *session) note(format string, args ...any) {
	if !s.command.quiet && s.command.env.ErrIsTerminal() {
		s.command.env.Notef(format, args...)
	}
}

func (s *session) consume(ctx context.Context, cancel context.CancelCauseFunc) error {
	patience, err := s.command.conn.RequestTimeout()
	if err != nil {
		return err
	}
	s.reader = &reader{
		env: s.command.env, client: s.client, codec: s.command.codec, printer: s.want.printer, filter: s.want.filter, limit: s.command.number,
		bounded: s.want.bounded, group: s.command.group != "", patience: patience, cursors: newCursors(),
	}
	if s.reader.group {
		return s.consumeGroup(ctx)
	}
	s.reader.prober = s.prober(s.client)
	s.reader.atEnd = func() { s.note("-- end of %s; waiting for more, Ctrl-C stops", s.want.selector.describe()) }
	s.assign(s.partitions)
	if !s.want.bounded {
		w := &watcher{env: s.command.env, admin: s.admin, selector: s.want.selector, every: s.command.watchEvery, found: s.extend}
		watched := make(chan struct{})
		watchCtx, stop := context.WithCancel(ctx)
		defer func() { stop(); <-watched }()
		go func() { defer close(watched); w.run(watchCtx, cancel) }()
	}
	return s.reader.run(ctx)
}

func (s *session) prober(client *kgo.Client) *prober {
	ids := map[string][16]byte{}
	for name, topic := range s.topics {
		ids[name] = topic.ID
	}
	return &prober{client: client, topicIDs: ids, isolation: s.want.isolation}
}

// assign starts to read partitions at the offsets that were resolved for them,
// or at their start.
func (s *session) assign(partitions []partitionID) {
	offsets := map[string]map[int32]kgo.Offset{}
	s.reader.mu.Lock()
	defer s.reader.mu.Unlock()
	for _, id := range partitions {
		from, known := s.from[id]
		s.reader.cursors.add(id, from, s.to[id])
		if known && from >= s.to[id] && s.want.bounded {
			continue
		}
		if offsets[id.Topic] == nil {
			offsets[id.Topic] = map[int32]kgo.Offset{}
		}
		offsets[id.Topic][id.Partition] = kgo.NewOffset().AtStart()
		if known {
			offsets[id.Topic][id.Partition] = kgo.NewOffset().At(from)
		}
	}
	s.client.AddConsumePartitions(offsets)
}

// extend starts to read partitions that were not there before.
func (s *session) extend(topics kadm.TopicDetails) {
	if len(s.want.partitions) > 0 {
		return
	}
	all, err := partitionsOf(topics, nil)
	if err != nil {
		return // It is about chosen partitions, of which there are none.
	}
	var fresh []partitionID
	s.reader.mu.Lock()
	for _, id := range all {
		if _, ok := s.reader.cursors.all[id]; !ok {
			fresh = append(fresh, id)
		}
	}
	s.reader.mu.Unlock()
	if len(fresh) > 0 {
		s.assign(fresh)
	}
}

// summarize tells what was read, to a person, and where the command ended by
// itself to whoever reads standard error.
func (s *session) summarize() {
	if s.command.quiet || !s.want.bounded && s.command.number == 0 && !s.command.env.ErrIsTerminal() {
		return
	}
	r := s.reader
	r.mu.Lock()
	defer r.mu.Unlock()
	line := human.Count(r.printer.printed, "record")
	if passed := r.seen - r.printer.printed; passed > 0 {
		line += fmt.Sprintf(" of %d", r.seen)
	}
	s.command.env.Notef("%s from %s", line, s.want.selector.describe())
}
