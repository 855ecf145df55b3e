package schemas

import (
	"bytes"
	"context"
	"encoding/json"
	"net/url"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// tool is what the verbs share.
type tool struct {
	env      *cmdline.Env
	out      *cmdline.Output
	registry *cmdline.Registry
}

// New returns the command.
func New(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "schemas",
		Aliases: []string{"schema"},
		Short:   "Register, check, show and delete schemas",
		Long: `Work with a schema registry: that of a node, or any other with Confluent's API.

` + cmdline.RegistryHelp,
		Example: `  moldau schemas register orders-value order.avsc
  moldau schemas check orders-value order.avsc   # in CI: may this come next?
  moldau schemas show --id 7`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	t := &tool{env: env, out: cmdline.NewOutput(env, cmd), registry: cmdline.NewRegistry(cmdline.NewConnection(env, cmd), cmd)}
	cmd.AddCommand(t.newList(), t.newVersions(), t.newShow(), t.newRegister(), t.newCheck(), t.newDelete(), t.newConfig())
	return cmd
}

func subjectPath(subject string) string { return "/subjects/" + url.PathEscape(subject) }

// ask sends in, unless it is nil, and reads the answer into out. A refusal is a *web.Error.
func (t *tool) ask(ctx context.Context, method, target string, in, out any) error {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return err
		}
	}
	return t.registry.Ask(ctx, method, target, body.Bytes(), out)
}
