package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
)

func newMirrors(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "mirrors",
		Aliases: []string{"mirror"},
		Short:   "Copy another cluster with the same offsets, fail over, and fail back",
		Long: `A mirror copies the topics of another Kafka cluster with the same offsets. It also copies
topic settings, group offsets and schemas. The copies are read-only until a promotion
or a failover.

Run all these commands against the cluster that receives the records.`,
		Example: `  moldau mirrors create east --from kafka.east.example.com:9092
  moldau mirrors describe east
  moldau mirrors failover east`,
	}
	t := newCommandGroup(env, cmd)
	t.notesProgress = true
	cmd.AddCommand(t.newMirrorsCreate(), t.newMirrorsAlter(), t.newMirrorsList(), t.newMirrorsDescribe(),
		t.newMirrorsDrill(), t.newMirrorsPromote(), t.newMirrorsFailover(), t.newMirrorsReport(),
		t.newMirrorsFailback(), t.newMirrorsResync(), t.newMirrorsDelete())
	return cmd
}

// onMirror makes cmd take the name of a mirror and the flag --topic, and run f with that selection.
func (t *commandGroup) onMirror(
	cmd *cobra.Command, f func(context.Context, *session, mirrortag.Selection) error,
) *cobra.Command {
	topics := cmd.Flags().StringSlice("topic", nil, "select only the topic of this `name` (repeatable)")
	t.env.CompleteFlag(cmd, "topic", t.conn.CompleteTopics)
	cmd.Args = cmdline.Args(1, 1)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		names := slices.Compact(sorts.Sorted(slices.Values(*topics)))
		return f(ctx, s, mirrortag.Selection{Mirror: args[0], Topics: names})
	})
	return cmd
}

// writeMirrorChange prints the result of creating, altering or deleting a mirror.
func (s *session) writeMirrorChange(name, status string, dryRun bool) error {
	sentence := "is " + status
	if dryRun {
		status = "would be " + status
		sentence = status
	}
	return s.out.Write(map[string]string{"mirror": name, "status": status}, func() error {
		return s.env.Printf("The mirror %s %s.", name, sentence)
	})
}

// writeLines prints text that may come from the source of a mirror, and completes the commands in it.
func (s *session) writeLines(lines ...string) error {
	for _, line := range lines {
		if err := s.env.Printf("%s", cmdline.Printable(s.env.SuggestIn(line))); err != nil {
			return err
		}
	}
	return nil
}

func (t *commandGroup) newMirrorsDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete NAME",
		Aliases: []string{"rm", "remove"},
		Short:   "Delete a mirror and keep its topics",
		Long: `Delete a mirror with its credentials and reports, and keep its topics. Promote it or fail
over first. Keep the mirror if 'moldau mirrors resync' is to restart it later.`,
		Example: `  moldau mirrors delete east`,
		Args:    cmdline.Args(1, 1),
	}
	confirm := cmdline.NewConfirmation(t.env, cmd)
	cmd.RunE = t.run(func(ctx context.Context, s *session, args []string) error {
		if err := confirm.Ask(ctx, "Delete the mirror %s with its reports?", args[0]); err != nil {
			return err
		}
		if err := s.admin.DeleteMirror(ctx, args[0]); err != nil {
			return err
		}
		return s.writeMirrorChange(args[0], "deleted", false)
	})
	return cmd
}

func (t *commandGroup) newMirrorsDrill() *cobra.Command {
	return t.onMirror(&cobra.Command{
		Use:   "drill NAME",
		Short: "Check that this cluster could take over, while the mirror keeps running",
		Long: `Check that applications could use this cluster after a failover. The drill compares the
topics with the source, reads the last records of each partition and the next record of
each group, and looks up their schemas. It commits a transaction and an offset on a
temporary topic, which it then deletes.

The mirrored topics and groups do not change. The exit code is 1 if a check fails. It is
4 if no check fails, but the result of one is unknown.`,
		Example: `  moldau mirrors drill east
  moldau mirrors drill east -o json`,
	}, runMirrorsDrill)
}

func runMirrorsDrill(ctx context.Context, s *session, sel mirrortag.Selection) error {
	checks, err := s.admin.DrillMirror(ctx, sel)
	if isFatal(err) {
		return err
	}
	table := cmdline.NewTable(s.env, "CHECK", "STATUS", "RESULT")
	for _, c := range checks {
		status := s.paintStatus(c.Status)
		if c.Status == admin.StatusWarning || c.Status == admin.StatusUnknown {
			status = s.env.Warn(c.Status)
		}
		if err == nil && !c.Verdict.IsProven() {
			err = cmdline.ErrIncomplete
		}
		table.Row(c.Name, status, cmdline.Printable(c.Summary))
	}
	return cmp.Or(s.out.Write(checks, table.Write), err)
}
