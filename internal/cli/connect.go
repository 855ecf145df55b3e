package cli

import (
	"os"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/connect/builtin"
	"moldau.dev/moldau/internal/service/connect"
)

func newConnect(env *cmdline.Env) *cobra.Command {
	var worker connect.Standalone
	var log logFlags
	cmd := &cobra.Command{
		Use:   "connect worker.properties",
		Short: "Run a Kafka Connect worker for any Kafka cluster",
		Long: `Run a Kafka Connect worker for any Kafka cluster. A node started with
'moldau start' already includes a worker.

The file is the connect-distributed.properties of a Java worker. Workers with the
same group.id share their tasks. Each port of the REST API also serves /health
and /metrics.

If the worker logs in to the cluster with SASL, each HTTP client logs in as a
Kafka user, and a connector has the permissions of the user who created it.
Connectors may use only the files in moldau.connect.allowed.paths.`,
		Example: `  moldau connect connect-distributed.properties
  moldau connect worker.properties -o listeners=http://localhost:8084`,
		Args: cmdline.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if worker.Logger, worker.Level, err = log.newLogger(cmd.ErrOrStderr(), os.Getenv); err != nil {
				return err
			}
			worker.File, worker.Plugins = args[0], builtin.Catalog()
			return worker.Run(cmd.Context())
		},
	}
	log.addFlags(env, cmd)
	cmd.Flags().StringArrayVarP(&worker.Overrides, "override", "o", nil, "set `key=value` as in the file (repeatable)")
	cmdline.Check(cmd, func([]string) error { return checkOverrides(worker.Overrides) })
	return cmd
}
