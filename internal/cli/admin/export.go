package admin

import (
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/manifest"
)

func newExport(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Write topics, users, ACLs, schemas, connectors and more as a file",
		Long: `Write topics, settings, users, ACLs, quotas, schemas, connectors, SQL and
mirrors to standard output, in the format that 'moldau apply' reads.

The output contains no records and no secrets. For each password it names an
environment variable, from which 'moldau apply' reads it. It omits internal
topics and temporary settings, such as the throttles of moves.`,
		Example: `  moldau export > cluster.yaml
  moldau export --only topics,acls`,
		Args: cmdline.Args(0, 0),
	}
	t := &commandGroup{
		env:  env,
		conn: cmdline.NewConnection(env, cmd),
		out:  cmdline.NewOutput(env, cmd, "yaml", cmdline.FormatJSON),
	}
	services := newManifestServices(t.conn, cmd)
	only := cmd.Flags().StringSlice("only", nil, "write only these `sections`: "+joinKinds(manifest.Sections()))
	cmd.RunE = t.run(func(ctx context.Context, s *session, _ []string) error {
		sections, err := manifest.ParseKinds(*only, manifest.Sections())
		if err != nil {
			return cmdline.Usagef("--only: %w", err)
		}
		m, warnings, err := services.cluster(s).Export(ctx, sections)
		if err != nil {
			return err
		}
		for _, warning := range warnings {
			env.Notef("moldau: %s", warning)
		}
		if s.out.JSON() {
			return env.WriteJSON(m)
		}
		return m.WriteYAML(env.Out)
	})
	return cmd
}
