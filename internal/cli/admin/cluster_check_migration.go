package admin

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *tool) newClusterCheckMigration() *cobra.Command {
	return &cobra.Command{
		Use:   "check-migration",
		Short: "List what an Apache Kafka cluster uses that Moldau does not have yet",
		Long: `List what a cluster of Apache Kafka uses that Moldau does not have yet, and what would
become of it. The exit code is 1 if there is anything, or if the cluster does not tell.
It changes nothing. Run it before the first node of Moldau joins.`,
		Example: `  moldau cluster check-migration -b kafka1:9092`,
		Args:    cmdline.Args(0, 0),
		RunE:    t.run(checkMigration),
	}
}

// obstacle is something that does not move over to Moldau, in JSON.
type obstacle struct {
	What   string   `json:"what"`
	UsedBy []string `json:"usedBy"`
	Effect string   `json:"effect"`
}

func checkMigration(ctx context.Context, s *session, _ []string) error {
	found := []obstacle{}
	var failed failures
	for _, look := range []struct {
		what, effect string
		users        func(context.Context) ([]string, error)
	}{
		{"tiered storage", "what is only there cannot be read", s.topicsWith("remote.storage.enable", "true")},
	} {
		users, err := look.users(ctx)
		failed.add(err, "look for %s", look.what)
		if slices.Sort(users); len(users) > 0 {
			found = append(found, obstacle{look.what, slices.Compact(users), look.effect})
		}
	}
	if len(found) > 0 {
		failed = append(failed, cmdline.WithHint(errors.New("the cluster uses what Moldau does not have yet"), "do without it, or stay with Apache Kafka; docs/ops/migrate.md says more"))
	}
	return s.finish(s.out.Write(found, func() error {
		if len(failed) == 0 {
			return s.env.Printf("Nothing was found that Moldau does not have")
		}
		table := cmdline.NewTable(s.env, "WHAT", "USED BY", "WITH MOLDAU")
		for _, o := range found {
			table.Row(o.What, some(o.UsedBy), o.Effect)
		}
		return table.Write()
	}), failed)
}

// topicsWith finds the topics, but for the cluster's own, that have a value among those of a key.
func (s *session) topicsWith(key, value string) func(context.Context) ([]string, error) {
	return func(ctx context.Context) (names []string, err error) {
		topics, err := s.admin.ListTopics(ctx)
		if err != nil {
			return nil, err
		}
		described, err := s.admin.DescribeTopicConfigs(ctx, topics.Names()...)
		for _, topic := range described {
			err = errors.Join(err, topic.Err)
			for _, c := range topic.Configs {
				if c.Key == key && strings.Contains(c.MaybeValue(), value) {
					names = append(names, topic.Name)
				}
			}
		}
		return names, err
	}
}
