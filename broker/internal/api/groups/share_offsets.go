package groups

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/group/common"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// told gives code and message: in these APIs every error has both.
func told(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	code := protocol.Code(err)
	return code, cmp.Or(protocol.Message(err), &kerr.TypedErrorForCode(code).Description)
}

// DescribeShareGroupOffsets serves the API. A group named twice is described once.
func (h *Handlers) DescribeShareGroupOffsets(ctx context.Context, rc *request.Context, req *kmsg.DescribeShareGroupOffsetsRequest) (*kmsg.DescribeShareGroupOffsetsResponse, error) {
	resp, seen := req.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse), map[string]bool{}
	for _, asked := range req.Groups {
		if seen[asked.GroupID] {
			continue
		}
		seen[asked.GroupID] = true
		g := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: asked.GroupID}
		err := h.mayShare(rc, kmsg.ACLOperationDescribe, g.GroupID)
		if err == nil && asked.Topics == nil {
			asked.Topics, err = h.sharedTopics(ctx, rc, g.GroupID)
		}
		if g.ErrorCode, g.ErrorMessage = told(err); err == nil {
			g.Topics = h.shareOffsets(ctx, rc, &asked)
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

// sharedTopics returns those of a group that the client may know of.
func (h *Handlers) sharedTopics(ctx context.Context, rc *request.Context, id string) (topics []kmsg.DescribeShareGroupOffsetsRequestGroupTopic, err error) {
	partitions, err := h.Groups.SharePartitions(ctx, id)
	for topicID, indexes := range partitions.Topics() {
		if topic := h.Image().TopicByID(topicID); topic != nil && rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic.Name)) {
			topics = append(topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: topic.Name, Partitions: indexes})
		}
	}
	return topics, err
}

type shareOffset = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition

func (h *Handlers) shareOffsets(ctx context.Context, rc *request.Context, asked *kmsg.DescribeShareGroupOffsetsRequestGroup) []kmsg.DescribeShareGroupOffsetsResponseGroupTopic {
	image, existing := h.Image(), map[common.Partition]kafka.TopicPartition{}
	topics := make([]kmsg.DescribeShareGroupOffsetsResponseGroupTopic, len(asked.Topics))
	for i, t := range asked.Topics {
		topics[i].Topic = t.Topic
		topic, none := image.Topic(t.Topic), shareOffset{StartOffset: -1, Lag: -1}
		none.ErrorCode, none.ErrorMessage = told(rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(t.Topic)))
		known := none.ErrorCode == 0 && topic != nil
		if known {
			topics[i].TopicID = topic.ID
		}
		for _, none.Partition = range t.Partitions {
			topics[i].Partitions = append(topics[i].Partitions, none)
			if known && topic.Partition(none.Partition) != nil {
				existing[common.Partition{TopicID: topic.ID, Index: none.Partition}] = kafka.TopicPartition{Topic: t.Topic, Partition: none.Partition}
			}
		}
	}
	progress := h.shareProgress(ctx, asked.GroupID, existing)
	for _, t := range topics {
		for i, p := range t.Partitions {
			if offset, ok := progress[common.Partition{TopicID: t.TopicID, Index: p.Partition}]; ok {
				t.Partitions[i] = offset
			}
		}
	}
	return topics
}

// shareProgress gives start offsets and lag (KIP-1226): the records from there on that are not done with.
//
// Differs from Kafka: where the share coordinator cannot be asked DescribeShareGroupOffsets has the error.
// Kafka answers as if the group had no offset.
func (h *Handlers) shareProgress(ctx context.Context, id string, partitions map[common.Partition]kafka.TopicPartition) map[common.Partition]shareOffset {
	summaries := h.Groups.ShareSummaries(ctx, id, common.NewAssignment(slices.Collect(maps.Keys(partitions))))
	var begun []kafka.TopicPartition
	for p, s := range summaries {
		if s.ErrorCode == 0 && s.StartOffset >= 0 && s.DeliveryCompleteCount >= 0 {
			begun = append(begun, partitions[p])
		}
	}
	ends, progress := h.ends(ctx, begun), map[common.Partition]shareOffset{}
	for p, s := range summaries {
		o := shareOffset{Partition: p.Index, StartOffset: s.StartOffset, LeaderEpoch: s.LeaderEpoch, Lag: -1}
		switch end, asked := ends[partitions[p]]; {
		case s.ErrorCode != 0:
			o.StartOffset, o.ErrorCode, o.ErrorMessage = -1, s.ErrorCode, s.ErrorMessage
		case end.err != nil:
			o.ErrorCode, o.ErrorMessage = told(end.err)
		case asked:
			o.Lag = max(int64(end.highWatermark)-s.StartOffset-int64(s.DeliveryCompleteCount), 0)
		}
		progress[p] = o
	}
	return progress
}

// readable returns a topic that exists and that the client may read.
func (h *Handlers) readable(rc *request.Context, name string) (*metadata.Topic, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Topic(name)); err != nil {
		return nil, err
	}
	if topic := h.Image().Topic(name); topic != nil {
		return topic, nil
	}
	return nil, kerr.UnknownTopicOrPartition
}

// AlterShareGroupOffsets serves the API.
//
// Differs from Kafka: its AlterShareGroupOffsets tells the id of a topic, and so that it exists, to who has no right on it.
func (h *Handlers) AlterShareGroupOffsets(ctx context.Context, rc *request.Context, req *kmsg.AlterShareGroupOffsetsRequest) (*kmsg.AlterShareGroupOffsetsResponse, error) {
	if err := h.mayShare(rc, kmsg.ACLOperationRead, req.GroupID); err != nil {
		return nil, err
	}
	resp, offsets := req.ResponseKind().(*kmsg.AlterShareGroupOffsetsResponse), map[common.Partition]int64{}
	for _, t := range req.Topics {
		rt := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Topic}
		topic, refused := h.readable(rc, t.Topic)
		if refused == nil {
			rt.TopicID = topic.ID
		}
		for _, p := range t.Partitions {
			rp := kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition}
			switch {
			case refused != nil:
				rp.ErrorCode, rp.ErrorMessage = told(refused)
			case topic.Partition(p.Partition) == nil:
				rp.ErrorCode, rp.ErrorMessage = told(kerr.UnknownTopicOrPartition)
			default:
				offsets[common.Partition{TopicID: topic.ID, Index: p.Partition}] = max(p.StartOffset, -1)
			}
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	outcome, err := h.Groups.AlterShareOffsets(ctx, req.GroupID, offsets)
	if err != nil {
		return nil, err
	}
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; p.ErrorCode == 0 {
				p.ErrorCode, p.ErrorMessage = told(outcome[common.Partition{TopicID: t.TopicID, Index: p.Partition}])
			}
		}
	}
	return resp, nil
}

// DeleteShareGroupOffsets serves the API.
func (h *Handlers) DeleteShareGroupOffsets(ctx context.Context, rc *request.Context, req *kmsg.DeleteShareGroupOffsetsRequest) (*kmsg.DeleteShareGroupOffsetsResponse, error) {
	if err := h.mayShare(rc, kmsg.ACLOperationDelete, req.GroupID); err != nil {
		return nil, err
	}
	resp, chosen := req.ResponseKind().(*kmsg.DeleteShareGroupOffsetsResponse), map[kafka.UUID]bool{}
	for _, t := range req.Topics {
		rt := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic}
		topic, err := h.readable(rc, t.Topic)
		if rt.ErrorCode, rt.ErrorMessage = told(err); err == nil {
			rt.TopicID, chosen[topic.ID] = topic.ID, true
		}
		resp.Topics = append(resp.Topics, rt)
	}
	outcome, err := h.Groups.DeleteShareOffsets(ctx, req.GroupID, func(id kafka.UUID) bool { return chosen[id] })
	if err != nil {
		return nil, err
	}
	byTopic := map[kafka.UUID]error{}
	for p, err := range outcome {
		byTopic[p.TopicID] = cmp.Or(byTopic[p.TopicID], err)
	}
	for i := range resp.Topics {
		if t := &resp.Topics[i]; t.ErrorCode == 0 {
			err, had := byTopic[t.TopicID]
			if !had {
				t.TopicID, err = kafka.UUID{}, kafka.Errorf(kerr.UnknownTopicOrPartition, "The group has no offsets of this topic.")
			}
			t.ErrorCode, t.ErrorMessage = told(err)
		}
	}
	return resp, nil
}
