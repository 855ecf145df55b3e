package cli

import (
	"cmp"
	"context"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/broker/offline"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const adoptHelp = `With --adopt, the command recovers from log directories whose cluster metadata is lost, is damaged
beyond repair, or was in ZooKeeper. It imports their topics into a new single-node cluster. Topics
keep their IDs and records, and groups keep their offsets. Topic configurations, users, ACLs and
quotas are lost. Because the retention settings are unknown, adopted topics keep all records until
you reconfigure them. Directories that a new cluster has renamed to *-stray are imported too. In
that case, move the __cluster_metadata-0 directory of that cluster away first.`

// adoption implements 'moldau format --adopt', which imports the topics found in existing log directories.
type adoption struct {
	env     *cmdline.Env
	enabled bool
	confirm *cmdline.Confirmation
}

func (a *adoption) addFlags(env *cmdline.Env, cmd *cobra.Command) {
	a.env = env
	cmd.Flags().BoolVar(&a.enabled, "adopt", false, "import the topics in the log directories into a new cluster")
	a.confirm = cmdline.NewConfirmation(env, cmd)
	cmdline.OnlyWith(cmd, "adopt", "yes")
}

func (a *adoption) run(ctx context.Context, cfg broker.Config, dryRun bool) error {
	sources := config.Sources{File: cfg.File, Environ: cfg.Environ, Overrides: cfg.Overrides}
	found, err := offline.FindAdoption(ctx, vfs.Default, sources, cfg.Logger)
	if err != nil {
		return err
	}
	defer found.Close()
	if len(found.Topics) == 0 && found.ClusterID == "" {
		return a.env.Printf(
			"the log directories contain no partitions: run 'moldau start' to create a new cluster in them")
	}
	if err := a.printPlan(found); err != nil || dryRun {
		return err
	}
	err = a.confirm.Ask(ctx, "Import %s into a new cluster on node %d?",
		human.Count(len(found.Topics), "topic"), found.NodeID)
	if err != nil {
		return err
	}
	if err := found.Apply(); err != nil {
		return err
	}
	a.env.Notef("Imported %s into cluster %s. Run 'moldau start' with the same arguments to serve them",
		human.Count(len(found.Topics), "topic"), found.ClusterID)
	return nil
}

// printPlan prints the topics that 'moldau format --adopt' found in the log directories, and how they will be imported.
func (a *adoption) printPlan(found *offline.Adoption) error {
	table := cmdline.NewTable(a.env, "TOPIC", ">PARTITIONS", ">OFFSETS", ">SIZE", "TOPIC-ID", "~CONFIGS")
	var ordinary, compacted []string
	for _, t := range found.Topics {
		var configs []string
		for _, name := range sorts.SortedKeys(t.Configs) {
			configs = append(configs, name+"="+t.Configs[name])
		}
		table.Row(t.Name, t.Partitions, t.Offsets, human.Bytes(t.Bytes), t.TopicID, strings.Join(configs, " "))
		if !kafka.IsCoordinatorTopic(t.Name) && t.Name != kafka.RemoteLogMetadataTopic {
			ordinary = append(ordinary, t.Name)
			if t.Compacted {
				compacted = append(compacted, t.Name)
			}
		}
	}
	if err := table.Write(); err != nil {
		return err
	}
	for _, t := range found.Topics {
		if missing := cmdline.Partitions(t.Missing); len(missing) > 0 {
			a.env.Notef("%s has no directory for %s, which will be empty: %v",
				t.Name, human.Count(len(missing), "partition"), &missing)
		}
	}
	if len(found.LeftOut) > 0 {
		a.env.Notef("These stray directories are not imported, because they are empty or a topic with the same name "+
			"exists without them:\n  %s", strings.Join(found.LeftOut, "\n  "))
	}
	brokers := human.ShellQuote(cmp.Or(found.Address, "HOST:PORT"))
	if len(ordinary) > 0 {
		a.env.Notef("The topics keep all records, because their configurations are lost.\n"+
			"To restore the broker's defaults, start the node and run:\n"+
			"  moldau configs unset topic %s cleanup.policy retention.ms retention.bytes -b %s", ordinary[0], brokers)
	}
	if len(compacted) > 0 {
		a.env.Notef("These topics were compacted, so consider enabling compaction again: %s\n"+
			"  moldau configs set topic %s cleanup.policy=compact -b %s",
			strings.Join(compacted, ", "), compacted[0], brokers)
	}
	return nil
}
