package cli

import (
	"log/slog"
	"os"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
)

func newFormat(env *cmdline.Env) *cobra.Command {
	var o broker.FormatOptions
	var adopt adoption
	var overrides []string
	cmd := &cobra.Command{
		Use:   "format [server.properties]",
		Short: "Prepare a node of a cluster",
		Long: `Prepare the log directories of a node that is to be one of several. A node that is alone in
its cluster needs nothing: its first start does it. Give the same arguments as to 'moldau start'.

All nodes need the same cluster id. If controller.quorum.voters names the controllers, that is
all. Else the controllers may change while the cluster runs, and the first ones are said here.

` + adoptHelp,
		Example: `  moldau format --cluster-id random server.properties     # with controller.quorum.voters
  moldau format --cluster-id random --standalone server.properties
  moldau format --cluster-id KZ8S2o4yRJW9xN0pP3oOrg --no-initial-controllers server.properties
  moldau format --adopt server.properties                 # after the metadata was lost`,
		Args: cmdline.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cfg := broker.Config{
				Overrides: overrides, Environ: os.Environ(),
				Logger: slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn})),
			}
			if len(args) == 1 {
				cfg.File = args[0]
			}
			if adopt.wanted {
				return adopt.run(cmd.Context(), cfg)
			}
			if o.ClusterID == "random" {
				o.ClusterID = kafka.NewUUID().String()
			}
			f, err := broker.Format(cmd.Context(), cfg, o)
			if err != nil {
				return err
			}
			done := "Formatted"
			if f.Already {
				done = "Formatted already"
			}
			return env.Printf("%s: node %d of cluster %s, metadata in %s with directory id %v", done, f.NodeID, f.ClusterID, f.Dir, f.DirectoryID)
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.ClusterID, "cluster-id", "t", "", "`id` of the cluster, the same for all nodes; random makes a new one")
	flags.BoolVarP(&o.Standalone, "standalone", "s", false, "begin the cluster with this node as the only controller")
	flags.StringSliceVarP(&o.InitialControllers, "initial-controllers", "I", nil, "begin the cluster with these controllers: `id@host:port:directory-id`,...")
	flags.BoolVarP(&o.NoInitialControllers, "no-initial-controllers", "N", false, "join a cluster that there is")
	flags.StringArrayVarP(&o.AddSCRAM, "add-scram", "S", nil, "begin the cluster with this `user`: 'SCRAM-SHA-512=[name=alice,password=secret]' (repeatable)")
	flags.BoolVarP(&o.IgnoreFormatted, "ignore-formatted", "g", false, "do nothing if the node is formatted already")
	addOverrides(cmd, &overrides)
	adopt.addFlags(env, cmd)
	return cmd
}
