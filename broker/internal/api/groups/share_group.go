package groups

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// mayShare reports whether there are share groups, and the client may do that to this one.
func (h *Handlers) mayShare(rc *request.Context, op kmsg.ACLOperation, id string) error {
	if err := h.needs(metadata.FeatureShareVersion); err != nil {
		return err
	}
	return rc.Authorize(op, request.Group(id))
}

// ShareGroupHeartbeat serves the API.
func (h *Handlers) ShareGroupHeartbeat(ctx context.Context, rc *request.Context, req *kmsg.ShareGroupHeartbeatRequest) (*kmsg.ShareGroupHeartbeatResponse, error) {
	if err := h.mayShare(rc, kmsg.ACLOperationRead, req.GroupID); err != nil {
		return nil, err
	}
	if err := mayKnow(rc, req.SubscribedTopicNames); err != nil {
		return nil, err
	}
	return h.Groups.ShareGroupHeartbeat(ctx, clientOf(rc), req), nil
}

// ShareGroupDescribe serves the API.
func (h *Handlers) ShareGroupDescribe(ctx context.Context, rc *request.Context, req *kmsg.ShareGroupDescribeRequest) (*kmsg.ShareGroupDescribeResponse, error) {
	if err := h.needs(metadata.FeatureShareVersion); err != nil {
		return nil, err
	}
	refused := func(id string, err error) kmsg.ShareGroupDescribeResponseGroup {
		d := kmsg.NewShareGroupDescribeResponseGroup()
		d.GroupID, d.ErrorCode, d.ErrorMessage = id, protocol.Code(err), protocol.Message(err)
		return d
	}
	ids, described := describable(rc, req.GroupIDs, refused)
	for _, d := range h.Groups.ShareGroupDescribe(ctx, ids) {
		var topics []string
		for _, m := range d.Members {
			for _, t := range m.Assignment.TopicPartitions {
				topics = append(topics, t.Topic)
			}
		}
		if mayKnow(rc, once(topics)) != nil {
			d = refused(d.GroupID, errHiddenTopics)
		}
		if d.ErrorCode == 0 && req.IncludeAuthorizedOperations {
			d.AuthorizedOperations = rc.AuthorizedOperations(request.Group(d.GroupID))
		}
		described = append(described, d)
	}
	return &kmsg.ShareGroupDescribeResponse{Version: req.Version, Groups: described}, nil
}
