package groups

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// authorizeShareGroup returns an error unless share groups are enabled and the client may perform op on the group.
func (h *Handlers) authorizeShareGroup(rc *request.Context, op kmsg.ACLOperation, id string) error {
	if err := h.checkFeature(metadata.FeatureShareVersion); err != nil {
		return err
	}
	return rc.Authorize(op, request.Group(id))
}

// ShareGroupHeartbeat authorizes a heartbeat of a share group member and passes it to the group coordinator (KIP-932).
func (h *Handlers) ShareGroupHeartbeat(
	ctx context.Context, rc *request.Context, req *kmsg.ShareGroupHeartbeatRequest,
) (*kmsg.ShareGroupHeartbeatResponse, error) {
	if err := h.authorizeShareGroup(rc, kmsg.ACLOperationRead, req.GroupID); err != nil {
		return nil, err
	}
	if err := authorizeDescribeTopics(rc, req.SubscribedTopicNames); err != nil {
		return nil, err
	}
	return h.Groups.ShareGroupHeartbeat(ctx, clientOf(rc), req), nil
}

// ShareGroupDescribe describes share groups. The client must be allowed to describe each group and its assigned topics.
func (h *Handlers) ShareGroupDescribe(
	ctx context.Context, rc *request.Context, req *kmsg.ShareGroupDescribeRequest,
) (*kmsg.ShareGroupDescribeResponse, error) {
	if err := h.checkFeature(metadata.FeatureShareVersion); err != nil {
		return nil, err
	}
	failed := func(id string, err error) kmsg.ShareGroupDescribeResponseGroup {
		d := kmsg.NewShareGroupDescribeResponseGroup()
		d.GroupID = id
		d.ErrorCode = protocol.Code(err)
		d.ErrorMessage = protocol.Message(err)
		return d
	}
	ids, described := filterDescribable(rc, req.GroupIDs, failed)
	for _, d := range h.Groups.ShareGroupDescribe(ctx, ids) {
		var topics []string
		for _, m := range d.Members {
			for _, t := range m.Assignment.TopicPartitions {
				topics = append(topics, t.Topic)
			}
		}
		if authorizeDescribeTopics(rc, dedup(topics)) != nil {
			d = failed(d.GroupID, errUnauthorizedTopics)
		}
		if d.ErrorCode == 0 && req.IncludeAuthorizedOperations {
			d.AuthorizedOperations = rc.AuthorizedOperations(request.Group(d.GroupID))
		}
		described = append(described, d)
	}
	return &kmsg.ShareGroupDescribeResponse{Version: req.Version, Groups: described}, nil
}
