package groups

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/group/streams"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// StreamsGroupHeartbeat passes a heartbeat of a streams group member to the group coordinator, and creates missing
// internal topics on behalf of the client.
func (h *Handlers) StreamsGroupHeartbeat(
	ctx context.Context, rc *request.Context, req *kmsg.StreamsGroupHeartbeatRequest,
) (*kmsg.StreamsGroupHeartbeatResponse, error) {
	if err := h.checkProtocolEnabled("streams", metadata.FeatureStreamsVersion); err != nil {
		return nil, err
	}
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	topics, err := streams.Topics(req.Topology)
	if err != nil {
		return nil, err
	}
	if err := authorizeDescribeTopics(rc, topics); err != nil {
		return nil, err
	}
	resp, missing := h.Groups.StreamsGroupHeartbeat(ctx, clientOf(rc), req)
	for i := range resp.Status {
		if s := &resp.Status[i]; s.StatusCode == streams.MissingInternalTopics {
			s.StatusDetail += h.createInternalTopics(rc, missing)
		}
	}
	return resp, nil
}

// createInternalTopics starts creating the internal topics of a streams group in the background. If they cannot be
// created, it returns the reason, which is appended to the status in the heartbeat response. Otherwise it returns "".
func (h *Handlers) createInternalTopics(rc *request.Context, topics []kmsg.CreateTopicsRequestTopic) (problem string) {
	if !rc.Allows(kmsg.ACLOperationCreate, request.Cluster) {
		var forbidden []string
		for _, t := range topics {
			if rc.Authorize(kmsg.ACLOperationCreate, request.Topic(t.Topic)) != nil {
				forbidden = append(forbidden, t.Topic)
			}
		}
		if len(forbidden) > 0 {
			return "; Unauthorized to CREATE on topics " + strings.Join(forbidden, ", ") + "."
		}
	}
	if err := h.CreateTopicsAsync(rc.Caller(), topics); err != nil {
		return "; " + err.Error()
	}
	return ""
}

// StreamsGroupTopologyDescriptionUpdate checks the READ permission on the group and passes the request to the group
// coordinator (KIP-1331).
func (h *Handlers) StreamsGroupTopologyDescriptionUpdate(
	ctx context.Context, rc *request.Context, req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest,
) (*kmsg.StreamsGroupTopologyDescriptionUpdateResponse, error) {
	if err := h.checkProtocolEnabled("streams", metadata.FeatureStreamsVersion); err != nil {
		return nil, err
	}
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	return h.Groups.StreamsGroupTopologyDescriptionUpdate(ctx, req), nil
}

// StreamsGroupDescribe describes streams groups. The client must be allowed to describe each group and the topics of
// its topology.
func (h *Handlers) StreamsGroupDescribe(
	ctx context.Context, rc *request.Context, req *kmsg.StreamsGroupDescribeRequest,
) (*kmsg.StreamsGroupDescribeResponse, error) {
	if err := h.checkProtocolEnabled("streams", metadata.FeatureStreamsVersion); err != nil {
		return nil, err
	}
	failed := func(id string, err error) kmsg.StreamsGroupDescribeResponseGroup {
		d := kmsg.NewStreamsGroupDescribeResponseGroup()
		d.Group = id
		d.ErrorCode = protocol.Code(err)
		d.ErrorMessage = protocol.Message(err)
		return d
	}
	ids, described := filterDescribable(rc, req.Groups, failed)
	describe := h.Groups.StreamsGroupDescribe
	if req.IncludeTopologyDescription {
		describe = h.Groups.StreamsGroupDescribeWithDescription
	}
	for _, d := range describe(ctx, ids) {
		if d.ErrorCode == 0 && authorizeDescribeTopics(rc, topicsOf(d.Topology)) != nil {
			d = failed(d.Group, errUnauthorizedTopics)
		}
		if d.ErrorCode == 0 && req.IncludeAuthorizedOperations {
			d.AuthorizedOperations = rc.AuthorizedOperations(request.Group(d.Group))
		}
		if d.TopologyDescription != nil {
			hideUnauthorizedTopics(rc, d.TopologyDescription)
		}
		described = append(described, d)
	}
	return &kmsg.StreamsGroupDescribeResponse{Version: req.Version, Groups: described}, nil
}

// hideUnauthorizedTopics removes the topic names that the client may not describe from a topology description. A node
// without a topic is valid, because a topic can be chosen at run time.
//
// Differs from Kafka: a topology description omits the output topics and the topics of global tables that the client
// may not describe. Kafka reveals their names.
func hideUnauthorizedTopics(rc *request.Context, d *kmsg.StreamsGroupDescribeResponseGroupTopologyDescription) {
	hidden := func(topic string) bool { return !rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic)) }
	hide := func(n *kmsg.TopologyDescriptionNode) {
		n.SourceTopics = slices.DeleteFunc(n.SourceTopics, hidden)
		if n.SinkTopic != nil && hidden(*n.SinkTopic) {
			n.SinkTopic = nil
		}
	}
	for _, s := range d.Subtopologies {
		for i := range s.Nodes {
			hide(&s.Nodes[i])
		}
	}
	for i := range d.GlobalStores {
		hide(&d.GlobalStores[i].Source)
	}
}

func topicsOf(t *kmsg.StreamsGroupDescribeResponseGroupTopology) (topics []string) {
	for _, s := range t.Subtopologies {
		topics = append(append(topics, s.SourceTopics...), s.RepartitionSinkTopics...)
		for _, internal := range slices.Concat(s.RepartitionSourceTopics, s.StateChangelogTopics) {
			topics = append(topics, internal.Topic)
		}
	}
	return topics
}
