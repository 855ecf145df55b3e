package groups

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/group/common"
	"moldau.dev/moldau/broker/internal/coordinator/group/share"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// codeAndMessage returns the error code and message for err. In the share group offset APIs, every error has a message.
func codeAndMessage(err error) (int16, *string) {
	if err == nil {
		return 0, nil
	}
	code := protocol.Code(err)
	return code, cmp.Or(protocol.Message(err), &kerr.TypedErrorForCode(code).Description)
}

// DescribeShareGroupOffsets returns the start offsets and lag of share groups. A group that is listed twice is
// described only once.
func (h *Handlers) DescribeShareGroupOffsets(
	ctx context.Context, rc *request.Context, req *kmsg.DescribeShareGroupOffsetsRequest,
) (*kmsg.DescribeShareGroupOffsetsResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeShareGroupOffsetsResponse)
	seen := map[string]bool{}
	for _, requested := range req.Groups {
		if seen[requested.GroupID] {
			continue
		}
		seen[requested.GroupID] = true
		g := kmsg.DescribeShareGroupOffsetsResponseGroup{GroupID: requested.GroupID}
		err := h.authorizeShareGroup(rc, kmsg.ACLOperationDescribe, g.GroupID)
		var origins map[common.Partition]share.Origin
		if err == nil && requested.Topics == nil {
			var scope observed.Scope
			var partitions common.Assignment
			partitions, origins, err = h.Groups.SharePartitions(ctx, g.GroupID)
			requested.Topics, scope.HasHiddenTopics = h.describableTopics(rc, partitions)
			scope.ReadsAborted = h.ShareIsolation(g.GroupID) == replica.ReadUncommitted
			addScope(&requested.UnknownTags, &g.UnknownTags, scope)
		}
		g.ErrorCode, g.ErrorMessage = codeAndMessage(err)
		if err == nil {
			g.Topics = h.shareOffsets(ctx, rc, &requested)
		}
		for _, t := range g.Topics {
			for i, p := range t.Partitions {
				if origins[common.Partition{TopicID: t.TopicID, Index: p.Partition}].IsCopy {
					t.Partitions[i].UnknownTags.Set(extension.MirroredOffsetTag, nil)
				}
			}
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

// describableTopics returns the topics of a share group's partitions that the client may describe.
func (h *Handlers) describableTopics(
	rc *request.Context, partitions common.Assignment,
) (topics []kmsg.DescribeShareGroupOffsetsRequestGroupTopic, hasHidden bool) {
	for topicID, indexes := range partitions.Topics() {
		topic := h.Image().TopicByID(topicID)
		if topic != nil && rc.Allows(kmsg.ACLOperationDescribe, request.Topic(topic.Name)) {
			topics = append(topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{
				Topic:      topic.Name,
				Partitions: indexes,
			})
		} else if topic != nil {
			hasHidden = true
		}
	}
	return topics, hasHidden
}

type shareOffset = kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition

func (h *Handlers) shareOffsets(
	ctx context.Context, rc *request.Context, requested *kmsg.DescribeShareGroupOffsetsRequestGroup,
) []kmsg.DescribeShareGroupOffsetsResponseGroupTopic {
	image, existing := h.Image(), map[common.Partition]kafka.TopicPartition{}
	topics := make([]kmsg.DescribeShareGroupOffsetsResponseGroupTopic, len(requested.Topics))
	for i, t := range requested.Topics {
		topics[i].Topic = t.Topic
		topic, none := image.Topic(t.Topic), shareOffset{StartOffset: -1, Lag: -1}
		none.ErrorCode, none.ErrorMessage = codeAndMessage(rc.Authorize(kmsg.ACLOperationDescribe,
			request.Topic(t.Topic)))
		known := none.ErrorCode == 0 && topic != nil
		if known {
			topics[i].TopicID = topic.ID
		}
		for _, none.Partition = range t.Partitions {
			topics[i].Partitions = append(topics[i].Partitions, none)
			if known && topic.Partition(none.Partition) != nil {
				existing[common.Partition{
					TopicID: topic.ID,
					Index:   none.Partition,
				}] = kafka.TopicPartition{Topic: t.Topic, Partition: none.Partition}
			}
		}
	}
	progress := h.shareProgress(ctx, requested.GroupID, existing)
	for _, t := range topics {
		for i, p := range t.Partitions {
			if offset, ok := progress[common.Partition{TopicID: t.TopicID, Index: p.Partition}]; ok {
				t.Partitions[i] = offset
			}
		}
	}
	return topics
}

// shareProgress returns the start offset and lag of each share partition (KIP-1226). The lag is the number of records
// at or after the start offset whose delivery is not complete.
//
// Differs from Kafka: if the share coordinator is unavailable, DescribeShareGroupOffsets returns the error. Kafka
// responds as if the group had no offset.
func (h *Handlers) shareProgress(
	ctx context.Context, id string, partitions map[common.Partition]kafka.TopicPartition,
) map[common.Partition]shareOffset {
	summaries := h.Groups.ShareSummaries(ctx, id, common.NewAssignment(slices.Collect(maps.Keys(partitions))))
	var started []kafka.TopicPartition
	for p, s := range summaries {
		if s.ErrorCode == 0 && s.StartOffset >= 0 && s.DeliveryCompleteCount >= 0 {
			started = append(started, partitions[p])
		}
	}
	ends := h.fetchEndOffsets(ctx, started)
	progress := map[common.Partition]shareOffset{}
	for p, s := range summaries {
		o := shareOffset{Partition: p.Index, StartOffset: s.StartOffset, LeaderEpoch: s.LeaderEpoch, Lag: -1}
		switch end, requested := ends[partitions[p]]; {
		case s.ErrorCode != 0:
			o.StartOffset = -1
			o.ErrorCode = s.ErrorCode
			o.ErrorMessage = s.ErrorMessage
		case end.err != nil:
			o.ErrorCode, o.ErrorMessage = codeAndMessage(end.err)
		case requested:
			o.Lag = max(int64(end.highWatermark)-s.StartOffset-int64(s.DeliveryCompleteCount), 0)
		}
		progress[p] = o
	}
	return progress
}

// resolveReadableTopic returns the named topic, or an error if the client may not read it or it does not exist.
func (h *Handlers) resolveReadableTopic(rc *request.Context, name string) (*metadata.Topic, error) {
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Topic(name)); err != nil {
		return nil, err
	}
	if topic := h.Image().Topic(name); topic != nil {
		return topic, nil
	}
	return nil, kerr.UnknownTopicOrPartition
}

// AlterShareGroupOffsets sets the start offsets of a share group.
//
// Differs from Kafka: AlterShareGroupOffsets does not reveal the ID of a topic to clients without permission on the
// topic. Kafka reveals the ID, and thus that the topic exists.
func (h *Handlers) AlterShareGroupOffsets(
	ctx context.Context, rc *request.Context, req *kmsg.AlterShareGroupOffsetsRequest,
) (*kmsg.AlterShareGroupOffsetsResponse, error) {
	if err := h.authorizeShareGroup(rc, kmsg.ACLOperationRead, req.GroupID); err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.AlterShareGroupOffsetsResponse)
	offsets := map[common.Partition]int64{}
	for _, t := range req.Topics {
		rt := kmsg.AlterShareGroupOffsetsResponseTopic{Topic: t.Topic}
		topic, topicErr := h.resolveReadableTopic(rc, t.Topic)
		if topicErr == nil {
			rt.TopicID = topic.ID
		}
		for _, p := range t.Partitions {
			rp := kmsg.AlterShareGroupOffsetsResponseTopicPartition{Partition: p.Partition}
			switch {
			case topicErr != nil:
				rp.ErrorCode, rp.ErrorMessage = codeAndMessage(topicErr)
			case topic.Partition(p.Partition) == nil:
				rp.ErrorCode, rp.ErrorMessage = codeAndMessage(kerr.UnknownTopicOrPartition)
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
				p.ErrorCode, p.ErrorMessage = codeAndMessage(outcome[common.Partition{
					TopicID: t.TopicID,
					Index:   p.Partition,
				}])
			}
		}
	}
	return resp, nil
}

// DeleteShareGroupOffsets deletes a share group's offsets for the requested topics.
func (h *Handlers) DeleteShareGroupOffsets(
	ctx context.Context, rc *request.Context, req *kmsg.DeleteShareGroupOffsetsRequest,
) (*kmsg.DeleteShareGroupOffsetsResponse, error) {
	if err := h.authorizeShareGroup(rc, kmsg.ACLOperationDelete, req.GroupID); err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.DeleteShareGroupOffsetsResponse)
	chosen := map[kafka.UUID]bool{}
	for _, t := range req.Topics {
		rt := kmsg.DeleteShareGroupOffsetsResponseTopic{Topic: t.Topic}
		topic, err := h.resolveReadableTopic(rc, t.Topic)
		rt.ErrorCode, rt.ErrorMessage = codeAndMessage(err)
		if err == nil {
			rt.TopicID = topic.ID
			chosen[topic.ID] = true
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
				t.TopicID = kafka.UUID{}
				err = kafka.Errorf(kerr.UnknownTopicOrPartition, "The group has no offsets for this topic.")
			}
			t.ErrorCode, t.ErrorMessage = codeAndMessage(err)
		}
	}
	return resp, nil
}
