package admin

import (
	"context"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newTopicsList() *cobra.Command {
	var list topicsList
	cmd := &cobra.Command{
		Use:     "list [PATTERN]...",
		Aliases: []string{"ls"},
		Short:   "List topics with partitions, records and size",
		Long: `List the topics of the cluster, all of them or those whose whole names match one
of the regular expressions.

RECORDS counts offsets: a compacted topic holds fewer records. SIZE is that of one
replica. HEALTH names partitions without a leader (offline) and those of which
not all replicas are in sync.`,
		Example: `  moldau topics list
  moldau topics list 'orders-.*' -o json
  moldau topics list --unhealthy
  moldau topics list -q | xargs moldau topics describe`,
		ValidArgsFunction: t.conn.CompleteTopics,
		RunE:              t.run(list.run),
	}
	cmd.Flags().BoolVarP(&list.internal, "internal", "i", false, "with internal topics, such as __consumer_offsets")
	t.addQuiet(cmd, &list.quiet)
	cmd.Flags().BoolVar(&list.unhealthy, "unhealthy", false, "only topics with a partition that is offline or under-replicated")
	return cmd
}

type topicsList struct{ internal, quiet, unhealthy bool }

// TopicSummary is one entry in a list of topics. Records counts offsets, and SizeBytes is the size of one replica. Both
// are nil if they are unknown.
type TopicSummary struct {
	Topic      string      `json:"topic"`
	TopicID    string      `json:"topicId"`
	Internal   bool        `json:"internal"`
	Partitions int         `json:"partitions"`
	Replicas   int         `json:"replicas"`
	Records    *int64      `json:"records"`
	SizeBytes  *int64      `json:"sizeBytes"`
	Health     TopicHealth `json:"health"`
}

func (l *partitionLogs) summary(d kadm.TopicDetail) TopicSummary {
	return TopicSummary{
		Topic: d.Topic, TopicID: uuid(d.ID), Internal: d.IsInternal, Partitions: len(d.Partitions), Replicas: d.Partitions.NumReplicas(),
		Records: knownOrNil(sumPartitions(d, l.records)), SizeBytes: knownOrNil(sumPartitions(d, l.size)), Health: healthOf(d),
	}
}

func (l *topicsList) run(ctx context.Context, s *session, args []string) error {
	details, err := s.admin.ListTopicsWithInternal(ctx)
	if err != nil {
		return err
	}
	names := topicNames(details, l.internal)
	if len(args) > 0 {
		if names, _, err = (&selection{regex: true}).pick(args, names, "topic"); err != nil {
			return err
		}
	}
	for topic, d := range details {
		if l.unhealthy && healthOf(d).OK() {
			delete(details, topic)
		}
	}
	details = filterTopics(details, names)
	if l.quiet {
		return writeNames(s.env, details.Sorted(), func(d kadm.TopicDetail) string { return d.Topic })
	}
	logs, err := s.readLogs(ctx, details)
	if err != nil {
		return err
	}
	topics := []TopicSummary{}
	for _, d := range details.Sorted() {
		topics = append(topics, logs.summary(d))
	}
	return s.out.Write(topics, func() error {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITIONS", ">REPLICAS", ">RECORDS", ">SIZE", "HEALTH")
		for _, topic := range topics {
			table.Row(topic.Topic, topic.Partitions, topic.Replicas, known(orUnknown(topic.Records)), knownSize(orUnknown(topic.SizeBytes)), topic.Health.paint(s.env))
		}
		return table.Write()
	})
}
