package admin

import (
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newTopicsDelete() *cobra.Command {
	var remove topicsDelete
	cmd := &cobra.Command{
		Use:     "delete NAME...",
		Aliases: []string{"rm", "remove"},
		Short:   "Delete topics with all their records",
		Long:    "Delete topics with all their records. This cannot be undone.\n\nAt a terminal the command shows what would be lost and asks for confirmation.\nElsewhere it needs -y.",
		Example: `  moldau topics delete orders
  moldau topics delete -r 'test-.*' --dry-run
  moldau topics delete -r 'test-.*' -y`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(remove.run),
	}
	cmd.Flags().BoolVar(&remove.dryRun, "dry-run", false, "show what would be deleted, and delete nothing")
	cmd.Flags().BoolVar(&remove.ifExists, "if-exists", false, "ignore topics that do not exist")
	remove.addFlags(cmd, "topics")
	remove.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type topicsDelete struct {
	selection
	confirm          *cmdline.Confirmation
	dryRun, ifExists bool
}

// DeletedTopic is the planned or actual outcome of deleting a topic. Records and SizeBytes are nil if they are unknown.
type DeletedTopic struct {
	Topic      string  `json:"topic"`
	Partitions int     `json:"partitions"`
	Records    *int64  `json:"records"`
	SizeBytes  *int64  `json:"sizeBytes"`
	Status     string  `json:"status"`
	Error      *string `json:"error,omitempty"`
}

func (d *topicsDelete) run(ctx context.Context, s *session, args []string) error {
	names, failed, details, err := s.pickTopics(ctx, &d.selection, args)
	if err != nil {
		return err
	}
	if d.ifExists {
		failed = nil
	}
	details = filterTopics(details, names)
	logs, err := s.readLogs(ctx, details)
	if err != nil {
		return err
	}
	topics := []DeletedTopic{}
	for _, name := range names {
		topics = append(topics, DeletedTopic{
			Topic: name, Partitions: len(details[name].Partitions), Status: "would be deleted",
			Records: knownOrNil(sumPartitions(details[name], logs.records)), SizeBytes: knownOrNil(sumPartitions(details[name], logs.size)),
		})
	}
	if !d.dryRun && len(topics) > 0 {
		if err := d.confirmDeletion(ctx, s, topics); err != nil {
			return err
		}
		if err := s.deleteTopics(ctx, names, topics, &failed); err != nil {
			return err
		}
	}
	return s.finish(s.out.Write(topics, func() error { return s.deletedTable(topics).WriteDone() }), failed)
}

// confirmDeletion shows how many records would be lost, and prompts for confirmation.
func (d *topicsDelete) confirmDeletion(ctx context.Context, s *session, topics []DeletedTopic) error {
	prompt := "Delete " + human.Count(len(topics), "topic") + " with all records?"
	if len(topics) == 1 {
		prompt = "Delete topic " + topics[0].Topic + " with " + human.Count(max(0, orUnknown(topics[0].Records)), "record") + "?"
	} else if s.env.ErrIsTerminal() {
		for _, t := range topics {
			s.env.Notef("  %s  %s", t.Topic, human.Count(max(0, orUnknown(t.Records)), "record"))
		}
	}
	return d.confirm.Ask(ctx, "%s", prompt)
}

func (s *session) deleteTopics(ctx context.Context, names []string, topics []DeletedTopic, failed *failures) error {
	responses, err := s.admin.DeleteTopics(ctx, names...)
	if err != nil {
		return err
	}
	var gone []string
	for i := range topics {
		topics[i].Status = "deleted"
		if r := responses[topics[i].Topic]; r.Err != nil {
			err := cmdline.KafkaError(r.Err, r.ErrMessage)
			topics[i].Status, topics[i].Error = StatusFailed, errorText(err)
			failed.add(err, "delete topic %q", topics[i].Topic)
		} else {
			gone = append(gone, topics[i].Topic)
		}
	}
	return s.awaitDeleted(ctx, gone)
}

func (s *session) deletedTable(topics []DeletedTopic) *cmdline.Table {
	table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITIONS", ">RECORDS", ">SIZE", "STATUS")
	for _, t := range topics {
		table.Row(t.Topic, t.Partitions, known(orUnknown(t.Records)), knownSize(orUnknown(t.SizeBytes)), s.status(t.Status))
	}
	return table
}
