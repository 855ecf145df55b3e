package logfiles

import (
	"fmt"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/broker/offline"
	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// verifyResult is the JSON output of "moldau log verify".
type verifyResult struct {
	Findings []*offline.Finding `json:"findings"`
	Summary  *offline.Summary   `json:"summary"`
}

func newVerify(env *cmdline.Env) *cobra.Command {
	var quiet bool
	cmd := &cobra.Command{
		Use:   "verify DIR...",
		Short: "Check every byte of log directories",
		Long: `Check every byte of a stopped node's log directories. Pass all directories in log.dirs
and metadata.log.dir, so that they can be compared, or pass individual partition
directories.

The command checks that:
  - every batch has a valid checksum, header and records
  - offsets have no gaps, and leader epochs do not decrease
  - indexes, producer snapshots and checkpoints match the records
  - topic IDs and replicas match the cluster metadata
  - there are no duplicate or stray partition directories
  - the cluster metadata can be replayed from its snapshot to the end of its log

The exit code is 1 if there is an error. The node repairs the causes of warnings at the
next startup.`,
		Example: `  moldau log verify /data1 /data2
  moldau log verify -o json /data | jq '.findings[] | select(.severity=="error")'`,
		Args:              cmdline.Args(1, cmdline.Many),
		ValidArgsFunction: completeDirs,
	}
	output := cmdline.NewOutput(env, cmd)
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "omit informational findings")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		progress := env.NewProgress()
		result := verifyResult{Findings: []*offline.Finding{}}
		summary, err := offline.Verify(cmd.Context(), args, offline.VerifyOptions{Progress: func(p offline.Progress) {
			progress.Update("%d of %d partitions, %s of %s",
				p.Partitions, p.TotalPartitions, human.Bytes(p.Bytes), human.Bytes(p.TotalBytes))
		}}, func(f *offline.Finding) error {
			if quiet && f.Severity == offline.Info {
				return nil
			}
			if output.JSON() {
				result.Findings = append(result.Findings, f)
				return nil
			}
			progress.Done()
			return env.Printf("%s", findingText(env, f))
		})
		progress.Done()
		if err != nil {
			return err
		}
		result.Summary = summary
		err = output.Write(result, func() error { return env.Printf("%s", summaryText(env, summary)) })
		if err != nil {
			return err
		}
		if summary.Errors > 0 {
			return cmdline.ErrReported
		}
		return nil
	}
	return cmd
}

func summaryText(env *cmdline.Env, s *offline.Summary) string {
	status := env.Good("no problems found")
	switch {
	case s.Errors > 0:
		status = env.Bad(human.Count(s.Errors, "error"))
	case s.Warnings > 0:
		status = env.Warn("no errors")
	}
	if s.Warnings > 0 {
		status += ", " + env.Warn(human.Count(s.Warnings, "warning"))
	}
	return fmt.Sprintf("%s: %s, %s, %d batches, %s, %s",
		status, human.Count(s.Partitions, "partition"), human.Count(s.Segments, "segment"),
		s.Batches, human.Count(s.Records, "record"), human.Bytes(s.Bytes))
}
