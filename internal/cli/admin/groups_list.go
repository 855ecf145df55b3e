package admin

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
)

func (t *commandGroup) newGroupsList() *cobra.Command {
	var list groupsList
	cmd := &cobra.Command{
		Use:     "list [PATTERN]...",
		Aliases: []string{"ls"},
		Short:   "List groups with state, members and lag",
		Long: `List the groups of the cluster, all of them or those whose whole names match one
of the regular expressions.

LAG adds up how many offsets are between the committed one and the end, over all
partitions of the topics that the group reads; where it has committed nothing, all
records count.`,
		Example: `  moldau groups list
  moldau groups list 'billing-.*' --state Stable,Empty
  moldau groups list -q --type classic`,
		ValidArgsFunction: t.conn.CompleteGroups,
		RunE:              t.run(list.run),
	}
	cmd.Flags().StringSliceVar(&list.states, "state", nil, "only groups in one of these comma-separated `states`")
	t.addQuiet(cmd, &list.quiet)
	complete := func(values ...string) cobra.CompletionFunc {
		return cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
	}
	t.env.CompleteFlag(cmd, "state", complete(GroupStates...))
	if t.groupType == "" {
		cmd.Flags().StringSliceVar(&list.types, "type", nil, "only groups of one of these `types`: classic, consumer, share, streams")
		t.env.CompleteFlag(cmd, "type", complete(GroupTypes...))
	}
	return cmd
}

// GroupStates lists the states that a group can have.
var GroupStates = []string{
	"Stable", "Empty", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling", "NotReady", "Dead",
}

// GroupTypes lists the types of groups.
var GroupTypes = []string{client.ClassicGroup, client.ConsumerGroup, client.ShareGroup, client.StreamsGroup}

type groupsList struct {
	states, types []string
	quiet         bool
}

// GroupSummary is one entry in a list of groups. Lag is nil if it is unknown, for example because the group has no
// partitions.
type GroupSummary struct {
	Group        string `json:"group"`
	Type         string `json:"type"`
	ProtocolType string `json:"protocolType"`
	State        string `json:"state"`
	Members      int    `json:"members"`
	Lag          *int64 `json:"lag"`
	Coordinator  int32  `json:"coordinator"`
}

func summarizeGroup(g *group, partitions []GroupPartition) GroupSummary {
	return GroupSummary{
		Group: g.Group, Type: g.Type, ProtocolType: g.ProtocolType, State: g.State, Members: len(g.Members),
		Lag: knownOrNil(totalLag(partitions)), Coordinator: g.Coordinator,
	}
}

func (l *groupsList) run(ctx context.Context, s *session, args []string) error {
	for _, state := range l.states {
		if !matches(GroupStates, state) {
			return cmdline.Usagef("--state %s: want %s", state, strings.Join(GroupStates, ", "))
		}
	}
	for _, t := range l.types {
		if !matches(GroupTypes, t) {
			return cmdline.Usagef("--type %s: want %s", t, strings.Join(GroupTypes, ", "))
		}
	}
	all, err := s.listGroups(ctx)
	if err != nil {
		return err
	}
	names := slices.Sorted(maps.Keys(all))
	if len(args) > 0 {
		if names, _, err = (&selection{regex: true}).pick(args, names, "group"); err != nil {
			return err
		}
	}
	var groups []*group
	for _, name := range names {
		if g := all[name]; matches(l.states, g.State) && matches(l.types, g.Type) && s.checkType(g) == nil {
			groups = append(groups, g)
		}
	}
	if l.quiet {
		return writeNames(s.env, groups, func(g *group) string { return g.Group })
	}
	if err := s.readMembers(ctx, groups...); err != nil {
		return err
	}
	partitions, failed, err := s.groupPartitions(ctx, groups)
	if err != nil {
		return err
	}
	rows := []GroupSummary{}
	for _, g := range groups {
		rows = append(rows, summarizeGroup(g, partitions[g.Group]))
	}
	return s.finish(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~GROUP", "TYPE", "STATE", ">MEMBERS", ">LAG", ">COORDINATOR")
		for _, r := range rows {
			table.Row(r.Group, r.Type, s.paintState(r.State), r.Members, number(r.Lag), r.Coordinator)
		}
		return table.Write()
	}), failed)
}

// matches reports whether wanted is empty or contains value, ignoring case.
func matches(wanted []string, value string) bool {
	return len(wanted) == 0 || slices.ContainsFunc(wanted, func(w string) bool { return strings.EqualFold(w, value) })
}
