package admin

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newClusterCheckMigration() *cobra.Command {
	return &cobra.Command{
		Use:     "check-migration",
		Short:   "List features of an Apache Kafka cluster that Moldau does not support yet",
		Long:    "List the features that an Apache Kafka cluster uses and Moldau does not support yet, with\nthe effect of a migration. The exit code is 1 if there are any, or if the check fails.\nThe command changes nothing. Run it before the first Moldau node joins.",
		Example: `  moldau cluster check-migration -b kafka1:9092`,
		Args:    cmdline.Args(0, 0),
		RunE:    t.run(checkMigration),
	}
}

// MigrationObstacle is a feature that a cluster uses and Moldau does not support.
type MigrationObstacle struct {
	What   string   `json:"what"`
	UsedBy []string `json:"usedBy"`
	Effect string   `json:"effect"`
}

func checkMigration(ctx context.Context, s *session, _ []string) error {
	found := []MigrationObstacle{}
	var failed failures
	for _, check := range []struct {
		what, effect string
		users        func(context.Context) ([]string, error)
	}{
		{"tiered storage", "records that exist only in remote storage cannot be read", s.topicsWith("remote.storage.enable", "true")},
	} {
		users, err := check.users(ctx)
		failed.add(err, "look for %s", check.what)
		if slices.Sort(users); len(users) > 0 {
			found = append(found, MigrationObstacle{check.what, slices.Compact(users), check.effect})
		}
	}
	if len(found) > 0 {
		failed = append(failed, cmdline.WithHint(errors.New("the cluster uses features that Moldau does not support yet"), "stop using them, or stay with Apache Kafka; see docs/ops/migrate.md"))
	}
	return s.finish(s.out.Write(found, func() error {
		if len(failed) == 0 {
			return s.env.Printf("The cluster uses no feature that Moldau does not support")
		}
		table := cmdline.NewTable(s.env, "WHAT", "USED BY", "WITH MOLDAU")
		for _, o := range found {
			table.Row(o.What, abbreviateList(o.UsedBy), o.Effect)
		}
		return table.Write()
	}), failed)
}

// topicsWith returns a function that lists the non-internal topics whose configuration key contains value.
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
