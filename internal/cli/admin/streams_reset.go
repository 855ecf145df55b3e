package admin

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	streamsadmin "moldau.dev/moldau/internal/streams/admin"
)

func (t *commandGroup) newStreamsReset() *cobra.Command {
	var reset streamsReset
	cmd := &cobra.Command{
		Use:   "reset APPLICATION",
		Short: "Delete the state of an application, so that it processes its input again",
		Long: `Reset a stopped application, as kafka-streams-application-reset does. The command

  - deletes the application's changelog topics, repartition topics and stored plan,
  - moves its offsets in the input topics, by default to the first record, and
  - clears the topology of its group, so that any version can start.

Input topics, output topics and the topics of global tables are kept. A Go application
discards its local state by itself. A Java application must call KafkaStreams.cleanUp, or
start with an empty state directory. The application is listed again after its next start.

If the command is interrupted, run it again before you start the application. Only --shift-by
may then move the offsets a second time.

--topology-only keeps the state, the offsets and the plan. Use it if Apache Kafka rejects a
changed topology that is compatible with the existing state.

At a terminal the command shows the changes and asks for confirmation. Elsewhere it needs -y.`,
		Example: `  moldau streams reset word-count --dry-run
  moldau streams reset word-count -y
  moldau streams reset word-count --to-time 24h
  moldau streams reset word-count --topology-only`,
		Args:              cmdline.Args(1, 1),
		ValidArgsFunction: t.conn.CompleteApplications,
		PreRunE:           reset.readMode,
		RunE:              t.run(reset.run),
	}
	reset.addFlags(t, cmd)
	cmd.Flags().BoolVar(&reset.topologyOnly, "topology-only", false, "only clear the topology of the group")
	cmd.Flags().BoolVar(&reset.dryRun, "dry-run", false, "show the changes, and change nothing")
	modes := append([]string{"topology-only"}, resetModes...)
	for i, mode := range modes[:len(modes)-1] {
		cmdline.Excludes(cmd, mode, modes[i+1:]...)
	}
	reset.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type streamsReset struct {
	resetTarget
	confirm              *cmdline.Confirmation
	topologyOnly, dryRun bool
}

func (r *streamsReset) run(ctx context.Context, s *session, args []string) (err error) {
	var target admin.ResetTarget
	if !r.topologyOnly {
		if target, err = r.target(s); err != nil {
			return err
		}
	}
	changes, err := s.streams().PlanReset(ctx, args[0], target)
	if err != nil {
		return err
	}
	s.writeNotes(changes.Notes)
	write := func() error { return s.writeReset(changes) }
	if r.dryRun {
		return s.out.Write(changes, write)
	}
	if r.confirm.WillPrompt() && !s.out.JSON() {
		if err := write(); err != nil {
			return err
		}
	}
	if r.topologyOnly {
		err = r.confirm.Ask(ctx, "Clear the topology of application %s?", args[0])
	} else {
		err = r.confirm.Ask(ctx, "Reset application %s: delete %s with its state, and move %s?", args[0],
			human.Count(len(changes.Topics), "topic"), human.Count(len(changes.Offsets), "offset"))
	}
	if err != nil {
		return err
	}
	// After a failure, the statuses show how far the reset got.
	err = s.streams().Apply(ctx, changes)
	if err != nil {
		s.env.Notef("The reset is not complete. Run the command again before you start the application.")
	}
	return cmp.Or(s.out.Write(changes, write), err)
}

func (s *session) writeReset(changes *streamsadmin.Reset) error {
	facts := cmdline.NewFacts(s.env)
	facts.Add("Application", s.env.Bold(changes.Application))
	facts.Add("Topology", s.paintStatus(changes.Topology))
	if err := facts.Write(); err != nil {
		return err
	}
	if len(changes.Topics) > 0 {
		table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITIONS", ">OFFSETS", "STATUS")
		for _, t := range changes.Topics {
			table.Row(t.Topic, t.Partitions, formatOptional(t.OffsetCount), s.paintStatus(t.Status))
		}
		if err := s.writeSection(table); err != nil {
			return err
		}
	}
	if len(changes.Offsets) == 0 {
		return nil
	}
	return s.writeSection(s.movedTable(client.StreamsGroup, changes.Offsets))
}
