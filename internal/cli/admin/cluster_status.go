package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
)

func (t *commandGroup) newClusterStatus() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show nodes, quorum and problems, and exit with 1 if the cluster is unhealthy",
		Long: `Show the whole cluster on one page: its health, every node with its role and partitions,
and the unhealthy partitions. The exit code is 1 if the cluster is unhealthy, and 4 if
its health is unknown, as with 'moldau cluster health'.

LEADERS counts the partitions that a broker leads. PREFERRED counts those that it leads
when all brokers are up; 'moldau partitions elect' restores them. LAG is the number of
metadata records that a node is behind.`,
		Example: `  moldau cluster status
  watch -n1 moldau cluster status
  moldau cluster status -o json | jq .health.underReplicated`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(clusterStatus),
	}
}

func clusterStatus(ctx context.Context, s *session, _ []string) error {
	status, err := s.admin.ClusterStatus(ctx)
	if err != nil {
		return err
	}
	return cmp.Or(s.out.Write(status, func() error { return s.writeStatus(status) }), healthError(status.Health))
}

func (s *session) writeStatus(c *admin.ClusterStatus) error {
	facts := cmdline.NewFacts(s.env)
	facts.Add("Cluster id", s.env.Bold(c.ClusterID))
	if c.Quorum != nil {
		facts.Add("Quorum", quorumText(s.env, c.Quorum))
	}
	facts.Add("Health", healthSummary(s.env, c.Health))
	if err := facts.Write(); err != nil {
		return err
	}
	nodes := cmdline.NewTable(s.env, ">NODE", "ADDRESS", "RACK", "ROLE", "STATE", ">LEADERS", ">PREFERRED",
		">REPLICAS", ">LAG")
	for _, n := range c.Nodes {
		leaders := any(n.Leaders)
		preferred := any(n.PreferredLeaders)
		replicas := any(n.Replicas)
		lag := ""
		if !n.Broker {
			leaders = ""
			preferred = ""
			replicas = ""
		}
		if c.Quorum != nil {
			if r := c.Quorum.Replica(n.NodeID); r != nil {
				lag = formatOptional(r.Lag)
			}
		}
		nodes.Row(n.NodeID, n.Address(), orEmpty(n.Rack), nodeRoles(&n), paintNodeState(s.env, &n), leaders, preferred,
			replicas, lag)
	}
	if err := s.writeSection(nodes); err != nil || len(c.Unhealthy) == 0 {
		return err
	}
	return s.writeUnhealthy(c.Unhealthy)
}

func quorumText(env *cmdline.Env, q *admin.Quorum) string {
	if q.LeaderID < 0 {
		return env.Bad("no leader")
	}
	return fmt.Sprintf("led by %d in epoch %d, voters %s", q.LeaderID, q.LeaderEpoch, joinIDs(q.Voters()))
}

// writeUnhealthy prints the first 20 unhealthy partitions.
func (s *session) writeUnhealthy(unhealthy []admin.UnhealthyPartition) error {
	const limit = 20
	table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">LEADER", "REPLICAS", "ISR", "STATE")
	// Sort the problems by severity. Within one severity, list internal topics last, because their many partitions
	// would otherwise fill the table.
	rank := func(p admin.UnhealthyPartition) int {
		r := 2 * slices.Index([]string{admin.StateOffline, admin.StateUnderMinISR, admin.StateUnderReplicated}, p.State)
		if kafka.IsInternal(p.Topic) {
			r++
		}
		return r
	}
	sorts.SortStableFunc(unhealthy, func(a, b admin.UnhealthyPartition) int { return rank(a) - rank(b) })
	for _, p := range unhealthy[:min(limit, len(unhealthy))] {
		state := s.env.Bad(p.State)
		if p.State == admin.StateUnderReplicated {
			state = s.env.Warn(p.State)
		} else if len(p.WaitingFor) > 0 {
			state = s.env.Bad(p.State + ", waiting for broker " + joinIDs(p.WaitingFor))
		}
		table.Row(p.Topic, p.Partition, formatKnown(int64(p.Leader)), joinIDs(p.Replicas), joinIDs(p.ISR), state)
	}
	if err := s.writeSection(table); err != nil || len(unhealthy) <= limit {
		return err
	}
	command := s.env.Suggest("moldau topics list --unhealthy")
	return s.env.Printf("and %d more: '%s' and -o json show them", len(unhealthy)-limit, command)
}
