package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *commandGroup) newClusterStatus() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show nodes, quorum and problems, and exit with 1 if the cluster is unhealthy",
		Long:  "Show the whole cluster on one page: its health, every node with its role and partitions,\nand the unhealthy partitions. The exit code is 1 if the cluster is unhealthy, as with\n'moldau cluster health'.\n\nLEADERS counts the partitions that a broker leads. PREFERRED counts those that it leads\nwhen all brokers are up; 'moldau partitions elect' restores them. LAG is the number of\nmetadata records that a node is behind.",
		Example: `  moldau cluster status
  watch -n1 moldau cluster status
  moldau cluster status -o json | jq .health.underReplicated`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(clusterStatus),
	}
}

// ClusterStatus combines the health, quorum and nodes of a cluster. Quorum is nil if the cluster does not report it.
type ClusterStatus struct {
	ClusterID string               `json:"clusterId"`
	Health    *ClusterHealth       `json:"health"`
	Quorum    *Quorum              `json:"quorum"`
	Nodes     []Node               `json:"nodes"`
	Unhealthy []UnhealthyPartition `json:"unhealthyPartitions"`
}

func clusterStatus(ctx context.Context, s *session, _ []string) error {
	o, err := s.readOverview(ctx)
	if err != nil {
		return err
	}
	state := s.readStatus(ctx, o)
	if err := s.out.Write(state, func() error { return state.write(s) }); err != nil {
		return err
	}
	return state.Health.Err()
}

func (s *session) readStatus(ctx context.Context, o *overview) ClusterStatus {
	h := s.readHealth(ctx, o)
	return ClusterStatus{ClusterID: o.ClusterID, Health: h, Quorum: o.Quorum, Nodes: o.Nodes, Unhealthy: nonNil(h.unhealthy)}
}

func (c *ClusterStatus) write(s *session) error {
	facts := cmdline.NewFacts(s.env)
	facts.Add("Cluster id", s.env.Bold(c.ClusterID))
	if c.Quorum != nil {
		facts.Add("Quorum", c.quorumText(s.env))
	}
	facts.Add("Health", c.Health.text(s.env))
	if err := facts.Write(); err != nil {
		return err
	}
	nodes := cmdline.NewTable(s.env, ">NODE", "ADDRESS", "RACK", "ROLE", "STATE", ">LEADERS", ">PREFERRED", ">REPLICAS", ">LAG")
	for _, n := range c.Nodes {
		leaders, preferred, replicas, lag := any(n.Leaders), any(n.PreferredLeaders), any(n.Replicas), ""
		if !n.Broker {
			leaders, preferred, replicas = "", "", ""
		}
		if c.Quorum != nil {
			if r := c.Quorum.Replica(n.NodeID); r != nil {
				lag = number(r.Lag)
			}
		}
		nodes.Row(n.NodeID, n.Address(), orEmpty(n.Rack), n.roles(), n.paintState(s.env), leaders, preferred, replicas, lag)
	}
	if err := s.section(nodes); err != nil || len(c.Unhealthy) == 0 {
		return err
	}
	return s.writeUnhealthy(c.Unhealthy)
}

func (c *ClusterStatus) quorumText(env *cmdline.Env) string {
	if c.Quorum.LeaderID < 0 {
		return env.Bad("no leader")
	}
	return fmt.Sprintf("led by %d in epoch %d, voters %s", c.Quorum.LeaderID, c.Quorum.LeaderEpoch, joinIDs(c.Quorum.Voters()))
}

// writeUnhealthy prints the first 20 unhealthy partitions.
func (s *session) writeUnhealthy(unhealthy []UnhealthyPartition) error {
	const limit = 20
	table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">LEADER", "REPLICAS", "ISR", "STATE")
	// Sort by severity. Within one severity, put internal topics last, because they alone would fill the table.
	rank := func(p UnhealthyPartition) int {
		r := 2 * slices.Index([]string{StateOffline, StateUnderMinISR, StateUnderReplicated}, p.State)
		if strings.HasPrefix(p.Topic, "__") {
			r++
		}
		return r
	}
	slices.SortStableFunc(unhealthy, func(a, b UnhealthyPartition) int { return rank(a) - rank(b) })
	for _, p := range unhealthy[:min(limit, len(unhealthy))] {
		state := s.env.Bad(p.State)
		if p.State == StateUnderReplicated {
			state = s.env.Warn(p.State)
		} else if len(p.WaitingFor) > 0 {
			state = s.env.Bad(p.State + ", waiting for broker " + joinIDs(p.WaitingFor))
		}
		table.Row(p.Topic, p.Partition, known(int64(p.Leader)), joinIDs(p.Replicas), joinIDs(p.ISR), state)
	}
	if err := s.section(table); err != nil || len(unhealthy) <= limit {
		return err
	}
	command := s.env.Suggest("moldau topics list --unhealthy")
	return s.env.Printf("and %d more: '%s' and -o json show them", len(unhealthy)-limit, command)
}
