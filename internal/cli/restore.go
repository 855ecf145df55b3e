package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/admin"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/nodehooks"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

func newRestore(env *cmdline.Env) *cobra.Command {
	var node nodeFlags
	var point string
	var readOnly, force, skipDamaged bool
	var brokers uint16
	cmd := &cobra.Command{
		Use:   "restore URL [server.properties]",
		Short: "Run a node of a new cluster that is restored from a backup",
		Long: `Run a node like 'moldau start --store URL', and first restore the cluster from the
newest restore point in the store. The new cluster gets the topics, records, settings,
users, ACLs, quotas, schemas and group offsets. The records stay in the store, so the
restore takes seconds. Clients are kept out until it is complete.

Diskless topics also get their records after the point, up to the last few seconds.
With --point ID, all topics end exactly at that point.

The log directories must be empty. Run the same command on every node of the new
cluster, which may have any number of brokers. The command also resumes an
interrupted restore, and simply starts the node after a complete one.

The new cluster takes over the store. The restore therefore first checks for up to 12
seconds that the old cluster has stopped. To test a backup while the old cluster is
running, use --read-only.

Restored connectors are stopped, and restored SQL queries are paused, until you resume
them. The new cluster therefore does not write to the systems that the old one uses.`,
		Example: `  moldau restore s3://acme-kafka/prod server.properties
  moldau restore s3://acme-kafka/prod --point 20260314T091500.000Z
  moldau restore s3://acme-kafka/prod --read-only --port 9192   # a drill`,
		Args: cmdline.Args(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" {
				return cmdline.Usagef("the URL of the store is empty")
			}
			settings := []string{"moldau.store.url=" + args[0], "moldau.restore.point=" + point}
			for _, flag := range []struct {
				name, key string
				value     any
			}{
				{"read-only", "moldau.store.read.only", readOnly},
				{"force", "moldau.restore.force", force},
				{"skip-damaged", "moldau.restore.skip.damaged", skipDamaged},
				{"broker-count", "moldau.restore.brokers", brokers},
			} {
				if cmd.Flags().Changed(flag.name) {
					settings = append(settings, fmt.Sprint(flag.key, "=", flag.value))
				}
			}
			return node.run(env, cmd, args[1:], settings, func(node nodehooks.Probe) {
				if node.Restored != nil {
					_ = printRestored(env, node.Restored) // The node also logs the report.
				} else if node.Config.IsBroker {
					env.Notef("Nothing was restored, because this cluster has completed its restore earlier.")
				}
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&point, "point", config.LatestRestorePoint, "`ID` of the restore point, from 'moldau backup list'")
	flags.BoolVar(&readOnly, "read-only", false, "never write to the store, and leave it to the old cluster")
	flags.BoolVar(&force, "force", false, "take over the store even if the old cluster is running")
	flags.BoolVar(&skipDamaged, "skip-damaged", false,
		"drop the last segments of a partition if they are missing or damaged in the store")
	flags.Uint16Var(&brokers, "broker-count", 0,
		"wait for this `number` of brokers before placing the partitions (default: one per configured controller)")
	cmd.MarkFlagsMutuallyExclusive("read-only", "force")
	node.addFlags(env, cmd)
	return cmd
}

// journalFacts returns the labels and values that describe the records of diskless topics after the point.
func journalFacts(env *cmdline.Env, r *restorepoint.Report) (facts [][2]string) {
	j := r.Journal
	if j == nil {
		return nil
	}
	if len(j.Recovered) > 0 {
		facts = append(facts, [2]string{"After the point", strings.Join(j.Recovered, ", ")},
			[2]string{"Repeats", env.Warn("groups read these records again") +
				"; a redrive can repeat those that were redriven after the point"})
	}
	if len(j.Settings) > 0 {
		facts = append(facts, [2]string{"Newer settings", strings.Join(j.Settings, ", ")})
	}
	if len(j.LastWrites) > 0 {
		facts = append(facts, [2]string{"Journal ends", strings.Join(j.LastWrites, ", ") + "; later records are lost"})
	}
	for _, missing := range j.Missing {
		facts = append(facts, [2]string{"Missing", env.Warn(missing)})
	}
	if len(j.Transactional) > 0 {
		facts = append(facts, [2]string{"Transactions", env.Warn(strings.Join(j.Transactional, ", ")) +
			"; those after the point may be incomplete or be repeated; for a consistent state, restore with --point " +
			r.Point.ID})
	}
	return facts
}

func printRestored(env *cmdline.Env, r *restorepoint.Report) error {
	if err := env.Printf("The restore is %s.\n", env.Good("complete")); err != nil {
		return err
	}
	if r.Unknown != "" {
		return env.Printf("It is %s what the point %s covers and lacks, so read the log of another broker: %s\n",
			env.Warn("unknown"), r.Point.ID, r.Unknown)
	}
	facts := admin.RestorePointFacts(env, &r.Point)
	for _, fact := range journalFacts(env, r) {
		facts.Add(fact[0], fact[1])
	}
	if len(r.FewerReplicas) > 0 {
		facts.Add("Fewer replicas", env.Warn(strings.Join(r.FewerReplicas, ", ")))
	}
	if len(r.AbortedPrepared) > 0 {
		facts.Add("Aborted transactions", env.Warn(strings.Join(r.AbortedPrepared, ", "))+
			"; they were part of a two-phase commit, so their applications may have committed")
	}
	if len(r.Mirrored) > 0 {
		facts.Add("No longer mirrored", env.Warn(strings.Join(r.Mirrored, ", "))+
			"; as after a failover, they are writable and may have transactions only in part")
	}
	if r.HasConnectors {
		facts.Add("Connectors", env.Warn("stopped")+"; start one with 'moldau connectors resume NAME'")
	}
	if r.HasQueries {
		facts.Add("SQL queries", env.Warn("paused")+"; start them with the statement RESUME ALL")
	}
	if err := facts.Write(); err != nil {
		return err
	}
	return env.Printf("")
}
