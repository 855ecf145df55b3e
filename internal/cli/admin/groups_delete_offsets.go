package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
)

func (t *commandGroup) newGroupsDeleteOffsets() *cobra.Command {
	var remove groupsDeleteOffsets
	cmd := &cobra.Command{
		Use:   "delete-offsets NAME --topic TOPIC[:PARTITIONS]...",
		Short: "Remove the committed offsets of a group for some topics",
		Long:  "Remove the committed offsets of a group for topics that no member consumes. Use it\nwhen the group has stopped reading a topic, whose lag would otherwise keep growing.\n\nAt a terminal the command asks for confirmation. Elsewhere it needs -y.",
		Example: `  moldau groups delete-offsets billing --topic old-orders
  moldau groups delete-offsets billing -t orders:0,1 -y`,
		Args:              cmdline.Args(1, 1),
		ValidArgsFunction: t.conn.CompleteGroups,
		RunE:              t.run(remove.run),
	}
	cmd.Flags().StringArrayVarP(&remove.topics, "topic", "t", nil, "`topic[:partitions]` whose offsets to remove, as orders or orders:0,3-5 (repeatable)")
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

// DeletedOffset is the planned or actual outcome of deleting a committed offset.
type DeletedOffset struct {
	Group     string  `json:"group"`
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Offset    int64   `json:"committedOffset"`
	Status    string  `json:"status"`
	Error     *string `json:"error,omitempty"`
}

func (d *groupsDeleteOffsets) run(ctx context.Context, s *session, args []string) error {
	wanted, err := ParseTopicPartitions(d.topics)
	if err != nil {
		return err
	}
	groups, failed, err := s.pickGroups(ctx, &selection{}, args)
	if err != nil || len(failed) > 0 {
		return firstError(err, failed)
	}
	g, name := groups[0], groups[0].Group
	for topic, partitions := range wanted {
		if g.Type == client.ShareGroup && partitions != nil {
			return cmdline.Usagef("the offsets of a share group can be removed only for whole topics: give -t %s", topic)
		}
	}
	fetched, err := s.committed(ctx, g)
	if err != nil {
		return err
	}
	rows := []DeletedOffset{}
	set := kadm.TopicsSet{}
	for _, o := range fetched.Sorted() {
		if partitions, ok := wanted[o.Topic]; ok && (partitions == nil || slices.Contains(partitions, o.Partition)) {
			rows = append(rows, DeletedOffset{Group: name, Topic: o.Topic, Partition: o.Partition, Offset: o.At, Status: "would be removed"})
			set.Add(o.Topic, o.Partition)
		}
	}
	if len(rows) == 0 {
		return cmdline.WithHint(missingError{"group " + name + " has committed nothing for " + strings.Join(d.topics, ", ")},
			"'moldau groups describe %s' shows what it has committed", human.Word(name))
	}
	if !d.dryRun {
		if err := d.confirm.Ask(ctx, "Remove %s of group %s?", human.Count(len(rows), offsetNoun(g)), name); err != nil {
			return err
		}
		var errs partitionErrors
		err := s.retryCoordinator(ctx, func() error {
			var err error
			errs, err = s.deleteOffsets(ctx, g, set)
			return err
		})
		if err != nil {
			return err
		}
		for i := range rows {
			r := &rows[i]
			r.Status = "removed"
			if err := errs[r.Topic][r.Partition]; err != nil {
				err = cmdline.KafkaError(err, "")
				r.Status, r.Error = StatusFailed, errorText(err)
				failed.add(err, "remove the offset of %s-%d", r.Topic, r.Partition)
			}
		}
	}
	return s.finish(s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", offsetColumn(g), "STATUS")
		for _, r := range rows {
			table.Row(r.Topic, r.Partition, r.Offset, s.status(r.Status))
		}
		return table.WriteDone()
	}), failed)
}

// firstError returns err or, if that is nil, the first failure. It is for operations on a single item.
func firstError(err error, failed failures) error {
	if err == nil && len(failed) > 0 {
		return failed[0]
	}
	return err
}
