package schemas

import (
	"bytes"
	"context"
	"encoding/json"
	"net/url"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// tool holds the state that the subcommands share.
type tool struct {
	env      *cmdline.Env
	out      *cmdline.Output
	registry *cmdline.Registry
}

// New returns the command "moldau schemas".
func New(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "schemas",
		Aliases: []string{"schema"},
		Short:   "Register, check, show and delete schemas",
		Long:    "Work with the schema registry of a Moldau cluster, or with any other registry\nthat has Confluent's API.\n\n" + cmdline.RegistryHelp,
		Example: `  moldau schemas register orders-value order.avsc
  moldau schemas check orders-value order.avsc   # check compatibility, e.g. in CI
  moldau schemas show --id 7`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	t := &tool{env: env, out: cmdline.NewOutput(env, cmd), registry: cmdline.NewRegistry(cmdline.NewConnection(env, cmd), cmd)}
	cmd.AddCommand(t.newList(), t.newVersions(), t.newShow(), t.newRegister(), t.newCheck(), t.newDelete(), t.newConfig())
	return cmd
}

func subjectPath(subject string) string { return "/subjects/" + url.PathEscape(subject) }

// request sends in as the JSON body, unless it is nil, and decodes the response into out. If the registry rejects the
// request, the error wraps a *service.Error.
func (t *tool) request(ctx context.Context, method, target string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	return t.registry.Ask(ctx, method, target, body.Bytes(), out)
}
