package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"moldau.dev/moldau/internal/cli/cmdline"
)

func (t *tool) newClusterStatus() *cobra.Command {
	return &cobra.Command{
		Use:   "status",
		Short: "Show nodes, quorum and whatever is wrong, and tell by the exit code",
		Long: `Show the whole cluster on one page: its health, every node with its part in the quorum
and its partitions, and the partitions that are not well. The exit code is 1 if
anything is wrong, as with 'moldau cluster health'.

LEADERS are the partitions that a broker leads, and PREFERRED those that it leads when all
are up: 'moldau partitions elect' gives them back. LAG is how many records of the
metadata a node is behind.`,
		Example: `  moldau cluster status
  watch -n1 moldau cluster status
  moldau cluster status -o json | jq .health.underReplicated`,
		Args: cmdline.Args(0, 0),
		RunE: t.run(clusterStatus),
	}
}

// clusterState is the whole of it, in JSON.
type clusterState struct {
	ClusterID string              `json:"clusterId"`
	Health    *clusterHealth      `json:"health"`
	Quorum    *quorum             `json:"quorum"`
	Nodes     []node              `json:"nodes"`
	Troubled  []troubledPartition `json:"troubledPartitions"`
}

func clusterStatus(ctx context.Context, s *session, _ []string) error {
	o, err := s.readOverview(ctx)
	if err != nil {
		return err
	}
	state := s.readState(ctx, o)
	if err := s.out.Write(state, func() error { return state.write(s) }); err != nil {
		return err
	}
	return state.Health.err()
}

func (s *session) readState(ctx context.Context, o *overview) clusterState {
	h := s.readHealth(ctx, o)
	return clusterState{ClusterID: o.ClusterID, Health: h, Quorum: o.Quorum, Nodes: o.Nodes, Troubled: list(h.troubled)}
}

func (c *clusterState) write(s *session) error {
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
			if r := c.Quorum.replica(n.NodeID); r != nil {
				lag = number(r.Lag)
			}
		}
		nodes.Row(n.NodeID, n.address(), pointee(n.Rack), n.roles(), n.paintState(s.env), leaders, preferred, replicas, lag)
	}
	if err := s.section(nodes); err != nil || len(c.Troubled) == 0 {
		return err
	}
	return s.writeTroubled(c.Troubled)
}

func (c *clusterState) quorumText(env *cmdline.Env) string {
	if c.Quorum.LeaderID < 0 {
		return env.Bad("no leader")
	}
	return fmt.Sprintf("led by %d in epoch %d, voters %s", c.Quorum.LeaderID, c.Quorum.LeaderEpoch, ids(c.Quorum.voters()))
}

// writeTroubled shows the first of the partitions that are not well.
func (s *session) writeTroubled(troubled []troubledPartition) error {
	const most = 20
	table := cmdline.NewTable(s.env, "~TOPIC", ">PARTITION", ">LEADER", "REPLICAS", "ISR", "STATE")
	// The worst first, and of those that are alike the cluster's own last: they alone would fill the page.
	rank := func(p troubledPartition) int {
		r := 2 * slices.Index([]string{stateOffline, stateUnderMinISR, stateUnderReplicated}, p.State)
		if strings.HasPrefix(p.Topic, "__") {
			r++
		}
		return r
	}
	slices.SortStableFunc(troubled, func(a, b troubledPartition) int { return rank(a) - rank(b) })
	for _, p := range troubled[:min(most, len(troubled))] {
		state := s.env.Bad(p.State)
		if p.State == stateUnderReplicated {
			state = s.env.Warn(p.State)
		} else if len(p.WaitingFor) > 0 {
			state = s.env.Bad(p.State + ", waiting for broker " + ids(p.WaitingFor))
		}
		table.Row(p.Topic, p.Partition, known(int64(p.Leader)), ids(p.Replicas), ids(p.ISR), state)
	}
	if err := s.section(table); err != nil || len(troubled) <= most {
		return err
	}
	command := s.env.Suggest("moldau topics list --unhealthy")
	return s.env.Printf("and %d more: '%s' and -o json show them", len(troubled)-most, command)
}
