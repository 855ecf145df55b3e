package admin

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newGroupsReset() *cobra.Command {
	var reset groupsReset
	cmd := &cobra.Command{
		Use:     "reset NAME [--topic TOPIC[:PARTITIONS]]... --to-...",
		Aliases: []string{"seek", "reset-offsets"},
		Short:   "Move the committed offsets of a group",
		Long:    "Move the committed offsets of a group that has no members. Its consumers start there\nwhen they return. Without --topic, all topics with committed offsets are moved. With\n--topic, topics without committed offsets can be added, and a missing group is created.\n\nAn offset outside a partition's log is clamped to its start or end. At a terminal the\ncommand shows the plan and asks for confirmation. Elsewhere it needs -y.\n\nA time is 2026-01-31T18:00:00Z, '2026-01-31 18:00', 2026-01-31, 18:00 or how long\nago: 10m, 2h30m, 7d.",
		Example: `  moldau groups reset billing --to-earliest --dry-run
  moldau groups reset billing --to-time 2h -y
  moldau groups reset billing -t orders:0,3 --to-offset 1000
  moldau groups reset billing --shift-by -100
  moldau groups reset billing-2 --to-group billing
  moldau groups reset billing --from-file plan.csv     # lines of topic,partition,offset`,
		Args:              cmdline.Args(1, 1),
		ValidArgsFunction: t.conn.CompleteGroups,
		PreRunE:           reset.readMode,
		RunE:              t.run(reset.run),
	}
	flags := cmd.Flags()
	flags.StringArrayVarP(&reset.topics, "topic", "t", nil, "`topic[:partitions]` to move, as orders or orders:0,3-5 (repeatable; default all that the group has committed)")
	flags.BoolVar(&reset.earliest, toEarliest, false, "to the first record")
	flags.BoolVar(&reset.latest, toLatest, false, "to the end, so that only new records are consumed")
	flags.Int64Var(&reset.offset, toOffset, 0, "to this `offset`")
	flags.StringVar(&reset.time, toTime, "", "to the first record at or after a `time`")
	flags.Int64Var(&reset.shift, shiftBy, 0, "by this `number` of offsets, back if it is negative")
	flags.StringVar(&reset.group, toGroup, "", "to the committed offsets of another `group`")
	flags.StringVar(&reset.file, fromFile, "", "to the offsets in a `file` with lines of topic,partition,offset; - reads standard input")
	flags.BoolVar(&reset.dryRun, "dry-run", false, "show the plan, and move nothing")
	cmdline.OneOf(cmd, resetModes...)
	t.env.CompleteFlag(cmd, "topic", t.conn.CompleteTopics)
	t.env.CompleteFlag(cmd, toGroup, t.conn.CompleteGroups)
	reset.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type groupsReset struct {
	confirm          *cmdline.Confirmation
	topics           []string
	earliest, latest bool
	offset           int64
	time             string
	shift            int64
	group            string
	file             string
	dryRun           bool

	mode string // mode is the flag of resetModes that was given.
}

// Names of the flags that select the target offsets.
const (
	toEarliest = "to-earliest"
	toLatest   = "to-latest"
	toOffset   = "to-offset"
	toTime     = "to-time"
	shiftBy    = "shift-by"
	toGroup    = "to-group"
	fromFile   = "from-file"
)

var resetModes = []string{toEarliest, toLatest, toOffset, toTime, shiftBy, toGroup, fromFile}

// readMode records which target flag was given, regardless of its value, because --shift-by 0 is a valid target.
func (r *groupsReset) readMode(cmd *cobra.Command, _ []string) error {
	for _, mode := range resetModes {
		if cmd.Flags().Changed(mode) {
			r.mode = mode
		}
	}
	if r.mode == toOffset && r.offset < 0 {
		return cmdline.Usagef("--to-offset %d: an offset is not negative", r.offset)
	}
	return nil
}

// MovedOffset is the planned or actual outcome of resetting one committed offset. Before is nil if the group had not
// committed an offset.
type MovedOffset struct {
	Group     string  `json:"group"`
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Before    *int64  `json:"committedOffsetBefore"`
	Offset    int64   `json:"committedOffset"`
	Lag       int64   `json:"lag"`
	Status    string  `json:"status"`
	Error     *string `json:"error,omitempty"`
}

func (r *groupsReset) run(ctx context.Context, s *session, args []string) error {
	name := args[0]
	g, err := s.findGroup(ctx, name)
	if err != nil {
		return err
	}
	if err := s.checkResettable(ctx, g); err != nil {
		return err
	}
	fetched, err := s.committed(ctx, g)
	if err != nil {
		return err
	}
	rows, err := r.plan(ctx, s, name, fetched)
	if err != nil {
		return err
	}
	if r.dryRun {
		return s.out.Write(rows, func() error { return s.movedTable(g, rows).WriteDone() })
	}
	if s.env.InIsTerminal() && s.env.ErrIsTerminal() && !s.out.JSON() {
		if err := s.movedTable(g, rows).Write(); err != nil {
			return err
		}
	}
	if err := r.confirm.Ask(ctx, "Move %s of group %s?", human.Count(len(rows), offsetNoun(g)), name); err != nil {
		return err
	}
	failed, err := s.move(ctx, g, rows)
	if err != nil {
		return err
	}
	return s.finish(s.out.Write(rows, func() error { return s.movedTable(g, rows).WriteDone() }), failed)
}

// findGroup returns the listed group with that name. If there is none, it returns a group of type groupType with an
// empty state, which stands for the group that a reset would create.
func (s *session) findGroup(ctx context.Context, name string) (*group, error) {
	all, err := s.listGroups(ctx)
	return cmp.Or(all[name], &group{Group: name, Type: s.groupType}), err
}

// checkResettable returns an error if the group has the wrong type or has members, which would not notice the new
// offsets.
func (s *session) checkResettable(ctx context.Context, g *group) error {
	if err := s.checkType(g); err != nil || g.State == "" {
		return err
	}
	if err := s.readMembers(ctx, g); err != nil {
		return err
	}
	if len(g.Members) > 0 {
		return fmt.Errorf("move the offsets of group %q: %w", g.Group, s.busy(g))
	}
	return nil
}

// errHasMembers returns the error for a group that must be empty but has members.
func (s *session) busy(g *group) error {
	return cmdline.WithHint(fmt.Errorf("it is %s with %s", g.State, human.Count(len(g.Members), "member")),
		"stop its consumers first; 'moldau groups members %s' shows them and their hosts.\n"+"A member that stopped without leaving the group is removed after its session timeout", human.Word(g.Group))
}

// planOffsets computes the new offset of each partition.
func (r *groupsReset) plan(ctx context.Context, s *session, name string, fetched kadm.OffsetResponses) ([]MovedOffset, error) {
	given, err := r.given(ctx, s)
	if err != nil {
		return nil, err
	}
	wanted, err := r.wanted(ctx, s, name, fetched, given)
	if err != nil {
		return nil, err
	}
	topics := wanted.Topics()
	logs, err := s.readOffsets(ctx, topics)
	if err != nil {
		return nil, err
	}
	var at kadm.ListedOffsets
	if r.mode == toTime {
		instant, err := human.ParseInstant(r.time, s.env.Now())
		if err != nil {
			return nil, cmdline.Usagef("--to-time: %w", err)
		}
		if at, err = s.admin.ListOffsetsAfterMilli(ctx, instant.UnixMilli(), topics...); ignorePartial(err) != nil {
			return nil, err
		}
	}
	rows := []MovedOffset{}
	for _, topic := range wanted.Sorted() {
		for _, p := range topic.Partitions {
			start, end := listedOffset(logs.starts, topic.Topic, p), listedOffset(logs.ends, topic.Topic, p)
			if start < 0 || end < 0 {
				return nil, missingError{fmt.Sprintf("the log of %s-%d does not exist or has no leader: 'moldau topics describe %s' shows it", topic.Topic, p, topic.Topic)}
			}
			row := MovedOffset{Group: name, Topic: topic.Topic, Partition: p, Status: "would be moved"}
			if o, ok := fetched.Lookup(topic.Topic, p); ok {
				row.Before = knownOrNil(o.At)
			}
			switch r.mode {
			case toEarliest:
				row.Offset = start
			case toLatest:
				row.Offset = end
			case toTime:
				if row.Offset = listedOffset(at, topic.Topic, p); row.Offset < 0 {
					return nil, fmt.Errorf("the cluster does not report the offset of %s-%d at %s", topic.Topic, p, r.time)
				}
			case toGroup, fromFile:
				row.Offset = given[topic.Topic][p]
			case shiftBy:
				if row.Before == nil {
					return nil, cmdline.Usagef("--shift-by: group %s has committed nothing for %s-%d", name, topic.Topic, p)
				}
				row.Offset = *row.Before + r.shift
			case toOffset:
				row.Offset = r.offset
			}
			row.Offset = min(max(row.Offset, start), end)
			row.Lag = end - row.Offset
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// given are the offsets that a file or another group says; nil if neither does.
func (r *groupsReset) given(ctx context.Context, s *session) (map[string]map[int32]int64, error) {
	switch {
	case r.mode == toGroup:
		other, err := s.findGroup(ctx, r.group)
		if err != nil {
			return nil, err
		}
		fetched, err := s.committed(ctx, other)
		if err != nil {
			return nil, err
		}
		if err := fetched.Error(); err != nil {
			return nil, fmt.Errorf("offsets of group %q: %w", r.group, err)
		}
		given := map[string]map[int32]int64{}
		fetched.KeepFunc(func(o kadm.OffsetResponse) bool { return o.At >= 0 })
		fetched.Each(func(o kadm.OffsetResponse) { setOffset(given, o.Topic, o.Partition, o.At) })
		if len(given) == 0 {
			return nil, missingError{fmt.Sprintf("group %q has committed nothing", r.group)}
		}
		return given, nil
	case r.mode == fromFile && r.file == "-":
		return ParseOffsets("standard input", s.env.In)
	case r.mode == fromFile:
		text, err := os.ReadFile(r.file)
		if err != nil {
			return nil, cmdline.AsUsage(fmt.Errorf("--from-file: %w", err))
		}
		return ParseOffsets(r.file, bytes.NewReader(text))
	default:
		return nil, nil
	}
}

func setOffset(given map[string]map[int32]int64, topic string, partition int32, offset int64) {
	if given[topic] == nil {
		given[topic] = map[int32]int64{}
	}
	given[topic][partition] = offset
}

// ParseOffsets parses lines of the form topic,partition,offset into offsets by topic and partition. It skips empty
// lines and lines that start with "#". name identifies the input in errors.
func ParseOffsets(name string, r io.Reader) (map[string]map[int32]int64, error) {
	given := map[string]map[int32]int64{}
	lines := bufio.NewScanner(r)
	for n := 1; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		fields := strings.Split(line, ",")
		if len(fields) != 3 {
			return nil, cmdline.Usagef("%s:%d: want topic,partition,offset", name, n)
		}
		partition, err := strconv.ParseInt(strings.TrimSpace(fields[1]), 10, 32)
		if err != nil || partition < 0 {
			return nil, cmdline.Usagef("%s:%d: %q is not a partition", name, n, fields[1])
		}
		at, err := strconv.ParseInt(strings.TrimSpace(fields[2]), 10, 64)
		if err != nil || at < 0 {
			return nil, cmdline.Usagef("%s:%d: %q is not an offset", name, n, fields[2])
		}
		setOffset(given, strings.TrimSpace(fields[0]), int32(partition), at)
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if len(given) == 0 {
		return nil, cmdline.Usagef("%s holds no offsets", name)
	}
	return given, nil
}

// partitionsToReset returns the partitions of explicit if that is not nil, restricted to the request's topics.
// Otherwise it returns the request's topics or, if there are none, the partitions with committed offsets.
func (r *groupsReset) wanted(ctx context.Context, s *session, name string, fetched kadm.OffsetResponses, given map[string]map[int32]int64) (kadm.TopicsSet, error) {
	named, err := ParseTopicPartitions(r.topics)
	if err != nil {
		return nil, err
	}
	details, err := s.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	for topic, partitions := range named {
		d, ok := details[topic]
		if !ok {
			return nil, unknownName("topic", topic, details.Names())
		}
		for _, p := range partitions {
			if _, ok := d.Partitions[p]; !ok {
				return nil, missingError{fmt.Sprintf("topic %q has no partition %d", topic, p)}
			}
		}
	}
	wanted := kadm.TopicsSet{}
	add := func(topic string, p int32) {
		if partitions, ok := named[topic]; len(named) == 0 || ok && (partitions == nil || slices.Contains(partitions, p)) {
			wanted.Add(topic, p)
		}
	}
	switch {
	case given != nil:
		for topic, partitions := range given {
			for p := range partitions {
				add(topic, p)
			}
		}
	case len(named) > 0:
		for topic := range named {
			for p := range details[topic].Partitions {
				add(topic, p)
			}
		}
	default:
		fetched.Each(func(o kadm.OffsetResponse) { add(o.Topic, o.Partition) })
	}
	if len(wanted) == 0 {
		return nil, cmdline.WithHint(missingError{fmt.Sprintf("group %q has committed nothing that could be moved", name)}, "name topics with -t")
	}
	return wanted, nil
}

// move commits the new offsets.
func (s *session) move(ctx context.Context, g *group, rows []MovedOffset) (failures, error) {
	offsets := kadm.Offsets{}
	for _, r := range rows {
		offsets.Add(kadm.Offset{Topic: r.Topic, Partition: r.Partition, At: r.Offset, LeaderEpoch: -1})
	}
	var errs partitionErrors
	err := s.retryCoordinator(ctx, func() (err error) {
		errs, err = s.setOffsets(ctx, g, offsets)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("move the offsets of group %q: %w", g.Group, err)
	}
	var failed failures
	for i := range rows {
		r := &rows[i]
		r.Status = "moved"
		if err := errs[r.Topic][r.Partition]; err != nil {
			err = cmdline.KafkaError(err, "")
			r.Status, r.Error = StatusFailed, errorText(err)
			failed.add(err, "move the offset of %s-%d", r.Topic, r.Partition)
		}
	}
	return failed, nil
}

func (s *session) movedTable(g *group, rows []MovedOffset) *cmdline.Table {
	table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", offsetColumn(g), ">NEW", ">LAG", "STATUS")
	for _, r := range rows {
		table.Row(r.Topic, r.Partition, number(r.Before), r.Offset, r.Lag, s.status(r.Status))
	}
	return table
}
