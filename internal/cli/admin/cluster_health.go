package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

// waitPollInterval is the delay between two checks with --wait.
const waitPollInterval = 250 * time.Millisecond

func (t *commandGroup) newClusterHealth() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether the cluster is healthy, and exit with 1 if not",
		Long: `Check whether the cluster is healthy: a controller is active and in contact with the other
controllers, no broker is fenced, every partition has a working leader and all replicas
in sync, and no disk is full. Replicas that a move is still copying do not count. The exit
code is 1 if the cluster is unhealthy or unreachable. 'moldau cluster status' shows details.

With --wait the check is repeated until the cluster is healthy. Use this in scripts that
start a cluster.`,
		Example: `  moldau cluster health
  moldau cluster health --wait 30s && ./run-tests`,
		Args: cmdline.Args(0, 0),
	}
	cmd.Flags().DurationVarP(&wait, "wait", "w", 0,
		"wait up to this `duration` for the cluster to become healthy, such as 30s")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var poller healthPoller
		h, err := awaitResult(t, cmd, wait, (*admin.ClusterHealth).Err, poller.read)
		if err == nil && poller.isStale {
			h, err = awaitResult(t, cmd, 0, (*admin.ClusterHealth).Err, readHealth)
		}
		if err != nil {
			return err
		}
		if err := t.out.Write(h, func() error { return healthFacts(t.env, h).Write() }); err != nil {
			return err
		}
		return h.Err()
	}
	return cmd
}

// awaitResult implements the flag --wait. It calls read until problem accepts the result or wait has elapsed, and
// connects again for each call. It returns the result of the last call, or the error of that call.
func awaitResult[T any](
	t *commandGroup, cmd *cobra.Command, wait time.Duration,
	problem func(T) error, read func(context.Context, *session) (T, error),
) (result T, _ error) {
	if wait < 0 {
		return result, cmdline.Usagef("--wait %v: want a time such as 30s", wait)
	}
	check := t.run(func(ctx context.Context, s *session, _ []string) (err error) {
		result, err = read(ctx, s)
		return err
	})
	progress := t.env.NewProgress()
	defer progress.Done()
	for end := t.env.Now().Add(wait); ; {
		err := check(cmd, nil)
		why := err
		if why == nil {
			why = problem(result)
		}
		isPermanent := cmdline.ExitCode(err) == cmdline.ExitUsage || errors.Is(err, operations.ErrUnsupported)
		if why == nil || isPermanent || !t.env.Now().Before(end) {
			return result, err
		}
		progress.Update("waiting: %s", strings.ReplaceAll(why.Error(), "\n", " "))
		if err := pause.For(cmd.Context(), waitPollInterval); err != nil {
			return result, err
		}
	}
}

// While a problem persists, the next full check follows after fullCheckGapFactor times the duration of the previous
// one, but at most after maxFullCheckGap.
const (
	fullCheckGapFactor = 20
	maxFullCheckGap    = time.Minute
)

// healthPoller repeats the health check. A full check reads all partitions and the logs of all brokers, which would
// slow down the recovery of a large cluster. The poller skips it while a sample shows that a problem persists.
type healthPoller struct {
	last          *admin.ClusterHealth
	nextFullCheck time.Time
	// isStale is true if the last call of read has returned the result of an earlier check.
	isStale bool
}

func (p *healthPoller) read(ctx context.Context, s *session) (_ *admin.ClusterHealth, err error) {
	began := s.env.Now()
	p.isStale = p.last != nil && began.Before(p.nextFullCheck) && s.admin.IsStillUnhealthy(ctx, p.last)
	if !p.isStale {
		p.last, err = readHealth(ctx, s)
		now := s.env.Now()
		p.nextFullCheck = now.Add(min(fullCheckGapFactor*now.Sub(began), maxFullCheckGap))
	}
	return p.last, err
}

func readHealth(ctx context.Context, s *session) (*admin.ClusterHealth, error) {
	status, err := s.admin.ClusterStatus(ctx)
	if err != nil {
		return nil, err
	}
	return status.Health, nil
}

// healthSummary formats the health of the cluster as one line.
func healthSummary(env *cmdline.Env, h *admin.ClusterHealth) string {
	if h.Healthy {
		return env.Good("ok")
	}
	return env.Bad(strings.Join(h.Problems(), ", "))
}

func healthFacts(env *cmdline.Env, h *admin.ClusterHealth) *cmdline.Facts {
	facts := cmdline.NewFacts(env)
	state := env.Bad("unhealthy")
	if h.Healthy {
		state = env.Good("ok")
	}
	facts.Add("Health", state)
	facts.Add("Controller", formatOptional(h.Controller))
	facts.Add("Brokers", joinIDs(h.Brokers))
	facts.Add("Fenced", env.Bad(joinIDs(h.Fenced)))
	facts.Add("Silent controllers", env.Bad(joinIDs(h.UnresponsiveVoters)))
	facts.Add("Offline", env.Bad(abbreviateList(h.Offline)))
	facts.Add("Under-replicated", env.Warn(abbreviateList(h.UnderReplicated)))
	facts.Add("Under min ISR", env.Bad(abbreviateList(h.UnderMinISR)))
	var full []string
	for _, d := range h.FullLogDirs {
		full = append(full, fmt.Sprintf("%s on broker %d", d.Dir, d.Broker))
	}
	facts.Add("Full disks", env.Bad(abbreviateList(full)))
	return facts
}
