package records

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/routing"
	"moldau.dev/moldau/internal/kafka"
)

// OffsetForLeaderEpoch returns the end offsets of leader epochs, which consumers and followers use to detect log
// truncation (KIP-320, KIP-279).
func (h *Handlers) OffsetForLeaderEpoch(
	ctx context.Context, rc *request.Context, req *kmsg.OffsetForLeaderEpochRequest,
) (*kmsg.OffsetForLeaderEpochResponse, error) {
	resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	everything := rc.Allows(kmsg.ACLOperationClusterAction, request.Cluster)
	for _, t := range req.Topics {
		topic := kmsg.NewOffsetForLeaderEpochResponseTopic()
		topic.Topic = t.Topic
		var authErr error
		if !everything {
			authErr = rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(t.Topic))
		}
		for _, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			epoch := kafka.NoLeaderEpoch
			end := kafka.UnknownOffset
			err := authErr
			if authErr == nil {
				epoch, end, err = h.Replicas.EpochEnd(tp, kafka.LeaderEpoch(p.CurrentLeaderEpoch),
					kafka.LeaderEpoch(p.LeaderEpoch))
			}
			result := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			result.Partition = p.Partition
			result.ErrorCode = h.codeOf(kmsg.OffsetForLeaderEpoch, tp, err)
			result.LeaderEpoch = int32(epoch)
			result.EndOffset = int64(end)
			topic.Partitions = append(topic.Partitions, result)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	routing.OffsetForLeaderEpoch.Complete(ctx, h.Router, rc, req, resp)
	return resp, nil
}
