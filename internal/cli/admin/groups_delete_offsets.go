package admin

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newGroupsDeleteOffsets() *cobra.Command {
	var remove groupsDeleteOffsets
	cmd := &cobra.Command{
		Use:   "delete-offsets NAME --topic TOPIC[:PARTITIONS]...",
		Short: "Remove the committed offsets of a group for some topics",
		Long: `Remove the committed offsets of a group for topics that no member consumes. Use it
when the group has stopped reading a topic, whose lag would otherwise keep growing.

At a terminal the command asks for confirmation. Elsewhere it needs -y.`,
		Example: `  moldau groups delete-offsets billing --topic old-orders
  moldau groups delete-offsets billing -t orders:0,1 -y`,
		Args:              cmdline.Args(1, 1),
		ValidArgsFunction: t.conn.CompleteGroups,
		RunE:              t.run(remove.run),
	}
	cmd.Flags().StringArrayVarP(&remove.topics, "topic", "t", nil,
		"`topic[:partitions]` whose offsets to remove, as orders or orders:0,3-5 (repeatable)")
	cmd.Flags().BoolVar(&remove.dryRun, "dry-run", false, "show what would be removed, and remove nothing")
	_ = cmd.MarkFlagRequired("topic")
	t.env.CompleteFlag(cmd, "topic", t.conn.CompleteTopics)
	remove.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type groupsDeleteOffsets struct {
	confirm *cmdline.Confirmation
	topics  []string
	dryRun  bool
}

func (d *groupsDeleteOffsets) run(ctx context.Context, s *session, args []string) error {
	wanted, err := admin.ParseTopicPartitions(d.topics)
	if err != nil {
		return err
	}
	plan, err := s.admin.PlanDeleteOffsets(ctx, admin.DeleteOffsetsRequest{
		Group:  args[0],
		Type:   s.groupType,
		Topics: wanted,
	})
	if err != nil {
		return err
	}
	g := plan.Group
	rows := plan.Items
	if !d.dryRun {
		err := d.confirm.Ask(ctx, "Remove %s of group %s?", human.Count(len(rows), offsetNoun(g.Type)), g.Group)
		if err != nil {
			return err
		}
		if err := s.admin.DeleteOffsets(ctx, plan); isFatal(err) {
			return err
		}
	}
	return cmp.Or(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", offsetColumn(g.Type), "STATUS")
		for _, r := range rows {
			table.Row(r.Topic, r.Partition, r.Offset, s.paintStatus(r.Status))
		}
		return table.WriteUnlessEmpty()
	}), plan.Err())
}
