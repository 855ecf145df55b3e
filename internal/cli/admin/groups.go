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
	newCommandGroup(env, cmd).addGroupVerbs(cmd)
	return cmd
}

func (t *commandGroup) addGroupVerbs(noun *cobra.Command) {
	noun.AddCommand(
		t.newGroupsList(), t.newGroupsDescribe(), t.newGroupsExplain(), t.newGroupsMembers(),
		t.newGroupsReset(), t.newGroupsDelete(), t.newGroupsDeleteOffsets(),
	)
	namedBy(noun, "group")
}

type group = client.Group

// checkGroupType returns an error if groupType is not empty and g has another type.
func (t *commandGroup) checkType(g *group) error {
	if t.groupType == "" || g.Type == t.groupType {
		return nil
	}
	return cmdline.WithHint(fmt.Errorf("%q is a %s group, not a %s group", g.Group, g.Type, t.groupType), "'moldau groups' is for groups of every type")
}

// listGroups returns the groups of all brokers by name, without their members.
func (s *session) listGroups(ctx context.Context) (map[string]*group, error) {
	var groups map[string]*group
	err := s.retryCoordinator(ctx, func() error {
		var err error
		groups, err = client.ListGroups(ctx, s.client)
		return err
	})
	return groups, err
}

// pickGroups returns the selected groups with their members, sorted by name.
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
	return s.retryCoordinator(ctx, func() error { return client.DescribeGroups(ctx, s.client, groups...) })
}

// fetchProgress returns the offsets of the groups, keyed by group name.
func (s *session) fetchProgress(ctx context.Context, groups ...*group) (all map[string]client.Progress, err error) {
	err = s.retryCoordinator(ctx, func() (retryErr error) {
		all = client.FetchProgress(ctx, s.client, groups...)
		for _, p := range all {
			retryErr = cmp.Or(retryErr, onlyIf(isCoordinatorError, cmp.Or(p.Err, p.Offsets.Error())))
		}
		return retryErr
	})
	return all, err
}

// committed returns the committed offsets of one group.
func (s *session) committed(ctx context.Context, g *group) (kadm.OffsetResponses, error) {
	all, err := s.fetchProgress(ctx, g)
	if err = cmp.Or(err, all[g.Group].Err); err != nil {
		return nil, fmt.Errorf("offsets of group %q: %w", g.Group, err)
	}
	return all[g.Group].Offsets, nil
}

// GroupPartition is the position of a group in one partition. CommittedOffset is nil if the group has not committed,
// and the member fields are nil if the partition is unassigned. For a share group, CommittedOffset is the start offset,
// and the member fields describe the first assigned member.
type GroupPartition struct {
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

	// Members lists all members that the partition is assigned to.
	Members []*client.Member
}

// groupPartitions returns the committed and the assigned partitions of each group with their lag, keyed by group name.
func (s *session) groupPartitions(ctx context.Context, groups []*group) (map[string][]GroupPartition, failures, error) {
	var failed failures
	rows, topics := map[string][]GroupPartition{}, map[string]bool{}
	all, err := s.fetchProgress(ctx, groups...)
	if err != nil {
		return nil, nil, err
	}
	for name, fetched := range all {
		if fetched.Err != nil {
			failed.add(cmdline.KafkaError(fetched.Err, ""), "offsets of group %q", name)
		}
		for _, o := range fetched.Offsets.Sorted() {
			row := GroupPartition{Topic: o.Topic, Partition: o.Partition, CommittedOffset: knownOrNil(o.At), Metadata: o.Metadata}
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
	if ignorePartial(err) != nil {
		return nil, nil, err
	}
	starts, err := s.admin.ListStartOffsets(ctx, names...)
	if ignorePartial(err) != nil {
		return nil, nil, err
	}
	for _, g := range groups {
		name := g.Group
		rows[name] = addUncommitted(rows[name], ends)
		for i := range rows[name] {
			rows[name][i].setLag(g, all[name], starts, ends)
		}
	}
	return rows, failed, nil
}

// addUncommitted adds the partitions without a committed offset, for the topics that the group reads.
func addUncommitted(rows []GroupPartition, ends kadm.ListedOffsets) []GroupPartition {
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
				rows = append(rows, GroupPartition{Topic: topic, Partition: p})
			}
		}
	}
	sortPartitions(rows)
	return rows
}

func sortPartitions(rows []GroupPartition) {
	slices.SortFunc(rows, func(a, b GroupPartition) int {
		return comparePartitions(a.Topic, b.Topic, a.Partition, b.Partition)
	})
}

// addAssigned sets the members of the committed partitions, and adds the partitions that are assigned but have no
// committed offset.
func addAssigned(rows []GroupPartition, g *group) []GroupPartition {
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
					rows = append(rows, GroupPartition{Topic: topic, Partition: p})
				}
				if rows[at].Members = append(rows[at].Members, m); rows[at].MemberID == nil {
					rows[at].MemberID, rows[at].ClientID, rows[at].Host = &m.MemberID, &m.ClientID, &m.Host
				}
			}
		}
	}
	return rows
}

// setLag sets the end offset and the lag. Without a committed offset, all records of the partition count as lag. The
// lag of a share group stays unknown until the group has a start offset.
func (r *GroupPartition) setLag(g *group, progress client.Progress, starts, ends kadm.ListedOffsets) {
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

// totalLag returns the sum of the known lags, or -1 if no lag is known.
func totalLag(rows []GroupPartition) int64 {
	total := int64(-1)
	for _, r := range rows {
		if r.Lag != nil {
			total = max(total, 0) + *r.Lag
		}
	}
	return total
}

// paintState colours the state of a group.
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

// ParseTopicPartitions parses arguments of the form TOPIC or TOPIC:PARTITIONS. A topic without partitions maps to nil,
// which means all partitions.
func ParseTopicPartitions(args []string) (map[string][]int32, error) {
	wanted := map[string][]int32{}
	for _, arg := range args {
		topic, numbers, hasPartitions := strings.Cut(arg, ":")
		if topic == "" {
			return nil, cmdline.Usagef("%q: want TOPIC or TOPIC:PARTITIONS, such as orders:0,3-5", arg)
		}
		if _, twice := wanted[topic]; twice {
			return nil, cmdline.Usagef("topic %s is given twice", topic)
		}
		wanted[topic] = nil
		if !hasPartitions {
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
