package admin

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newPartitionsElect() *cobra.Command {
	var elect partitionsElect
	cmd := &cobra.Command{
		Use:   "elect [TOPIC...]",
		Short: "Restore preferred leaders, or force an unclean leader election",
		Long: `Make the preferred broker, which is the first replica, the leader of partitions again.
After a broker was down, other brokers lead its partitions. The cluster also restores the
preferred leaders by itself after a while.

With --unclean, partitions without a leader get a leader that is not in sync. Acknowledged
records that this replica does not have are lost permanently, so use it only if the other
replicas will never return. Moldau elects the live replica with the most complete log.
Apache Kafka elects the first live replica; if that one is empty, this command fails.`,
		Example: `  moldau partitions elect
  moldau partitions elect orders -p 0 --unclean`,
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(elect.run),
	}
	elect.addFlags(t.env, cmd)
	cmd.Flags().BoolVar(&elect.unclean, "unclean", false,
		"elect out-of-sync replicas for partitions that have no leader")
	cmd.Flags().BoolVar(&elect.dryRun, "dry-run", false,
		"show which partitions would get another leader, and elect none")
	elect.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type partitionsElect struct {
	partitionSelection
	confirm         *cmdline.Confirmation
	unclean, dryRun bool
}

func (e *partitionsElect) run(ctx context.Context, s *session, args []string) error {
	plan, err := s.admin.PlanElections(ctx, admin.ElectionRequest{
		PartitionSelection: e.partitionsOf(args), Unclean: e.unclean, DryRun: e.dryRun,
	})
	if err != nil {
		return err
	}
	if len(plan.Items) == 0 && !s.out.JSON() {
		leader := "its preferred leader"
		if e.unclean {
			leader = "a leader"
		}
		s.env.Notef("No election is needed: each partition has %s", leader)
		return nil
	}
	if e.unclean && !e.dryRun && len(plan.Items) > 0 {
		err := e.confirm.Ask(ctx, "Elect leaders of %s that may be missing acknowledged records?",
			human.Count(len(plan.Items), "partition"))
		if err != nil {
			return err
		}
	}
	err = s.admin.ElectLeaders(ctx, plan)
	if isFatal(err) {
		return err
	}
	return cmp.Or(s.writeElections(plan.Items), err)
}

func (s *session) writeElections(elections []admin.Election) error {
	return s.out.Write(elections, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">FROM", ">TO", "STATUS")
		for _, e := range elections {
			table.Row(e.Topic, e.Partition, formatKnown(int64(e.Previous)), formatKnown(int64(e.Leader)),
				s.paintStatus(e.Status))
		}
		return table.Write()
	})
}
