package group

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/consumer"
	"moldau.dev/moldau/internal/kafka"
)

// ConsumerGroupHeartbeat handles a ConsumerGroupHeartbeat request and takes ownership of req. If a regular expression
// must be resolved, it calls topicFilter. The returned function reports whether the client may describe a topic, and is
// called later on another goroutine.
func (s *Service) ConsumerGroupHeartbeat(
	ctx context.Context, c Client, req *kmsg.ConsumerGroupHeartbeatRequest, topicFilter func() func(topic string) bool,
) *kmsg.ConsumerGroupHeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	if req.Version == 0 && req.MemberID == "" &&
		(req.MemberEpoch == common.JoinEpoch || req.MemberEpoch == common.StaticLeaveEpoch) {
		// Before KIP-1082, the coordinator generated the member ID.
		req.MemberID = newMemberID()
	}
	var query *consumer.Query
	h, err := consumer.NewHeartbeat(c, req, s.opts.Config().Broker.GroupConsumerAssignors)
	if err == nil {
		err = s.decide(ctx, req.Group, func(shard *Shard, now now) (err error) {
			query, err = shard.consumerHeartbeat(now, h, resp)
			return err
		})
	}
	if err != nil {
		return errorResponseWithMessage[*kmsg.ConsumerGroupHeartbeatResponse](s, req, err)
	}
	if query != nil {
		s.resolver.add(resolution{query, topicFilter()})
	}
	return resp
}

func newMemberID() string { return kafka.NewUUID().String() }

// storeResolved stores the topics that a group's regular expression matched. If the write fails, the next heartbeat
// starts the matching again.
func (s *Service) storeResolved(q *consumer.Query, done func()) {
	s.runtime.Submit(s.runtime.PartitionOf(q.Group),
		func(shard *Shard, now now) (result, error) { return shard.storeResolvedRegex(now, q) }, func(err error) {
			done()
			if errors.Is(err, kerr.MessageTooLarge) {
				s.opts.Logger.Warn("A regular expression matches more topics than can be stored",
					"group", q.Group, "error", err)
			}
		})
}

// ConsumerGroupDescribe describes consumer groups. The IDs must be distinct.
func (s *Service) ConsumerGroupDescribe(ctx context.Context, ids []string) []kmsg.ConsumerGroupDescribeResponseGroup {
	return describe(ctx, s, consumer.Kind, ids, (*consumer.Group).Describe,
		func(id string, err error) kmsg.ConsumerGroupDescribeResponseGroup {
			d := kmsg.NewConsumerGroupDescribeResponseGroup()
			d.Group = id
			d.ErrorCode, d.ErrorMessage = s.codeAndMessage(kmsg.ConsumerGroupDescribe, err)
			return d
		})
}
