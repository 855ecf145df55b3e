package admin

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newClusterCheckMigration() *cobra.Command {
	return &cobra.Command{
		Use:   "check-migration",
		Short: "List features of an Apache Kafka cluster that Moldau does not support yet",
		Long: `List the features that an Apache Kafka cluster uses and Moldau does not support yet, with
the effect of a migration. The exit code is 1 if there are any, or if the check fails.
The command changes nothing. Run it before the first Moldau node joins.`,
		Example: `  moldau cluster check-migration -b kafka1:9092`,
		Args:    cmdline.Args(0, 0),
		RunE:    t.run(checkMigration),
	}
}

func checkMigration(ctx context.Context, s *session, _ []string) error {
	found, err := s.admin.CheckMigration(ctx)
	if isFatal(err) {
		return err
	}
	return cmp.Or(s.out.Write(found, func() error {
		if err == nil {
			return s.env.Printf("The cluster uses no feature that Moldau does not support")
		}
		table := cmdline.NewTable(s.env, "FEATURE", "USED BY", "WITH MOLDAU")
		for _, o := range found {
			table.Row(o.Feature, abbreviateList(o.UsedBy), o.Effect)
		}
		return table.Write()
	}), err)
}
