package groups

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// OffsetCommit commits a group's offsets. Topics are identified by name, or by ID from version 10 on (KIP-848). Unknown
// partitions fail individually, and the remaining offsets are committed.
func (h *Handlers) OffsetCommit(
	ctx context.Context, rc *request.Context, req *kmsg.OffsetCommitRequest,
) (*kmsg.OffsetCommitResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	image := h.Image()
	resp := req.ResponseKind().(*kmsg.OffsetCommitResponse)
	known := *req
	known.Topics = nil
	var responseIndexes []int // responseIndexes maps each known topic to its index in resp.Topics.
	for _, t := range req.Topics {
		topic, err := topicOf(image, req.Version >= 10, t.Topic, t.TopicID)
		if topic != nil && len(t.Partitions) == 0 {
			continue // Kafka omits a known topic without partitions from the response, but includes an unknown one.
		}
		rt := kmsg.NewOffsetCommitResponseTopic()
		rt.Topic = t.Topic
		rt.TopicID = t.TopicID
		kt := kmsg.NewOffsetCommitRequestTopic()
		if topic != nil {
			rt.Topic = topic.Name
			rt.TopicID = topic.ID
			kt.Topic = topic.Name
			kt.TopicID = topic.ID
		}
		if err != kerr.UnknownTopicID && rc.Authorize(kmsg.ACLOperationRead, request.Topic(rt.Topic)) != nil {
			err = kerr.TopicAuthorizationFailed
		}
		for _, p := range t.Partitions {
			code := err
			if code == nil && topic.Partition(p.Partition) == nil {
				code = kerr.UnknownTopicOrPartition
			}
			if code == nil {
				kt.Partitions = append(kt.Partitions, p)
				continue
			}
			rp := kmsg.NewOffsetCommitResponseTopicPartition()
			rp.Partition = p.Partition
			rp.ErrorCode = code.Code
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
		if len(kt.Partitions) > 0 {
			known.Topics = append(known.Topics, kt)
			responseIndexes = append(responseIndexes, len(resp.Topics)-1)
		}
	}
	if len(known.Topics) > 0 {
		for i, t := range h.Groups.OffsetCommit(ctx, &known).Topics {
			rt := &resp.Topics[responseIndexes[i]]
			rt.Partitions = append(rt.Partitions, t.Partitions...)
		}
	}
	return resp, nil
}

// topicOf resolves a topic by id or by name.
func topicOf(image *metadata.Image, byID bool, name string, id kafka.UUID) (*metadata.Topic, *kerr.Error) {
	if byID {
		if topic := image.TopicByID(id); topic != nil {
			return topic, nil
		}
		return nil, kerr.UnknownTopicID
	}
	if topic := image.Topic(name); topic != nil {
		return topic, nil
	}
	return nil, kerr.UnknownTopicOrPartition
}
