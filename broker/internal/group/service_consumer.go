package group

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/group/consumer"
	"moldau.dev/moldau/broker/internal/group/modern"
	"moldau.dev/moldau/internal/kafka"
)

// ConsumerGroupHeartbeat serves the API, and takes the request over. If a regular expression is to
// be resolved it calls rights, whose result tells later, on another goroutine, which topics the
// client may describe.
func (s *Service) ConsumerGroupHeartbeat(
	ctx context.Context, c Client, req *kmsg.ConsumerGroupHeartbeatRequest, rights func() func(topic string) bool,
) *kmsg.ConsumerGroupHeartbeatResponse {
	resp := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
	if req.Version == 0 && req.MemberID == "" && (req.MemberEpoch == modern.JoinEpoch || req.MemberEpoch == modern.AwayEpoch) { // Before KIP-1082.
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
		refused := req.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
		refused.ErrorCode, refused.ErrorMessage = s.explain(kmsg.ConsumerGroupHeartbeat, err)
		return refused
	}
	if query != nil {
		offer(s.resolutions, resolution{query, rights()})
	}
	return resp
}

func newMemberID() string { return kafka.NewUUID().String() }

// resolution is a regular expression that waits for a background thread.
type resolution struct {
	*consumer.Query
	visible func(topic string) bool
}

// maxResolutions bounds those that wait. One that finds no room is asked for again.
const maxResolutions = 1024

// resolve is a background thread: with many topics a regular expression takes too long for an event loop.
func (s *Service) resolve(ctx context.Context) {
	running := func() bool { return ctx.Err() == nil }
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-s.resolutions:
			topics := r.Resolve(r.visible, running)
			if !running() {
				return
			}
			s.runtime.Submit(s.runtime.PartitionOf(r.Group), func(shard *Shard, now now) (result, error) {
				return shard.resolved(now, r.Query, topics)
			}, func(err error) {
				if err != nil {
					s.opts.Logger.Info("Could not store the topics of a regular expression; it is resolved again", "group", r.Group, "error", err)
				}
			})
		}
	}
}

// ConsumerGroupDescribe serves the API for distinct ids.
func (s *Service) ConsumerGroupDescribe(ctx context.Context, ids []string) []kmsg.ConsumerGroupDescribeResponseGroup {
	return describe(ctx, s, consumer.Kind, ids, (*consumer.Group).Describe, func(id string, err error) kmsg.ConsumerGroupDescribeResponseGroup {
		d := kmsg.NewConsumerGroupDescribeResponseGroup()
		d.Group = id
		d.ErrorCode, d.ErrorMessage = s.explain(kmsg.ConsumerGroupDescribe, err)
		return d
	})
}
