package groups

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/group/streams"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// StreamsGroupHeartbeat serves the API, and has the group's internal topics created in the client's name.
func (h *Handlers) StreamsGroupHeartbeat(ctx context.Context, rc *request.Context, req *kmsg.StreamsGroupHeartbeatRequest) (*kmsg.StreamsGroupHeartbeatResponse, error) {
	if err := h.offers("streams", metadata.FeatureStreamsVersion); err != nil {
		return nil, err
	}
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	topics, err := streams.Topics(req.Topology)
	if err != nil {
		return nil, err
	}
	if err := mayKnow(rc, topics); err != nil {
		return nil, err
	}
	resp, missing := h.Groups.StreamsGroupHeartbeat(ctx, clientOf(rc), req)
	for i := range resp.Status {
		if s := &resp.Status[i]; s.StatusCode == streams.MissingInternalTopics {
			s.StatusDetail += h.createFor(rc, missing)
		}
	}
	return resp, nil
}

// createFor has topics created in the background, and tells what keeps them from coming, if anything.
func (h *Handlers) createFor(rc *request.Context, topics []kmsg.CreateTopicsRequestTopic) (trouble string) {
	if !rc.Allows(kmsg.ACLOperationCreate, request.Cluster) {
		for _, t := range topics {
			if rc.Authorize(kmsg.ACLOperationCreate, request.Topic(t.Topic)) != nil {
				return fmt.Sprintf("; the client may not create %s. Allow it to CREATE topics that begin with its application.id.", t.Topic)
			}
		}
	}
	if err := h.RequestTopics(rc.Caller(), topics); err != nil {
		return "; " + err.Error()
	}
	return ""
}

// descriptionNotStored is all that is known of the description of a topology (KIP-1331): keeping it takes a Java plugin.
const descriptionNotStored = 1

// StreamsGroupDescribe serves the API.
func (h *Handlers) StreamsGroupDescribe(ctx context.Context, rc *request.Context, req *kmsg.StreamsGroupDescribeRequest) (*kmsg.StreamsGroupDescribeResponse, error) {
	if err := h.offers("streams", metadata.FeatureStreamsVersion); err != nil {
		return nil, err
	}
	refused := func(id string, err error) kmsg.StreamsGroupDescribeResponseGroup {
		d := kmsg.NewStreamsGroupDescribeResponseGroup()
		d.Group, d.ErrorCode, d.ErrorMessage = id, protocol.Code(err), protocol.Message(err)
		return d
	}
	ids, described := describable(rc, req.Groups, refused)
	for _, d := range h.Groups.StreamsGroupDescribe(ctx, ids) {
		if d.ErrorCode == 0 && mayKnow(rc, topicsOf(d.Topology)) != nil {
			d = refused(d.Group, errHiddenTopics)
		}
		if d.ErrorCode == 0 && req.IncludeAuthorizedOperations {
			d.AuthorizedOperations = rc.AuthorizedOperations(request.Group(d.Group))
		}
		if d.ErrorCode == 0 && req.IncludeTopologyDescription {
			d.TopologyDescriptionStatus = descriptionNotStored
		}
		described = append(described, d)
	}
	return &kmsg.StreamsGroupDescribeResponse{Version: req.Version, Groups: described}, nil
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
