package logfiles

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/broker/offline"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

func newRepair(env *cmdline.Env) *cobra.Command {
	var dryRun, despiteReplicas bool
	cmd := &cobra.Command{
		Use:   "repair DIR...",
		Short: "Repair damaged partitions of a stopped node",
		Long: `Repair partitions that are offline because their logs are damaged. The node must be
stopped. Pass its log directories or individual partition directories.

The repair keeps every readable batch and corrects single-bit errors. It replaces lost
records with an empty batch, so that their offsets are not reused. It keeps a copy of
each changed file with the suffix .damaged. Remove the copies after you have checked
the result.

The cluster metadata log is repaired only if no record is lost.

If the partition has other replicas, it is better to move the partition directory out
of the log directory and start the node, which replicates the partition again. A repair
that would drop records of a replicated partition is rejected, because the replicas
would diverge. This check needs the cluster metadata, so if the node has several log
directories, also pass the one that contains __cluster_metadata-0.`,
		Example: `  moldau log repair --dry-run /var/lib/moldau
  moldau log repair /var/lib/moldau/events-0`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: completeDirs,
	}
	output := cmdline.NewOutput(env, cmd)
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show the planned repairs without applying them")
	cmd.Flags().BoolVar(&despiteReplicas, "despite-replicas", false,
		"drop lost records even if other replicas may still have them")
	confirm := cmdline.NewConfirmation(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		repairs, err := offline.FindRepairs(cmd.Context(), args)
		if err != nil {
			return err
		}
		if repairs == nil {
			repairs = []*offline.Repair{}
		}
		err = output.Write(repairs, func() error { return printRepairs(env, repairs) })
		if err != nil || dryRun || len(repairs) == 0 {
			return err
		}
		err = confirm.Ask(cmd.Context(), "Repair %s? The original files are kept with the suffix .damaged.",
			human.Count(len(repairs), "partition"))
		if err != nil {
			return err
		}
		for _, r := range repairs {
			r.DespiteReplicas = despiteReplicas
			if err := r.Apply(); err != nil {
				return err
			}
			env.Notef("%s is repaired", r.Partition)
		}
		return nil
	}
	return cmd
}

func printRepairs(env *cmdline.Env, repairs []*offline.Repair) error {
	if len(repairs) == 0 {
		return env.Printf("%s", env.Good("no damage found that needs an offline repair"))
	}
	for _, r := range repairs {
		if err := env.Printf("%s in %s", r.Partition, r.Dir); err != nil {
			return err
		}
		for _, s := range r.Segments {
			if err := env.Printf("  %s: %s", filepath.Base(s.File), repairText(env, s)); err != nil {
				return err
			}
		}
		if r.WouldDiverge() {
			err := env.Printf("  %s",
				env.Warn("other replicas may have these records: move the directory out of the log directory instead"))
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func repairText(env *cmdline.Env, s *offline.SegmentRepair) string {
	var parts []string
	if s.Corrected > 0 {
		parts = append(parts, env.Good(human.Count(s.Corrected, "batch")+" corrected"))
	}
	for _, lost := range s.Lost {
		parts = append(parts, env.Bad(fmt.Sprintf("the records at offsets %d to %d are lost", lost.First, lost.Last)))
	}
	if s.TruncatedBytes > 0 {
		parts = append(parts,
			env.Bad(fmt.Sprintf("%d trailing bytes that are not valid records are truncated", s.TruncatedBytes)))
	}
	return strings.Join(parts, ", ")
}
