package admin

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/config"
)

func newQuorum(env *cmdline.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "quorum",
		Short: "Show the controllers' quorum, add and remove controllers",
		Long:  "Show the controller quorum (KRaft), which stores the metadata, and change its voters.",
		Example: `  moldau quorum describe
  moldau quorum add 4
  moldau quorum remove 1`,
	}
	t := newCommandGroup(env, cmd)
	cmd.AddCommand(t.newQuorumDescribe(), t.newQuorumAdd(), t.newQuorumRemove())
	return cmd
}

func (t *commandGroup) newQuorumDescribe() *cobra.Command {
	return &cobra.Command{
		Use:     "describe",
		Aliases: []string{"desc", "show", "status"},
		Short:   "Show the leader, the voters and the lag of each node",
		Long: `Show the quorum of the controllers: the leader with its epoch, the high watermark of
the metadata log, and how far every voter and observer is behind.

An observer is a node that follows the metadata and does not vote: a broker, or a
controller that was not added yet.`,
		Example: `  moldau quorum describe
  moldau quorum describe -o json | jq '.replicas[] | select(.lag > 0)'`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(quorumDescribe),
	}
}

func quorumDescribe(ctx context.Context, s *session, _ []string) error {
	q, err := s.admin.DescribeQuorum(ctx)
	if err != nil {
		return err
	}
	return s.out.Write(q, func() error {
		facts := cmdline.NewFacts(s.env)
		facts.Add("Leader", q.LeaderID)
		facts.Add("Leader epoch", q.LeaderEpoch)
		facts.Add("High watermark", q.HighWatermark)
		facts.Add("Voters", joinIDs(q.Voters()))
		if silent := q.UnresponsiveVoters(); len(silent) > 0 {
			facts.Add("Silent voters", s.env.Bad(joinIDs(silent)))
		}
		if err := facts.Write(); err != nil {
			return err
		}
		table := cmdline.NewTable(s.env, ">NODE", "ROLE", "ADDRESS", ">LOG-END", ">LAG", "LAST-FETCH", "LAST-CAUGHT-UP",
			"DIRECTORY")
		for _, r := range q.Replicas {
			role := "observer"
			switch {
			case r.NodeID == q.LeaderID:
				role = s.env.Good("leader")
			case r.Voter:
				role = "voter"
			}
			table.Row(r.NodeID, role, r.Address(), formatOptional(r.LogEndOffset), formatOptional(r.Lag),
				orEmpty(r.LastFetch), orEmpty(r.LastCaughtUp), orEmpty(r.DirectoryID))
		}
		return s.writeSection(table)
	})
}

// parseNodeID parses a command argument as a node.id.
func parseNodeID(arg string) (int32, error) {
	id, err := strconv.ParseInt(arg, 10, 32)
	if err != nil || id < 0 {
		return 0, cmdline.WithHint(cmdline.Usagef("%q is not a node ID", arg), "'moldau cluster nodes' lists them")
	}
	return int32(id), nil
}

func (t *commandGroup) newQuorumAdd() *cobra.Command {
	var add quorumAdd
	cmd := &cobra.Command{
		Use:   "add NODE",
		Short: "Make a controller a voter",
		Long: `Make a controller a voter. The controller must be running and following the quorum.
A controller that starts with an empty disk becomes a voter without this command.

The command gets the controller's address from the active controller, through the
controller listener. If that listener is not reachable from here, use --endpoint.`,
		Example: `  moldau quorum add 4
  moldau quorum add 4 --endpoint CONTROLLER://four:9093`,
		Args: cmdline.Args(1, 1),
		RunE: t.run(add.run),
	}
	cmd.Flags().StringSliceVar(&add.endpoints, "endpoint", nil,
		"where other controllers reach it, as `LISTENER://host:port`")
	return cmd
}

type quorumAdd struct{ endpoints []string }

func (a *quorumAdd) run(ctx context.Context, s *session, args []string) error {
	node, err := parseNodeID(args[0])
	if err != nil {
		return err
	}
	endpoints, err := a.parseEndpoints()
	if err != nil {
		return err
	}
	change, err := s.admin.AddVoter(ctx, admin.AddVoterRequest{NodeID: node, Endpoints: endpoints})
	if err != nil {
		return err
	}
	return s.writeVoter(change)
}

func (a *quorumAdd) parseEndpoints() ([]admin.Endpoint, error) {
	var endpoints []admin.Endpoint
	for _, text := range a.endpoints {
		listener, address, ok := strings.Cut(text, "://")
		host, port, found := config.ParseHostPort(address)
		if !ok || !found || listener == "" || host == "" {
			return nil, cmdline.Usagef("--endpoint %s: want LISTENER://host:port, such as CONTROLLER://four:9093", text)
		}
		endpoints = append(endpoints, admin.Endpoint{Listener: listener, Host: host, Port: uint16(port)})
	}
	return endpoints, nil
}

func (t *commandGroup) newQuorumRemove() *cobra.Command {
	var remove quorumRemove
	cmd := &cobra.Command{
		Use:     "remove NODE",
		Aliases: []string{"rm"},
		Short:   "Remove a controller from the voters",
		Long: `Remove a controller from the voters before it is decommissioned. The quorum needs a
majority of all voters, including those that never return. A running controller with
controller.quorum.auto.join.enable adds itself again, so stop such a controller first.`,
		Example: `  moldau quorum remove 1`,
		Args:    cmdline.Args(1, 1),
		RunE:    t.run(remove.run),
	}
	remove.confirm = cmdline.NewConfirmation(t.env, cmd)
	return cmd
}

type quorumRemove struct{ confirm *cmdline.Confirmation }

func (r *quorumRemove) run(ctx context.Context, s *session, args []string) error {
	node, err := parseNodeID(args[0])
	if err != nil {
		return err
	}
	plan, err := s.admin.PlanRemoveVoter(ctx, node)
	if err != nil {
		return err
	}
	left := plan.Remaining
	if err := r.confirm.Ask(ctx, "Remove controller %d from the voters? %s left, of which %d may fail.",
		node, human.Count(len(left), "voter"), max(0, len(left)-1)/2); err != nil {
		return err
	}
	change, err := s.admin.RemoveVoter(ctx, plan)
	if err != nil {
		return err
	}
	return s.writeVoter(change)
}

// writeVoter prints the result of adding or removing a controller quorum voter, and the current voters.
func (s *session) writeVoter(result *admin.VoterChange) error {
	return s.out.Write(result, func() error {
		table := cmdline.NewTable(s.env, ">NODE", "STATUS", "VOTERS")
		table.Row(result.NodeID, s.paintStatus(result.Status), joinIDs(result.Voters))
		return table.Write()
	})
}
