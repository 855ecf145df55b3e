package schemas

import (
	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/schema/registryclient"
)

// commandGroup holds the state that the subcommands share.
type commandGroup struct {
	registry *cmdline.Service
	env      *cmdline.Env
	out      *cmdline.Output
	client   registryclient.Client
}

// New returns the command "moldau schemas".
func New(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "schemas",
		Aliases: []string{"schema"},
		Short:   "Register, check, show and delete schemas",
		Long: "Work with the schema registry of a Moldau cluster, or with any other registry\n" +
			"that has Confluent's API.\n\n" + cmdline.RegistryHelp,
		Example: `  moldau schemas register orders-value order.avsc
  moldau schemas check orders-value order.avsc   # check compatibility, e.g. in CI
  moldau schemas show --id 7`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	t := &commandGroup{env: env, out: cmdline.NewOutput(env, cmd)}
	t.registry = cmdline.NewRegistry(cmdline.NewConnection(env, cmd), cmd)
	t.client.Transport = t.registry.Send
	cmd.AddCommand(t.newList(), t.newVersions(), t.newShow(), t.newSample(), t.newRegister(), t.newCheck(),
		t.newDelete(), t.newConfig())
	return cmd
}
