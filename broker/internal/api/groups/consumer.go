package groups

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// ConsumerGroupHeartbeat serves the API.
func (h *Handlers) ConsumerGroupHeartbeat(
	ctx context.Context, rc *request.Context, req *kmsg.ConsumerGroupHeartbeatRequest,
) (*kmsg.ConsumerGroupHeartbeatResponse, error) {
	if err := h.offers("consumer", metadata.FeatureGroupVersion); err != nil {
		return nil, err
	}
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	if err := mayKnow(rc, req.SubscribedTopicNames); err != nil {
		return nil, err
	}
	return h.Groups.ConsumerGroupHeartbeat(ctx, clientOf(rc), req, func() func(string) bool {
		kept := *rc
		return func(topic string) bool { return kept.Allows(kmsg.ACLOperationDescribe, request.Topic(topic)) }
	}), nil
}

// ConsumerGroupDescribe serves the API. A group named twice is described once: see askedOnce.
func (h *Handlers) ConsumerGroupDescribe(
	ctx context.Context, rc *request.Context, req *kmsg.ConsumerGroupDescribeRequest,
) (*kmsg.ConsumerGroupDescribeResponse, error) {
	if err := h.offers("consumer", metadata.FeatureGroupVersion); err != nil {
		return nil, err
	}
	refused := func(id string, err error) kmsg.ConsumerGroupDescribeResponseGroup {
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		g.Group, g.ErrorCode, g.ErrorMessage = id, protocol.Code(err), protocol.Message(err)
		return g
	}
	ids, described := describable(rc, req.Groups, refused)
	for _, g := range h.Groups.ConsumerGroupDescribe(ctx, ids) {
		switch {
		case mayKnow(rc, assignedTopics(&g)) != nil:
			g = refused(g.Group, errHiddenTopics)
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
	return once(topics)
}
