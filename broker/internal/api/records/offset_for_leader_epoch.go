package records

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka"
)

// OffsetForLeaderEpoch tells where leader epochs end, so that consumers and
// followers notice that a log was truncated (KIP-320, KIP-279).
func (h *Handlers) OffsetForLeaderEpoch(_ context.Context, rc *request.Context, req *kmsg.OffsetForLeaderEpochRequest) (*kmsg.OffsetForLeaderEpochResponse, error) {
	resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	everything := rc.Allows(kmsg.ACLOperationClusterAction, request.Cluster)
	for _, t := range req.Topics {
		topic := kmsg.NewOffsetForLeaderEpochResponseTopic()
		topic.Topic = t.Topic
		var refused error
		if !everything {
			refused = rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(t.Topic))
		}
		for _, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			epoch, end, err := kafka.NoLeaderEpoch, kafka.UnknownOffset, refused
			if refused == nil {
				epoch, end, err = h.Replicas.EpochEnd(tp, kafka.LeaderEpoch(p.CurrentLeaderEpoch), kafka.LeaderEpoch(p.LeaderEpoch))
			}
			answer := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
			answer.Partition, answer.ErrorCode = p.Partition, h.codeOf(kmsg.OffsetForLeaderEpoch, tp, err)
			answer.LeaderEpoch, answer.EndOffset = int32(epoch), int64(end)
			topic.Partitions = append(topic.Partitions, answer)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp, nil
}
