package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newGroupsList() *cobra.Command {
	var list groupsList
	cmd := &cobra.Command{
		Use:     "list [PATTERN]...",
		Aliases: []string{"ls"},
		Short:   "List groups with state, members and lag",
		Long: `List the groups of the cluster, all of them or those whose whole names match one
of the regular expressions.

LAG is the number of offsets between the committed offset and the end of the log,
summed over all partitions of the group's topics. In a partition without a committed
offset, all offsets count as lag. MEMBERS and LAG are "-" if they are unknown, for
example because a partition has no leader, or you may not describe the group.`,
		Example: `  moldau groups list
  moldau groups list 'billing-.*' --state Stable,Empty
  moldau groups list -q --type classic`,
		ValidArgsFunction: t.conn.CompleteGroups,
		RunE:              t.run(list.run),
	}
	cmd.Flags().StringSliceVar(&list.states, "state", nil, "only groups in one of these comma-separated `states`")
	cmd.Flags().BoolVar(&list.internal, "internal", false, "include the groups of SQL queries")
	t.addQuiet(cmd, &list.quiet)
	complete := func(values ...string) cobra.CompletionFunc {
		return cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp)
	}
	t.env.CompleteFlag(cmd, "state", complete(admin.GroupStates...))
	if t.groupType == "" {
		cmd.Flags().StringSliceVar(&list.types, "type", nil,
			"only groups of one of these `types`: classic, consumer, share, streams")
		t.env.CompleteFlag(cmd, "type", complete(admin.GroupTypes...))
	}
	return cmd
}

type groupsList struct {
	states, types   []string
	internal, quiet bool
}

func (l *groupsList) run(ctx context.Context, s *session, args []string) error {
	types := l.types
	if s.groupType != "" {
		types = []string{s.groupType}
	}
	rows, err := s.admin.ListGroups(ctx, admin.ListGroupsRequest{
		Patterns: args, States: l.states, Types: types, NamesOnly: l.quiet,
	})
	if isFatal(err) {
		return err
	}
	if !l.internal {
		rows = slices.DeleteFunc(rows, func(g admin.GroupSummary) bool { return admin.IsInternalGroup(g.Group) })
	}
	if l.quiet {
		var names []string
		for _, g := range rows {
			names = append(names, g.Group)
		}
		return writeNames(s.env, names)
	}
	return cmp.Or(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~GROUP", "TYPE", "STATE", ">MEMBERS", ">LAG", ">COORDINATOR")
		for _, r := range rows {
			table.Row(r.Group, r.Type, s.paintState(r.State), formatOptional(r.Members), formatOptional(r.Lag),
				r.Coordinator)
		}
		return table.Write()
	}), err)
}
