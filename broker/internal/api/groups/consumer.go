package groups

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// ConsumerGroupHeartbeat authorizes a heartbeat of a consumer group member and passes it to the group coordinator
// (KIP-848).
func (h *Handlers) ConsumerGroupHeartbeat(
	ctx context.Context, rc *request.Context, req *kmsg.ConsumerGroupHeartbeatRequest,
) (*kmsg.ConsumerGroupHeartbeatResponse, error) {
	if err := h.checkProtocolEnabled("consumer", metadata.FeatureGroupVersion); err != nil {
		return nil, err
	}
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	if err := authorizeDescribeTopics(rc, req.SubscribedTopicNames); err != nil {
		return nil, err
	}
	return h.Groups.ConsumerGroupHeartbeat(ctx, clientOf(rc), req, func() func(string) bool {
		rcCopy := *rc
		return func(topic string) bool { return rcCopy.Allows(kmsg.ACLOperationDescribe, request.Topic(topic)) }
	}), nil
}

// ConsumerGroupDescribe describes consumer groups. A group that is listed twice is described only once, to bound the
// response size.
func (h *Handlers) ConsumerGroupDescribe(
	ctx context.Context, rc *request.Context, req *kmsg.ConsumerGroupDescribeRequest,
) (*kmsg.ConsumerGroupDescribeResponse, error) {
	if err := h.checkProtocolEnabled("consumer", metadata.FeatureGroupVersion); err != nil {
		return nil, err
	}
	failed := func(id string, err error) kmsg.ConsumerGroupDescribeResponseGroup {
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		g.Group = id
		g.ErrorCode = protocol.Code(err)
		g.ErrorMessage = protocol.Message(err)
		return g
	}
	ids, described := filterDescribable(rc, req.Groups, failed)
	for _, g := range h.Groups.ConsumerGroupDescribe(ctx, ids) {
		switch {
		case authorizeDescribeTopics(rc, assignedTopics(&g)) != nil:
			g = failed(g.Group, errUnauthorizedTopics)
		case g.ErrorCode == 0 && req.IncludeAuthorizedOperations:
			g.AuthorizedOperations = rc.AuthorizedOperations(request.Group(g.Group))
		}
		described = append(described, g)
	}
	return &kmsg.ConsumerGroupDescribeResponse{Version: req.Version, Groups: described}, nil
}

func assignedTopics(g *kmsg.ConsumerGroupDescribeResponseGroup) (topics []string) {
	for _, m := range g.Members {
		for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
			topics = append(topics, t.Topic)
		}
	}
	return dedup(topics)
}
