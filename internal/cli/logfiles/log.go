package logfiles

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/broker/offline"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// New returns the "log" command with its subcommands.
func New(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "log",
		Short: "Read and repair the files of a stopped node",
		Long: `Read the files of a stopped Moldau or Apache Kafka node. Damage is reported with its
cause and a hint. Only 'moldau log repair' changes files, and it asks for confirmation.`,
		Example: `  moldau log list /var/lib/moldau                      # partitions, offsets, sizes
  moldau log verify /data1 /data2                      # check all log directories
  moldau log dump --records /data1/events-0/*.log      # print a segment's records
  moldau log metadata /data1 /topics/events            # print cluster metadata
  moldau log repair /data1                             # repair damaged partitions`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newDump(env), newList(env), newMetadata(env), newRepair(env), newVerify(env))
	return cmd
}

// completeDirs is a shell completion function that completes directory names.
func completeDirs(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return nil, cobra.ShellCompDirectiveFilterDirs
}

// findingText formats a finding for the terminal, with its location, problem, cause and hint.
func findingText(env *cmdline.Env, f *offline.Finding) string {
	severity := string(f.Severity)
	switch f.Severity {
	case offline.Error:
		severity = env.Bad(severity)
	case offline.Warning:
		severity = env.Warn(severity)
	case offline.Info:
		severity = env.Faint(severity)
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s: %s", severity, f.Code, f.File)
	if f.Position != nil {
		fmt.Fprintf(&b, " at byte %d", *f.Position)
	}
	if f.Offset != nil {
		fmt.Fprintf(&b, ", offset %d", *f.Offset)
	}
	fmt.Fprintf(&b, "\n  %s\n  cause: %s\n  hint:  %s", f.Problem, f.Cause, f.Hint)
	return b.String()
}

// noteFinding prints a problem found in the log files, with its cause and a hint. It writes to standard error, so that
// the message does not mix with the command's result.
func noteFinding(env *cmdline.Env, f *offline.Finding) {
	env.Notef("%s: %s\n  cause: %s\n  hint:  %s",
		f.Severity, strings.TrimPrefix(f.String(), string(f.Severity)+" "), f.Cause, f.Hint)
}
