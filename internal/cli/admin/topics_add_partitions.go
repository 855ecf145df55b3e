package admin

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newTopicsAddPartitions() *cobra.Command {
	var add topicsAddPartitions
	cmd := &cobra.Command{
		Use:   "add-partitions NAME... (--num N | --to N)",
		Short: "Add partitions to topics",
		Long: `Add partitions to topics. This cannot be undone, because Kafka does not remove partitions.

Existing records stay where they are, but a key may map to another partition afterwards.
The records of one key are then ordered only before and after the change, not across it.`,
		Example: `  moldau topics add-partitions orders --num 2     # two more
  moldau topics add-partitions orders --to 12     # twelve altogether
  moldau topics add-partitions -r 'orders-.*' --to 12 --dry-run`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(add.run),
	}
	cmd.Flags().IntVarP(&add.num, "num", "n", 0, "`number` of partitions to add to each topic")
	cmd.Flags().IntVar(&add.to, "to", 0, "total `number` of partitions that each topic will have")
	cmd.Flags().BoolVar(&add.dryRun, "dry-run", false, "validate the request, and add nothing")
	cmdline.OneOf(cmd, "num", "to")
	add.addFlags(cmd, "topics")
	return cmd
}

type topicsAddPartitions struct {
	selection
	num, to int
	dryRun  bool
}

func (a *topicsAddPartitions) run(ctx context.Context, s *session, args []string) error {
	topics, err := s.admin.AddPartitions(ctx, admin.AddPartitionsRequest{
		Selection: a.of(args), Add: a.num, Total: a.to, DryRun: a.dryRun,
	})
	if isFatal(err) {
		return err
	}
	return cmp.Or(s.out.Write(topics, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITIONS", "STATUS")
		for _, t := range topics {
			table.Row(t.Topic, formatOptional(t.Partitions), s.paintStatus(t.Status))
		}
		return table.WriteUnlessEmpty()
	}), err)
}
