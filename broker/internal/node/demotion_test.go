package node

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/operations"
)

func TestDemotedBrokerTakesPartInReassignmentsAndRestarts(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, staticVoters)
	c.start(0, 1, 2)
	client, image, tp := c.client(), c.nodes[0].meta.metadata.Image, kafka.TopicPartition{Topic: "t"}
	createTopic(t, client, "t", 1, 1, nil)
	must.OK(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
	must.Get(admin.New(client, admin.Options{}).AlterDemotion(t.Context(), operations.DemotionRequest{NodeID: 1}))(t)
	for _, replicas := range [][]int32{{2}, {2, 1}} {
		var req kadm.AlterPartitionAssignmentsReq
		req.Assign("t", 0, replicas)
		must.Get(kadm.NewClient(client).AlterPartitionAssignments(t.Context(), req))(t)
		must.Eventually(t, "the reassignment is complete, and only broker 2 is in the ISR", func() bool {
			p := image().Partition(tp)
			return !p.IsReassigning() && len(p.Replicas) == len(replicas) && slices.Equal(p.ISR, []kafka.NodeID{2})
		})
	}
	must.OK(t, c.nodes[1].Shutdown(t.Context()))
	must.Eventually(t, "the demoted broker leads", func() bool { return image().Partition(tp).Leader == 1 })
}
