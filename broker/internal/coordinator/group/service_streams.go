package group

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/streams"
	"moldau.dev/moldau/internal/kafka"
)

// StreamsGroupHeartbeat handles a StreamsGroupHeartbeat request. missing lists the internal topics that the group
// needs. The caller must create them and must not modify the slice.
func (s *Service) StreamsGroupHeartbeat(
	ctx context.Context, c Client, req *kmsg.StreamsGroupHeartbeatRequest,
) (_ *kmsg.StreamsGroupHeartbeatResponse, missing []kmsg.CreateTopicsRequestTopic) {
	var topics []kmsg.CreateTopicsRequestTopic
	resp := req.ResponseKind().(*kmsg.StreamsGroupHeartbeatResponse)
	err := streams.Validate(req)
	if err == nil {
		err = s.decide(ctx, req.Group, func(shard *Shard, now now) error {
			g, err := findOrCreate[*streams.Group](shard, streams.Kind, req.Group, req.MemberEpoch)
			if err == nil {
				topics, err = g.Heartbeat(now, c.ID, c.Host, req, resp)
			}
			return err
		})
	}
	if err != nil {
		return errorResponseWithMessage[*kmsg.StreamsGroupHeartbeatResponse](s, req, err), nil
	}
	return resp, topics
}

// StreamsGroupTopologyDescriptionUpdate stores the topology description that a member sends (KIP-1331).
func (s *Service) StreamsGroupTopologyDescriptionUpdate(
	ctx context.Context, req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest,
) *kmsg.StreamsGroupTopologyDescriptionUpdateResponse {
	if err := s.storeDescription(ctx, req); err != nil {
		return errorResponseWithMessage[*kmsg.StreamsGroupTopologyDescriptionUpdateResponse](s, req, err)
	}
	return req.ResponseKind().(*kmsg.StreamsGroupTopologyDescriptionUpdateResponse)
}

func (s *Service) storeDescription(ctx context.Context, req *kmsg.StreamsGroupTopologyDescriptionUpdateRequest) error {
	if s.opts.Config().Broker.GroupStreamsDescriptionPlugin == "" {
		return kafka.Errorf(kerr.UnsupportedVersion,
			"The broker has no streams group topology description plugin configured.")
	}
	description, err := streams.EncodeDescription(req)
	if err != nil {
		return err
	}
	return s.decide(ctx, req.Group, func(shard *Shard, now now) error {
		g, err := find[*streams.Group](shard, streams.Kind, req.Group)
		if err != nil {
			return err
		}
		return g.StoreDescription(now, req.MemberID, req.TopologyEpoch, description)
	})
}

// StreamsGroupDescribe describes streams groups.
func (s *Service) StreamsGroupDescribe(ctx context.Context, ids []string) []kmsg.StreamsGroupDescribeResponseGroup {
	return describeStreams(ctx, s, ids, (*streams.Group).Describe)
}

// StreamsGroupDescribeWithDescription is like StreamsGroupDescribe, but adds the topology descriptions. The caller may
// modify them.
func (s *Service) StreamsGroupDescribeWithDescription(
	ctx context.Context, ids []string,
) []kmsg.StreamsGroupDescribeResponseGroup {
	return describeStreams(ctx, s, ids, (*streams.Group).DescribeWithDescription)
}

func describeStreams(
	ctx context.Context, s *Service, ids []string,
	describeOne func(*streams.Group) kmsg.StreamsGroupDescribeResponseGroup,
) []kmsg.StreamsGroupDescribeResponseGroup {
	return describe(ctx, s, streams.Kind, ids, describeOne,
		func(id string, err error) kmsg.StreamsGroupDescribeResponseGroup {
			d := kmsg.NewStreamsGroupDescribeResponseGroup()
			d.Group = id
			d.ErrorCode, d.ErrorMessage = s.codeAndMessage(kmsg.StreamsGroupDescribe, err)
			return d
		})
}
