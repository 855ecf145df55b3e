// Package connectors implements the command "moldau connectors", a client of Kafka Connect's REST API. Its subcommands
// also work with a Java worker, except for try, explain and snapshot.
package connectors

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

// commandGroup holds the state that the subcommands share.
type commandGroup struct {
	env    *cmdline.Env
	out    *cmdline.Output
	worker *cmdline.Service
}

// New returns the command "moldau connectors".
func New(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "connectors",
		Aliases: []string{"connector"},
		Short:   "Create, inspect and operate connectors",
		Long: "Work with the connectors of a Moldau cluster, or of any Kafka Connect worker.\n\n" +
			cmdline.ConnectHelp,
		Example: `  moldau connectors try orders.json      # show the first records, write nothing
  moldau connectors create orders.json
  moldau connectors explain orders       # say why nothing flows`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	g := &commandGroup{env: env, out: cmdline.NewOutput(env, cmd)}
	g.worker = cmdline.NewConnect(cmdline.NewConnection(env, cmd), cmd)
	cmd.AddCommand(g.newList(), g.newDescribe(), g.newExplain(), g.newCreate(), g.newAlter(), g.newTry(), g.newPause(),
		g.newResume(), g.newStop(), g.newRestart(), g.newDelete(), g.newOffsets(), g.newSnapshot(), g.newPlugins())
	return cmd
}

// send sends a request with a JSON body, which may be nil, and decodes the response into out, which may also be nil.
func (g *commandGroup) send(ctx context.Context, method, target string, body, out any) (err error) {
	var encoded []byte
	if body != nil {
		if encoded, err = json.Marshal(body); err != nil {
			return err
		}
	}
	return g.worker.Send(ctx, method, target, encoded, out)
}

func (g *commandGroup) get(ctx context.Context, target string, out any) error {
	return g.send(ctx, http.MethodGet, target, nil, out)
}

func pathOf(connector string) string { return "/connectors/" + url.PathEscape(connector) }

// completeNames completes the names of connectors that are not yet among the arguments.
func (g *commandGroup) completeNames(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	var names []string
	_ = g.get(ctx, "/connectors", &names) // A message would garble the user's command line.
	return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(args, name) }),
		cobra.ShellCompDirectiveNoFileComp
}
