package cli

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/broker"
	"moldau.dev/moldau/broker/offline"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

const adoptHelp = `With --adopt the log directories hold partitions, but the metadata that knew them is lost,
damaged beyond repair, or was in ZooKeeper. Their topics come into a new cluster of this one
node, with their ids and records; groups keep their offsets. What only the metadata knew is
lost: configurations of topics, users, ACLs and quotas. Since nobody can tell which records
may go, adopted topics keep all of them until their configurations say otherwise. Folders
that a new cluster had set aside (-stray) are taken in, too: move its __cluster_metadata-0 away
before.`

// adoption is 'moldau format --adopt'.
type adoption struct {
	env     *cmdline.Env
	wanted  bool
	confirm *cmdline.Confirmation
}

func (a *adoption) addFlags(env *cmdline.Env, cmd *cobra.Command) {
	a.env = env
	cmd.Flags().BoolVar(&a.wanted, "adopt", false, "take the topics found in the log directories into a new cluster")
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
		return a.env.Printf("the log directories hold no partitions: 'moldau start' begins a new cluster in them")
	}
	if err := a.show(found); err != nil || dryRun {
		return err
	}
	if err := a.confirm.Ask(ctx, "Take %s into a new cluster of node %d?", human.Count(len(found.Topics), "topic"), found.NodeID); err != nil {
		return err
	}
	if err := found.Apply(); err != nil {
		return err
	}
	a.env.Notef("%s in cluster %s: 'moldau start' with the same arguments serves them", human.Count(len(found.Topics), "topic"), found.ClusterID)
	return nil
}

// show tells what was found, and what becomes of it.
func (a *adoption) show(found *offline.Adoption) error {
	table := cmdline.NewTable(a.env, "TOPIC", ">PARTITIONS", ">OFFSETS", ">SIZE", "TOPIC-ID", "~CONFIGS")
	var ordinary, compacted []string
	for _, t := range found.Topics {
		var configs []string
		for _, name := range slices.Sorted(maps.Keys(t.Configs)) {
			configs = append(configs, name+"="+t.Configs[name])
		}
		table.Row(t.Name, t.Partitions, t.Offsets, human.Bytes(t.Bytes), t.TopicID, strings.Join(configs, " "))
		if !kafka.IsInternalTopic(t.Name) {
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
			a.env.Notef("%s has no directory for %s, which will be empty: %v", t.Name, human.Count(len(missing), "partition"), &missing)
		}
	}
	if len(found.LeftOut) > 0 {
		a.env.Notef("Stay set aside, since they are empty, or a topic of that name is there without them:\n  %s", strings.Join(found.LeftOut, "\n  "))
	}
	brokers := human.ShellQuote(cmp.Or(found.Address, "HOST:PORT"))
	if len(ordinary) > 0 {
		a.env.Notef("The topics keep all records, since their configurations are lost. To let the broker's defaults hold again, once the node runs:\n"+
			"  moldau configs unset topic %s cleanup.policy retention.ms retention.bytes -b %s", ordinary[0], brokers)
	}
	if len(compacted) > 0 {
		a.env.Notef("Were compacted, and perhaps should be again: %s\n"+
			"  moldau configs set topic %s cleanup.policy=compact -b %s",
			strings.Join(compacted, ", "), compacted[0], brokers)
	}
	return nil
}
