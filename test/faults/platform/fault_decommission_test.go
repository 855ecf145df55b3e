//go:build e2e

package platform

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/must"
)

// replaceNode adds a broker and controller, and decommissions another one, as in docs/operations/cluster.md.
func replaceNode(p *platform) {
	c := p.cluster
	old, added := pick(p, c.nodes...), c.spare
	p.logf("node %d replaces node %d", added.id, old.id)
	c.replaceDisk(added)
	c.startNode(added)
	p.await("the vote of the new node", func(ctx context.Context) error {
		voters, err := c.countVoters(ctx)
		if err == nil && voters <= len(c.nodes) {
			return fmt.Errorf("the quorum has %d voters", voters)
		}
		return err
	})
	c.command("cluster decommission %d --yes", old.id)
	must.OK(p.t, old.stop())
	c.nodes[slices.Index(c.nodes, old)], c.spare = added, old
}

func (c *cluster) countVoters(ctx context.Context) (int, error) {
	req := kmsg.NewPtrDescribeQuorumRequest()
	req.Topics = []kmsg.DescribeQuorumRequestTopic{
		{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}},
	}
	resp, err := req.RequestWith(ctx, c.admin)
	if err != nil || len(resp.Topics) == 0 {
		return 0, err
	}
	return len(resp.Topics[0].Partitions[0].CurrentVoters), nil
}
