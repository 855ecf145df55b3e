package admin

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

func (t *commandGroup) newClusterBalancer() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "balancer",
		Short: "Show, preview and pause the moves that the cluster makes by itself",
		Long: `The active controller moves partitions by itself to fill new brokers, replace missing
brokers, repair rack violations and relieve full disks. With the setting
moldau.balancer.mode=continuous, it also evens out size and traffic.`,
		Example: `  moldau cluster balancer status
  moldau cluster balancer plan --mode continuous
  moldau cluster balancer pause`,
		Args: cmdline.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(t.newBalancerStatus(), t.newBalancerPlan(), t.newBalancerPause(), t.newBalancerResume())
	return cmd
}

func (t *commandGroup) newBalancerStatus() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the balancer's moves, their reasons, and what is in their way",
		Long: `Show the moves that the balancer has started, why it started them, and how much data is
left. If a needed move is impossible, show the obstacle and a hint.

With --wait, the command waits until the balancer is idle, and exits with 1 if it is not
idle in time.`,
		Example: `  moldau cluster balancer status
  moldau cluster balancer status --wait 1h`,
		Args: cmdline.Args(0, 0),
	}
	cmd.Flags().DurationVarP(&wait, "wait", "w", 0, "wait up to this `duration` until the balancer is idle, such as 1h")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		status, err := awaitResult(t, cmd, wait, balancerNotIdle,
			func(ctx context.Context, s *session) (*operations.BalancerStatus, error) {
				return s.admin.BalancerStatus(ctx)
			})
		if err != nil {
			return err
		}
		if err := t.out.Write(status, func() error {
			return writeBalancerStatus(t.env, status)
		}); err != nil || wait == 0 {
			return err
		}
		return balancerNotIdle(status)
	}
	return cmd
}

// balancerNotIdle returns an error that describes the balancer's remaining work, or nil if it is idle.
func balancerNotIdle(status *operations.BalancerStatus) error {
	switch moves := len(status.Moves) + status.QueuedMoves; {
	case status.State == operations.BalancerIdle:
		return nil
	case status.State == operations.BalancerWaiting && status.Waiting != "":
		return fmt.Errorf("the balancer is waiting: %s", status.Waiting)
	case moves > 0:
		return fmt.Errorf("the balancer is %s, with %s and %s left",
			status.State, human.Count(moves, "move"), human.Bytes(status.BytesLeft))
	default:
		return fmt.Errorf("the balancer is %s", status.State)
	}
}

func writeBalancerStatus(env *cmdline.Env, status *operations.BalancerStatus) error {
	facts := cmdline.NewFacts(env)
	facts.Add("State", paintBalancerState(env, status.State))
	facts.Add("Mode", status.Mode)
	if status.Waiting != "" && status.State != operations.BalancerOff {
		facts.Add("Waiting", status.Waiting)
	}
	if len(status.Moves)+status.QueuedMoves > 0 {
		facts.Add("Moves", fmt.Sprintf("%d in progress, %d queued", len(status.Moves), status.QueuedMoves))
		facts.Add("Left to copy", human.Bytes(status.BytesLeft))
	}
	return writeBalancerMoves(env, facts, status.Moves, status.Stalls)
}

func paintBalancerState(env *cmdline.Env, state operations.BalancerState) string {
	switch state {
	case operations.BalancerIdle:
		return env.Good(string(state))
	case operations.BalancerStalled:
		return env.Bad(string(state))
	default:
		return string(state)
	}
}

// writeBalancerMoves prints a summary, followed by a table of the moves and a paragraph for each stall.
func writeBalancerMoves(
	env *cmdline.Env, summary *cmdline.Facts, moves []operations.BalancerMove, stalls []operations.BalancerStall,
) error {
	if err := summary.Write(); err != nil {
		return err
	}
	if len(moves) > 0 {
		if err := env.Printf(""); err != nil {
			return err
		}
		table := cmdline.NewTable(env, "~TOPIC", ">PARTITION", "REASON", "FROM", "TO", ">SIZE", ">LEFT")
		for _, m := range moves {
			table.Row(m.Topic, m.Partition, m.Reason, joinIDs(m.From), joinIDs(m.To),
				formatKnownSize(orUnknown(m.SizeBytes)), formatKnownSize(orUnknown(m.BytesLeft)))
		}
		if err := table.Write(); err != nil {
			return err
		}
	}
	for _, stall := range stalls {
		title := env.Bad(fmt.Sprintf("Stalled on broker %d (%s):", stall.Broker, stall.Reason))
		if err := env.Printf("\n%s %s", title, stall.Obstacle); err != nil {
			return err
		}
		if len(stall.Examples) > 0 {
			names := strings.Join(stall.Examples, ", ")
			if more := stall.Partitions - len(stall.Examples); more > 0 {
				names += fmt.Sprintf(" and %d more", more)
			}
			if err := env.Printf("  Partitions: %s", names); err != nil {
				return err
			}
		}
		if err := env.Printf("  Hint: %s", stall.Hint); err != nil {
			return err
		}
	}
	return nil
}

func (t *commandGroup) newBalancerPlan() *cobra.Command {
	var mode string
	cmd := &cobra.Command{
		Use:   "plan",
		Short: "Show the moves that the balancer would start, and start none",
		Long: `Show the moves that the balancer would start now if nothing made it wait. This also works
while the balancer is paused. Use --mode to preview another moldau.balancer.mode before
you set it. Changes of leaders are planned only when no copies remain.`,
		Example: `  moldau cluster balancer plan
  moldau cluster balancer plan --mode continuous`,
		Args: cmdline.Args(0, 0),
	}
	cmd.Flags().StringVar(&mode, "mode", "",
		"plan for this `mode` instead of the configured one: off, auto or continuous")
	cmd.RunE = t.run(func(ctx context.Context, s *session, _ []string) error {
		plan, err := s.admin.PlanBalancer(ctx, mode)
		if err != nil {
			return err
		}
		return s.out.Write(plan, func() error {
			facts := cmdline.NewFacts(s.env)
			facts.Add("Mode", plan.Mode)
			moves := fmt.Sprint(plan.TotalMoves)
			if plan.TotalMoves > len(plan.Moves) {
				moves += fmt.Sprintf(", of which the first %d are listed", len(plan.Moves))
			}
			facts.Add("Moves", moves)
			facts.Add("To copy", human.Bytes(plan.Bytes))
			return writeBalancerMoves(s.env, facts, plan.Moves, plan.Stalls)
		})
	})
	return cmd
}

func (t *commandGroup) newBalancerPause() *cobra.Command {
	return &cobra.Command{
		Use:   "pause",
		Short: "Keep the balancer from starting moves",
		Long: `Keep the balancer from starting moves until 'moldau cluster balancer resume'. Moves in
progress finish unless you run 'moldau partitions cancel'. Decommissions continue.

The pause is stored in the cluster as the setting moldau.balancer.paused.`,
		Example: `  moldau cluster balancer pause`,
		Args:    cmdline.Args(0, 0),
		RunE: t.run(func(ctx context.Context, s *session, _ []string) error {
			return s.writeAlteredBalancer(s.admin.PauseBalancer(ctx))
		}),
	}
}

func (t *commandGroup) newBalancerResume() *cobra.Command {
	return &cobra.Command{
		Use:     "resume",
		Short:   "Let a paused balancer start moves again",
		Long:    `Let the balancer start moves again after 'moldau cluster balancer pause'.`,
		Example: `  moldau cluster balancer resume`,
		Args:    cmdline.Args(0, 0),
		RunE: t.run(func(ctx context.Context, s *session, _ []string) error {
			return s.writeAlteredBalancer(s.admin.ResumeBalancer(ctx))
		}),
	}
}

// writeAlteredBalancer prints the status of the balancer after a change, unless the change has failed with err.
func (s *session) writeAlteredBalancer(status *operations.BalancerStatus, err error) error {
	if err != nil {
		return err
	}
	return s.out.Write(status, func() error { return writeBalancerStatus(s.env, status) })
}
