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
		Short: "Bring damaged partitions of a stopped node back",
		Long: `Bring back partitions that are offline because their logs are damaged. The node must
be stopped. Give its log directories, or the directories of single partitions.

Every batch that can be read stays. A single bit that was flipped is turned back. In
the place of records that are lost comes an empty batch, so that their offsets are not
used again. Of each file that is changed a copy stays beside it, ending in .damaged:
remove it when nobody misses anything.

The cluster's metadata are mended only if no record is lost.

With other replicas there is a better way: move the partition's directory away and start
the node, which copies the partition again. A repair that loses records of such a
partition is refused, since this replica alone would lack them. The metadata tell which
these are: of several log directories give also the one with __cluster_metadata-0.`,
		Example: `  moldau log repair --dry-run /var/lib/moldau
  moldau log repair /var/lib/moldau/events-0`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: directories,
	}
	output := cmdline.NewOutput(env, cmd)
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "show what would be done, and do nothing")
	cmd.Flags().BoolVar(&despiteReplicas, "despite-replicas", false, "do without lost records also where other replicas may have them")
	confirm := cmdline.NewConfirmation(env, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		repairs, err := offline.FindRepairs(cmd.Context(), args)
		if err != nil {
			return err
		}
		if repairs == nil {
			repairs = []*offline.Repair{}
		}
		if err := output.Write(repairs, func() error { return printRepairs(env, repairs) }); err != nil || dryRun || len(repairs) == 0 {
			return err
		}
		if err := confirm.Ask(cmd.Context(), "Repair %s? Copies of the files stay, ending in .damaged.", human.Count(len(repairs), "partition")); err != nil {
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
		return env.Printf("%s", env.Good("nothing is damaged that a start would not mend"))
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
		if r.Diverges() {
			if err := env.Printf("  %s", env.Warn("other replicas may have these records: move the directory away instead")); err != nil {
				return err
			}
		}
	}
	return nil
}

func repairText(env *cmdline.Env, s *offline.SegmentRepair) string {
	var parts []string
	if s.Mended > 0 {
		parts = append(parts, env.Good(human.Count(s.Mended, "batch")+" mended"))
	}
	for _, lost := range s.Lost {
		parts = append(parts, env.Bad(fmt.Sprintf("the records of offsets %d to %d are lost", lost.First, lost.Last)))
	}
	if s.Cut > 0 {
		parts = append(parts, env.Bad(fmt.Sprintf("%d bytes that are no records are cut off", s.Cut)))
	}
	return strings.Join(parts, ", ")
}
