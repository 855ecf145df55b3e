package groups

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// checkConsumerProtocol refuses the APIs of KIP-848 where an operator has turned them off.
func (h *Handlers) checkConsumerProtocol() error {
	if h.Image().Feature(metadata.FeatureGroupVersion) < 1 || !h.Groups.Offers("consumer") {
		return kafka.Errorf(kerr.UnsupportedVersion, "The consumer protocol is turned off: set group.protocol=classic, "+
			"or give the cluster group.version 1 and leave group.coordinator.rebalance.protocols unset.")
	}
	return nil
}

// ConsumerGroupHeartbeat serves the API.
func (h *Handlers) ConsumerGroupHeartbeat(
	ctx context.Context, rc *request.Context, req *kmsg.ConsumerGroupHeartbeatRequest,
) (*kmsg.ConsumerGroupHeartbeatResponse, error) {
	if err := h.checkConsumerProtocol(); err != nil {
		return nil, err
	}
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	for _, topic := range req.SubscribedTopicNames {
		if err := rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(topic)); err != nil {
			return nil, err
		}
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
	if err := h.checkConsumerProtocol(); err != nil {
		return nil, err
	}
	refused := func(id string, err *kerr.Error, message *string) kmsg.ConsumerGroupDescribeResponseGroup {
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		g.Group, g.ErrorCode, g.ErrorMessage = id, err.Code, message
		return g
	}
	resp := req.ResponseKind().(*kmsg.ConsumerGroupDescribeResponse)
	ids, denied := splitGroups(rc, kmsg.ACLOperationDescribe, once(req.Groups))
	for _, id := range denied {
		resp.Groups = append(resp.Groups, refused(id, kerr.GroupAuthorizationFailed, nil))
	}
	for _, g := range h.Groups.ConsumerGroupDescribe(ctx, ids) {
		switch {
		case rc.Authorize(kmsg.ACLOperationDescribe, assignedTopics(&g)...) != nil:
			g = refused(g.Group, kerr.TopicAuthorizationFailed, new("The group has described topic(s) that the client is not authorized to describe."))
		case g.ErrorCode == 0 && req.IncludeAuthorizedOperations:
			g.AuthorizedOperations = rc.AuthorizedOperations(request.Group(g.Group))
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

func assignedTopics(g *kmsg.ConsumerGroupDescribeResponseGroup) (topics []request.Resource) {
	seen := make(map[string]bool)
	for _, m := range g.Members {
		for _, t := range slices.Concat(m.Assignment.TopicPartitions, m.TargetAssignment.TopicPartitions) {
			if !seen[t.Topic] {
				seen[t.Topic], topics = true, append(topics, request.Topic(t.Topic))
			}
		}
	}
	return topics
}
