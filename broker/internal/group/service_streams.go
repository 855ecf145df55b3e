package group

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/group/streams"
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

// StreamsGroupDescribe describes streams groups.
func (s *Service) StreamsGroupDescribe(ctx context.Context, ids []string) []kmsg.StreamsGroupDescribeResponseGroup {
	return describe(ctx, s, streams.Kind, ids, (*streams.Group).Describe,
		func(id string, err error) kmsg.StreamsGroupDescribeResponseGroup {
			d := kmsg.NewStreamsGroupDescribeResponseGroup()
			d.Group = id
			d.ErrorCode, d.ErrorMessage = s.codeAndMessage(kmsg.StreamsGroupDescribe, err)
			return d
		})
}
