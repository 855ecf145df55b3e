package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/verdict"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// waitPollInterval is the delay between two checks with --wait.
const waitPollInterval = 250 * time.Millisecond

func (t *commandGroup) newClusterHealth() *cobra.Command {
	var wait time.Duration
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check whether the cluster is healthy, and exit with 1 if not",
		Long: `Check whether the cluster is healthy: a controller is active and in contact with the other
controllers, every broker is unfenced, responds and has current metadata, no node is
demoted or has symptoms, every partition has a working leader and all replicas in sync,
and no disk is full. Replicas that a move is still copying do not count. The exit code
is 1 if the cluster is unhealthy or unreachable. Otherwise it is 4 if the health is
unknown, because a part of the check has failed or you lack Describe on the cluster or
on a topic. 'moldau cluster status' shows details.

With --wait the check is repeated until it finds no problem. Use this in scripts that
start a cluster.`,
		Example: `  moldau cluster health
  moldau cluster health --wait 30s && ./run-tests`,
		Args: cmdline.Args(0, 0),
	}
	cmd.Flags().DurationVarP(&wait, "wait", "w", 0,
		"wait up to this `duration` for the cluster to become healthy, such as 30s")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var poller healthPoller
		h, err := awaitResult(t, cmd, wait, (*admin.ClusterHealth).Err,
			func(ctx context.Context, s *session) (*admin.ClusterHealth, error) {
				return poller.read(ctx, s.admin, s.env.Now)
			})
		if err != nil {
			return err
		}
		if age := t.env.Now().Sub(poller.checkedAt); age >= time.Second {
			t.env.Notef("moldau: the last full check ended %v ago", age.Round(time.Second))
		}
		if err := t.out.Write(h, func() error { return healthFacts(t.env, h).Write() }); err != nil {
			return err
		}
		return healthError(h)
	}
	return cmd
}

// healthError returns the error with which a command reports the health, or nil if the cluster is healthy.
func healthError(h *admin.ClusterHealth) error {
	switch h.Verdict.Result {
	case verdict.Proven:
		return nil
	case verdict.Disproven:
		return h.Err()
	default:
		unknown := errors.New("the health of the cluster is unknown: " + h.Verdict.Reason)
		return cmdline.Incomplete(cmp.Or(h.Err(), unknown))
	}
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
		isPermanent := cmdline.ExitCode(err) == cmdline.ExitUsage || errors.Is(err, rpc.ErrUnsupported)
		if why == nil || isPermanent || !t.env.Now().Before(end) {
			return result, err
		}
		progress.Update("waiting: %s", strings.ReplaceAll(why.Error(), "\n", " "))
		if err := pause.For(cmd.Context(), waitPollInterval); err != nil {
			return result, err
		}
	}
}

// After a full check, the next one waits for at least minGapPerReplica times the number of replicas. The duration of
// the check would be a bad measure for that, because it includes timeouts. While a sample shows that a problem
// persists, the next check waits for fullCheckGapFactor times that duration, but at most for maxFullCheckGap.
const (
	minGapPerReplica   = 10 * time.Microsecond
	fullCheckGapFactor = 20
	maxFullCheckGap    = time.Minute
)

// healthSource is the part of admin.Client that healthPoller uses.
type healthSource interface {
	ClusterStatus(context.Context) (*admin.ClusterStatus, error)
	IsStillUnhealthy(context.Context, *admin.ClusterHealth) bool
}

// healthPoller repeats the health check. A full check reads all partitions and the logs of all brokers, which would
// slow down the recovery of a large cluster. Between two full checks, the poller repeats the last result.
type healthPoller struct {
	// The last full check has ended at checkedAt, with the result last or err.
	last      *admin.ClusterHealth
	err       error
	checkedAt time.Time
	// minGap is the shortest time between two full checks. While the last problem persists, the next full check waits
	// until maxGap has passed.
	minGap, maxGap time.Duration
}

func (p *healthPoller) read(
	ctx context.Context, source healthSource, now func() time.Time,
) (*admin.ClusterHealth, error) {
	began := now()
	age := began.Sub(p.checkedAt)
	if age < p.minGap || p.last != nil && age < p.maxGap && source.IsStillUnhealthy(ctx, p.last) {
		return p.last, p.err
	}
	status, err := source.ClusterStatus(ctx)
	p.last, p.err, p.checkedAt = nil, err, now()
	if err == nil {
		p.last = status.Health
		p.minGap = time.Duration(admin.CountReplicas(status.Nodes)) * minGapPerReplica
		p.maxGap = min(fullCheckGapFactor*p.checkedAt.Sub(began), maxFullCheckGap)
	}
	return p.last, p.err
}

// healthSummary formats the health of the cluster as one line.
func healthSummary(env *cmdline.Env, h *admin.ClusterHealth) string {
	switch h.Verdict.Result {
	case verdict.Proven:
		return env.Good("ok")
	case verdict.Disproven:
		return env.Bad(strings.Join(h.Problems(), ", "))
	default:
		return env.Warn("unknown: " + h.Verdict.Reason)
	}
}

func healthFacts(env *cmdline.Env, h *admin.ClusterHealth) *cmdline.Facts {
	facts := cmdline.NewFacts(env)
	state := env.Warn("unknown")
	if h.Healthy {
		state = env.Good("ok")
	} else if h.HasFault() {
		state = env.Bad("unhealthy")
	}
	facts.Add("Health", state)
	facts.Add("Controller", formatOptional(h.Controller))
	facts.Add("Brokers", joinIDs(h.Brokers))
	facts.Add("Fenced", env.Bad(joinIDs(h.Fenced)))
	if len(h.Unreachable)+len(h.Stale) > 0 {
		facts.Add("Unreachable", env.Bad(joinIDs(h.Unreachable)))
		facts.Add("Stale metadata", env.Bad(joinIDs(h.Stale)))
	}
	for _, d := range h.Demoted {
		facts.Add("Demoted", env.Bad(fmt.Sprintf("node %d: %s", d.NodeID, d.Detail)))
	}
	for _, symptom := range h.Symptoms {
		facts.Add("Symptom", env.Warn(symptom))
	}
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
