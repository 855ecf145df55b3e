package admin

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newTopicsCreate() *cobra.Command {
	var create topicsCreate
	cmd := &cobra.Command{
		Use:     "create NAME...",
		Aliases: []string{"new"},
		Short:   "Create topics",
		Long: `Create topics, and wait until they have leaders, so that the next command can use them.

Without --partitions or --replicas, the cluster's defaults apply
(num.partitions, default.replication.factor).`,
		Example: `  moldau topics create orders
  moldau topics create orders payments -p 12 -r 3 -c min.insync.replicas=2
  moldau topics create profiles -c cleanup.policy=compact --if-not-exists
  moldau topics create orders -p 100000 --dry-run`,
		Args: cmdline.Args(1, cmdline.Many),
		RunE: t.run(create.run),
	}
	cmd.Flags().Int32VarP(&create.partitions, "partitions", "p", -1, "`number` of partitions (default: the cluster's)")
	cmd.Flags().Int16VarP(&create.replicas, "replicas", "r", -1,
		"`number` of replicas of each partition (default: the cluster's)")
	cmd.Flags().StringArrayVarP(&create.configs, "config", "c", nil,
		"a configuration of the topics, as `key=value` (repeatable)")
	cmd.Flags().BoolVar(&create.ifNotExists, "if-not-exists", false,
		"leave an existing topic unchanged instead of failing")
	cmd.Flags().BoolVar(&create.dryRun, "dry-run", false, "validate the request, and create nothing")
	cmdline.HideDefault(cmd.Flags(), "partitions", "replicas")
	t.env.CompleteFlag(cmd, "config", t.completeTopicConfig)
	return cmd
}

type topicsCreate struct {
	partitions  int32
	replicas    int16
	configs     []string
	ifNotExists bool
	dryRun      bool
}

func (c *topicsCreate) run(ctx context.Context, s *session, args []string) error {
	configs, err := admin.ParseConfigs(c.configs)
	if err != nil {
		return err
	}
	topics, err := s.admin.CreateTopics(ctx, admin.CreateTopicsRequest{
		Names: args, Partitions: c.partitions, ReplicationFactor: c.replicas, Configs: configs,
		IfNotExists: c.ifNotExists, DryRun: c.dryRun,
	})
	if isFatal(err) {
		return err
	}
	if err := s.writeChanged(topics); err != nil {
		return err
	}
	// Warn about topic settings that have no effect. All new topics have the same configuration, so checking one of
	// them is enough.
	i := slices.IndexFunc(topics, func(t admin.ChangedTopic) bool { return t.Status == admin.StatusCreated })
	if i >= 0 {
		s.writeNotes(s.admin.IneffectiveTopicSettings(ctx, topics[i].Topic, configs))
	}
	return err
}

// writeChanged prints a table with the name, partition count, replica count and status of each created topic.
func (s *session) writeChanged(topics []admin.ChangedTopic) error {
	return s.out.Write(topics, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITIONS", ">REPLICAS", "STATUS")
		for _, t := range topics {
			table.Row(t.Topic, formatOptional(t.Partitions), formatOptional(t.Replicas), s.paintStatus(t.Status))
		}
		return table.Write()
	})
}
