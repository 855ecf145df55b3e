package groups

import (
	"context"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/coordinatortest"
	"moldau.dev/moldau/broker/internal/kraft/channel"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// createAuthorizer allows only the CREATE operation, and only on the listed resources.
type createAuthorizer []request.Resource

func (m createAuthorizer) Authorize(
	_ *request.Context, op kmsg.ACLOperation, resource request.Resource, _ request.Purpose,
) bool {
	return op == kmsg.ACLOperationCreate && slices.Contains(m, resource)
}

func TestCreatingStreamsInternalTopicsRequiresPermissionForEveryTopic(t *testing.T) {
	for _, test := range []struct {
		allowed createAuthorizer
		want    string
	}{
		{createAuthorizer{request.Cluster}, ""},
		{createAuthorizer{request.Topic("a"), request.Topic("b")}, ""},
		{createAuthorizer{request.Topic("a")}, "; Unauthorized to CREATE on topics b."},
		{createAuthorizer{}, "; Unauthorized to CREATE on topics a, b."},
	} {
		created := false
		h := &Handlers{CreateTopicsAsync: func(channel.Caller, []kmsg.CreateTopicsRequestTopic) error {
			created = true
			return nil
		}}
		rc := &request.Context{}
		rc.Node.Authorizer = test.allowed
		problem := h.createInternalTopics(rc, []kmsg.CreateTopicsRequestTopic{{Topic: "a"}, {Topic: "b"}})
		if created != (test.want == "") || problem != test.want {
			t.Errorf("with CREATE on %v: got created=%v, status %q", test.allowed, created, problem)
		}
	}
}

// describeAuthorizer allows only the DESCRIBE operation, on every resource except the topic "secret".
type describeAuthorizer struct{}

func (describeAuthorizer) Authorize(
	_ *request.Context, op kmsg.ACLOperation, resource request.Resource, _ request.Purpose,
) bool {
	return op == kmsg.ACLOperationDescribe && resource != request.Topic("secret")
}

func TestTopologyDescriptionNeedsReadToUpdateAndHidesUnauthorizedTopics(t *testing.T) {
	serve(t, func(ctx context.Context, h *Handlers) {
		_, im := coordinatortest.ApplyRecords(h.Image(),
			&metadata.FeatureLevelRecord{Name: metadata.FeatureStreamsVersion, Level: 1})
		h.Image = func() *metadata.Image { return im }
		none := []kmsg.TaskIDs{}
		call(ctx, h.StreamsGroupHeartbeat, &kmsg.StreamsGroupHeartbeatRequest{
			Version: 1, Group: "g", MemberID: "a", ActiveTasks: none, StandbyTasks: none, WarmupTasks: none,
			Topology: &kmsg.StreamsGroupHeartbeatRequestTopology{
				Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
					{SubtopologyID: "0", SourceTopics: []string{"t"}},
				},
			},
		})
		update := &kmsg.StreamsGroupTopologyDescriptionUpdateRequest{Group: "g", MemberID: "a"}
		update.TopologyDescription.Subtopologies = []kmsg.TopologyDescriptionSubtopology{{
			Nodes: []kmsg.TopologyDescriptionNode{
				{NodeType: protocol.SinkNode, SinkTopic: new("public")},
				{NodeType: protocol.SinkNode, SinkTopic: new("secret")},
			},
		}}
		update.TopologyDescription.GlobalStores = []kmsg.TopologyDescriptionGlobalStore{{
			Source:    kmsg.TopologyDescriptionNode{NodeType: protocol.SourceNode, SourceTopics: []string{"secret"}},
			Processor: kmsg.TopologyDescriptionNode{NodeType: protocol.ProcessorNode},
		}}
		limited := &request.Context{Node: request.Node{Authorizer: describeAuthorizer{}}}
		denied := request.Serve(ctx, limited, h.StreamsGroupTopologyDescriptionUpdate, update)
		stored := call(ctx, h.StreamsGroupTopologyDescriptionUpdate, update)
		if denied.ErrorCode != kerr.GroupAuthorizationFailed.Code || stored.ErrorCode != 0 {
			t.Errorf("got error %d without READ, and %d with it", denied.ErrorCode, stored.ErrorCode)
			return
		}

		describe := &kmsg.StreamsGroupDescribeRequest{Version: 1, Groups: []string{"g"}}
		if g := call(ctx, h.StreamsGroupDescribe, describe).Groups[0]; g.TopologyDescription != nil ||
			g.TopologyDescriptionStatus != protocol.DescriptionNotRequested {
			t.Errorf("got %+v without requesting the description", g)
		}
		describe.IncludeTopologyDescription = true
		for _, rc := range []*request.Context{limited, {}} {
			d := request.Serve(ctx, rc, h.StreamsGroupDescribe, describe).Groups[0].TopologyDescription
			sinks, hidden := d.Subtopologies[0].Nodes, rc == limited
			if sinks[0].SinkTopic == nil || (sinks[1].SinkTopic == nil) != hidden ||
				(len(d.GlobalStores[0].Source.SourceTopics) == 0) != hidden {
				t.Errorf("limited permissions %t: got %+v", hidden, d)
			}
		}
	})
}
