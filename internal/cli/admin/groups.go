package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

func newGroups(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "groups",
		Aliases: []string{"group", "g"},
		Short:   "List and describe groups with lag and members, and move their offsets",
		Long: `List and describe consumer groups with their lag and members, move or remove their
committed offsets, and delete them.

All of it works for every type: classic, consumer (KIP-848), share and streams.`,
		Example: `  moldau groups list
  moldau groups describe billing
  moldau groups explain billing
  moldau groups reset billing --to-time 1h --dry-run
  moldau groups delete billing`,
	}
	newNoun(env, cmd).addGroupVerbs(cmd)
	return cmd
}

func (t *tool) addGroupVerbs(noun *cobra.Command) {
	noun.AddCommand(
		t.newGroupsList(), t.newGroupsDescribe(), t.newGroupsExplain(), t.newGroupsMembers(),
		t.newGroupsReset(), t.newGroupsDelete(), t.newGroupsDeleteOffsets(),
	)
	namedBy(noun, "group")
}

type group = client.Group

// checkType refuses a group that the command's noun is not about.
func (t *tool) checkType(g *group) error {
	if t.groupType == "" || g.Type == t.groupType {
		return nil
	}
	return cmdline.WithHint(fmt.Errorf("%q is a %s group, not a %s group", g.Group, g.Type, t.groupType), "'moldau groups' is for groups of every type")
}

// listGroups asks every broker for its groups. Members are not told.
func (s *session) listGroups(ctx context.Context) (map[string]*group, error) {
	var groups map[string]*group
	err := s.patiently(ctx, func() error {
		var err error
		groups, err = client.ListGroups(ctx, s.client)
		return err
	})
	return groups, err
}

// pickGroups asks for the groups that arguments mean, with their members.
func (s *session) pickGroups(ctx context.Context, sel *selection, args []string) ([]*group, failures, error) {
	all, err := s.listGroups(ctx)
	if err != nil {
		return nil, nil, err
	}
	names, failed, err := sel.pick(args, slices.Sorted(maps.Keys(all)), "group")
	if err != nil {
		return nil, nil, err
	}
	var picked []*group
	for _, name := range names {
		if err := s.checkType(all[name]); err == nil {
			picked = append(picked, all[name])
		} else if !sel.regex {
			failed = append(failed, err)
		}
	}
	if err := s.readMembers(ctx, picked...); err != nil {
		return nil, nil, err
	}
	return picked, failed, nil
}

func (s *session) readMembers(ctx context.Context, groups ...*group) error {
	return s.patiently(ctx, func() error { return client.DescribeGroups(ctx, s.client, groups...) })
}

// progress asks how far groups have come, by their names.
func (s *session) progress(ctx context.Context, groups ...*group) (all map[string]client.Progress, err error) {
	err = s.patiently(ctx, func() (moves error) {
		all = client.FetchProgress(ctx, s.client, groups...)
		for _, p := range all {
			moves = cmp.Or(moves, onlyIf(coordinatorMoves, cmp.Or(p.Err, p.Offsets.Error())))
		}
		return moves
	})
	return all, err
}

// committed asks for the offsets of one group.
func (s *session) committed(ctx context.Context, g *group) (kadm.OffsetResponses, error) {
	all, err := s.progress(ctx, g)
	if err = cmp.Or(err, all[g.Group].Err); err != nil {
		return nil, fmt.Errorf("offsets of group %q: %w", g.Group, err)
	}
	return all[g.Group].Offsets, nil
}

// groupPartition is a partition of a group, in JSON. What a group has not
// committed, or nobody consumes, is null. Of a share group the committed offset is the start
// offset, and the member the first of those that have the partition.
type groupPartition struct {
	Topic           string  `json:"topic"`
	Partition       int32   `json:"partition"`
	CommittedOffset *int64  `json:"committedOffset"`
	EndOffset       *int64  `json:"endOffset"`
	Lag             *int64  `json:"lag"`
	Metadata        string  `json:"metadata"`
	MemberID        *string `json:"memberId"`
	ClientID        *string `json:"clientId"`
	Host            *string `json:"host"`
	Error           *string `json:"error,omitempty"`

	members []*client.Member
}

// partitions says of groups how far they are, by group: what they have
// committed, and what their members have.
func (s *session) partitions(ctx context.Context, groups []*group) (map[string][]groupPartition, failures, error) {
	var failed failures
	rows, topics := map[string][]groupPartition{}, map[string]bool{}
	all, err := s.progress(ctx, groups...)
	if err != nil {
		return nil, nil, err
	}
	for name, fetched := range all {
		if fetched.Err != nil {
			failed.add(cmdline.KafkaError(fetched.Err, ""), "offsets of group %q", name)
		}
		for _, o := range fetched.Offsets.Sorted() {
			row := groupPartition{Topic: o.Topic, Partition: o.Partition, CommittedOffset: knownOrNil(o.At), Metadata: o.Metadata}
			if o.Err != nil {
				row.Error = errorText(cmdline.KafkaError(o.Err, ""))
			}
			rows[name] = append(rows[name], row)
			topics[o.Topic] = true
		}
	}
	for _, g := range groups {
		rows[g.Group] = addAssigned(rows[g.Group], g)
		for _, row := range rows[g.Group] {
			topics[row.Topic] = true
		}
	}
	if len(topics) == 0 {
		return rows, failed, nil
	}
	names := slices.Sorted(maps.Keys(topics))
	ends, err := s.admin.ListEndOffsets(ctx, names...)
	if partial(err) != nil {
		return nil, nil, err
	}
	starts, err := s.admin.ListStartOffsets(ctx, names...)
	if partial(err) != nil {
		return nil, nil, err
	}
	for _, g := range groups {
		name := g.Group
		rows[name] = addUncommitted(rows[name], ends)
		for i := range rows[name] {
			rows[name][i].setEnd(g, all[name], starts, ends)
		}
	}
	return rows, failed, nil
}

// addUncommitted adds the partitions in which a group has committed nothing, of the
// topics that it reads.
func addUncommitted(rows []groupPartition, ends kadm.ListedOffsets) []groupPartition {
	known := map[string]map[int32]bool{}
	for _, r := range rows {
		if known[r.Topic] == nil {
			known[r.Topic] = map[int32]bool{}
		}
		known[r.Topic][r.Partition] = true
	}
	for topic, partitions := range known {
		for p := range ends[topic] {
			if !partitions[p] {
				rows = append(rows, groupPartition{Topic: topic, Partition: p})
			}
		}
	}
	sortPartitions(rows)
	return rows
}

func sortPartitions(rows []groupPartition) {
	slices.SortFunc(rows, func(a, b groupPartition) int {
		return comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition)
	})
}

// addAssigned adds to the committed partitions who has them, and those that are
// assigned without being committed.
func addAssigned(rows []groupPartition, g *group) []groupPartition {
	// The group's leader chooses the assignment, which may name any number of partitions.
	index := make(map[kafka.TopicPartition]int, len(rows))
	for i, r := range rows {
		index[kafka.TopicPartition{Topic: r.Topic, Partition: r.Partition}] = i
	}
	for i := range g.Members {
		m := &g.Members[i]
		for topic, partitions := range m.Assigned {
			for _, p := range partitions {
				id := kafka.TopicPartition{Topic: topic, Partition: p}
				at, known := index[id]
				if !known {
					at = len(rows)
					index[id] = at
					rows = append(rows, groupPartition{Topic: topic, Partition: p})
				}
				if rows[at].members = append(rows[at].members, m); rows[at].MemberID == nil {
					rows[at].MemberID, rows[at].ClientID, rows[at].Host = &m.MemberID, &m.ClientID, &m.Host
				}
			}
		}
	}
	return rows
}

// setEnd says how far the partition goes, and how much of it the group has not
// committed: all that there is, where it has committed nothing. Where a share group will begin
// is not known before it does.
func (r *groupPartition) setEnd(g *group, progress client.Progress, starts, ends kadm.ListedOffsets) {
	l, ok := ends.Lookup(r.Topic, r.Partition)
	switch {
	case !ok:
		return
	case l.Err != nil:
		r.Error = errorText(cmdline.KafkaError(l.Err, ""))
		return
	}
	r.EndOffset = &l.Offset
	if lag, ok := progress.Lag(r.Topic, r.Partition, l.Offset); ok {
		r.Lag = &lag
	} else if start, ok := starts.Lookup(r.Topic, r.Partition); ok && start.Err == nil && g.Type != client.ShareGroup {
		r.Lag = new(max(0, l.Offset-start.Offset))
	}
}

// totalLag adds up the known lags; -1 if there is none.
func totalLag(rows []groupPartition) int64 {
	total := int64(-1)
	for _, r := range rows {
		if r.Lag != nil {
			total = max(total, 0) + *r.Lag
		}
	}
	return total
}

// paintState writes the state of a group.
func (s *session) paintState(state string) string {
	switch state {
	case "Stable":
		return s.env.Good(state)
	case "Empty":
		return state
	case "Dead":
		return s.env.Bad(state)
	default:
		return s.env.Warn(state)
	}
}

// topicPartitions reads TOPIC or TOPIC:PARTITIONS. No partitions means
// all of them.
func topicPartitions(args []string) (map[string][]int32, error) {
	wanted := map[string][]int32{}
	for _, arg := range args {
		topic, numbers, some := strings.Cut(arg, ":")
		if topic == "" {
			return nil, cmdline.Usagef("%q: want TOPIC or TOPIC:PARTITIONS, such as orders:0,3-5", arg)
		}
		if _, twice := wanted[topic]; twice {
			return nil, cmdline.Usagef("topic %s is given twice", topic)
		}
		wanted[topic] = nil
		if !some {
			continue
		}
		var partitions cmdline.Partitions
		if err := partitions.Set(numbers); err != nil {
			return nil, cmdline.Usagef("--topic %s: %w", arg, err)
		}
		wanted[topic] = partitions
	}
	return wanted, nil
}
