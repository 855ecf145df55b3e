package admin

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
)

func (t *commandGroup) newClusterFeatures() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "features",
		Short: "List, upgrade and downgrade the feature levels of the cluster",
		Long: `List the features of the cluster: the levels that its brokers support, the level
that the cluster uses (finalized), and the meaning of that level. A level
of "-" means that the feature is disabled.`,
		Example: `  moldau cluster features
  moldau cluster features -o json | jq '.[] | select(.feature == "metadata.version")'`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(clusterFeatures),
	}
	cmd.AddCommand(t.newFeaturesUpgrade(), t.newFeaturesDowngrade())
	return cmd
}

// featureLevelText formats the finalized level of a feature, followed by the name of the matching release if it is
// known.
func featureLevelText(f *admin.Feature) string {
	text := formatOptional(f.Level)
	if f.Level != nil {
		if name, _, _ := strings.Cut(f.Description(), ":"); name != "" {
			text += " (" + name + ")"
		}
	}
	return text
}

func clusterFeatures(ctx context.Context, s *session, _ []string) error {
	features, err := s.admin.ListFeatures(ctx)
	if err != nil {
		return err
	}
	return s.out.Write(features, func() error {
		table := cmdline.NewTable(s.env, "FEATURE", ">MIN", ">MAX", ">LEVEL", "ABOUT")
		for _, f := range features {
			table.Row(f.Feature, f.Min, f.Max, formatOptional(f.Level), f.Description())
		}
		return table.Write()
	})
}

func (t *commandGroup) newClusterAPIVersions() *cobra.Command {
	var show clusterAPIVersions
	cmd := &cobra.Command{
		Use:     "api-versions",
		Aliases: []string{"apis", "api"},
		Short:   "List the requests that brokers support, with their versions",
		Long: `List the Kafka requests and versions that all brokers of the cluster support, or
those of one broker.`,
		Example: `  moldau cluster api-versions
  moldau cluster api-versions --broker 1 -o json`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(show.run),
	}
	cmd.Flags().Int32Var(&show.broker, "broker", -1, "the `id` of the only broker to query (default: all brokers)")
	cmdline.HideDefault(cmd.Flags(), "broker")
	cmdline.OnlyIf(cmd, func([]string) bool { return show.broker >= 0 }, "with a negative ID", "broker")
	t.env.CompleteFlag(cmd, "broker", t.conn.CompleteBrokers)
	return cmd
}

type clusterAPIVersions struct{ broker int32 }

func (c *clusterAPIVersions) run(ctx context.Context, s *session, _ []string) error {
	rows, err := s.admin.ListAPIVersions(ctx, c.broker)
	if err != nil {
		return err
	}
	return s.out.Write(rows, func() error {
		table := cmdline.NewTable(s.env, ">KEY", "API", ">MIN", ">MAX")
		for _, r := range rows {
			table.Row(r.Key, r.Name, r.Min, r.Max)
		}
		return table.Write()
	})
}
