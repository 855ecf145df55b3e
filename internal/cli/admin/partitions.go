package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func newPartitions(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "partitions",
		Aliases: []string{"partition"},
		Short:   "Move partitions between brokers, balance them, elect their leaders",
		Long: `Move partitions between brokers: empty a broker before it is decommissioned, give a new
broker its share, add replicas, or restore the preferred leaders.

The plan is shown first. The cluster copies the records itself while clients keep
working. 'moldau partitions status' shows the progress, also from another machine.`,
		Example: `  moldau partitions balance --dry-run
  moldau partitions move --from 3
  moldau partitions move orders --replicas 3
  moldau partitions elect`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newPartitionsStatus(), t.newPartitionsMove(), t.newPartitionsBalance(), t.newPartitionsThrottle(),
		t.newPartitionsElect(), t.newPartitionsCancel(), t.newPartitionsScrub(), t.newPartitionsDamaged())
	addNameFlags(cmd, "topic")
	return cmd
}

// partitionSelection holds the flags that select partitions by topic and number.
type partitionSelection struct {
	selection
	partitions *cmdline.Partitions
}

func (sel *partitionSelection) addFlags(env *cmdline.Env, cmd *cobra.Command) {
	sel.selection.addFlags(cmd, "topics")
	sel.partitions = cmdline.NewPartitions(env, cmd)
}

func (sel *partitionSelection) partitionsOf(args []string) admin.PartitionSelection {
	return admin.PartitionSelection{Selection: sel.of(args), Partitions: *sel.partitions}
}

// writeMoves prints partition reassignments with their progress.
func (s *session) writeMoves(all []admin.Reassignment) error {
	return s.out.Write(all, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", "REPLICAS", "ADDING", "REMOVING", ">COPIED", ">SIZE")
		for _, r := range all {
			adding, removing := joinIDs(r.Adding), joinIDs(r.Removing)
			if d := r.LogDir; d != nil {
				adding, removing = inLogDir(d.Broker, d.To), inLogDir(d.Broker, d.From)
			}
			table.Row(r.Topic, r.Partition, joinIDs(r.Replicas), adding, removing,
				formatKnownSize(orUnknown(r.CopiedBytes)), formatKnownSize(orUnknown(r.SizeBytes)))
		}
		return table.Write()
	})
}

func (t *commandGroup) newPartitionsStatus() *cobra.Command {
	return &cobra.Command{
		Use:     "status",
		Aliases: []string{"list", "ls"},
		Short:   "Show the progress of partition moves",
		Long: `Show the partitions that are moving to other brokers or log directories, and their
progress.`,
		Example: `  moldau partitions status
  watch moldau partitions status`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(func(ctx context.Context, s *session, _ []string) error {
			all, err := s.admin.ListMoves(ctx)
			if err != nil {
				return err
			}
			var targets []int32
			for _, r := range all {
				targets = append(targets, r.Adding...)
			}
			s.noteSickTargets(ctx, targets)
			return s.writeMoves(all)
		}),
	}
}

func (t *commandGroup) newPartitionsCancel() *cobra.Command {
	var sel partitionSelection
	cmd := &cobra.Command{
		Use:   "cancel [TOPIC...]",
		Short: "Cancel partition moves that are in progress",
		Long: `Cancel the moves to other brokers or log directories, for some topics or for all.
Completed moves are not undone. The throttles of the cancelled moves are removed.`,
		Example: `  moldau partitions cancel
  moldau partitions cancel orders -p 3`,
		ValidArgsFunction: t.conn.CompleteTopics,
	}
	sel.addFlags(t.env, cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		all, err := s.admin.CancelMoves(ctx, sel.partitionsOf(args))
		if isFatal(err) {
			return err
		}
		return cmp.Or(s.out.Write(all, func() error {
			table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", "STAYS-ON", "NOT-ON")
			for _, r := range all {
				if d := r.LogDir; d != nil {
					table.Row(r.Topic, r.Partition, inLogDir(d.Broker, d.From), inLogDir(d.Broker, d.To))
					continue
				}
				stays := slices.DeleteFunc(slices.Clone(r.Replicas), func(id int32) bool {
					return slices.Contains(r.Adding, id)
				})
				table.Row(r.Topic, r.Partition, joinIDs(stays), joinIDs(r.Adding))
			}
			return table.Write()
		}), err)
	})
	return cmd
}

// inLogDir formats a broker and one of its log directories as BROKER:DIR.
func inLogDir(broker int32, dir string) string { return fmt.Sprintf("%d:%s", broker, dir) }
