package topics

import (
	"context"
	"iter"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// DescribeTopicPartitions describes topics in name order. It returns a limited number of partitions per response, and a
// cursor for the next page (KIP-966).
func (h *Handlers) DescribeTopicPartitions(
	_ context.Context, rc *request.Context, req *kmsg.DescribeTopicPartitionsRequest,
) (*kmsg.DescribeTopicPartitionsResponse, error) {
	image := h.Image()
	all := len(req.Topics) == 0
	isAtCursor := func(t kmsg.DescribeTopicPartitionsRequestTopic) bool { return t.Topic == req.Cursor.Topic }
	if c := req.Cursor; c != nil {
		isTopicRequested := all || slices.ContainsFunc(req.Topics, isAtCursor)
		if c.Partition < 0 || !isTopicRequested {
			return nil, kerr.InvalidRequest
		}
	}
	resp := req.ResponseKind().(*kmsg.DescribeTopicPartitionsResponse)
	remaining := max(min(h.MaxPartitions, int(req.ResponsePartitionLimit)), 1)
	for name := range requestedNames(image, req) {
		if all && !rc.Allows(kmsg.ACLOperationDescribe, request.Topic(name)) {
			continue
		}
		if remaining == 0 {
			// The response has reached its partition limit. Set the pagination cursor to partition 0 of the next topic,
			// whether or not that topic exists.
			resp.NextCursor = cursorAt(name, 0)
			break
		}
		start := int32(0)
		if req.Cursor != nil && req.Cursor.Topic == name {
			start = req.Cursor.Partition
		}
		t, next := describeTopic(image, rc, name, start, remaining)
		if all && t.ErrorCode != 0 {
			continue
		}
		resp.Topics = append(resp.Topics, t)
		remaining -= len(t.Partitions)
		if next >= 0 {
			resp.NextCursor = cursorAt(name, next)
			break
		}
	}
	return resp, nil
}

func cursorAt(topic string, partition int32) *kmsg.DescribeTopicPartitionsResponseNextCursor {
	c := kmsg.NewDescribeTopicPartitionsResponseNextCursor()
	c.Topic = topic
	c.Partition = partition
	return &c
}

// requestedNames yields the sorted, distinct names of the requested topics, starting at the cursor.
func requestedNames(image *metadata.Image, req *kmsg.DescribeTopicPartitionsRequest) iter.Seq[string] {
	from := ""
	if req.Cursor != nil {
		from = req.Cursor.Topic
	}
	if len(req.Topics) == 0 {
		return func(yield func(string) bool) {
			for topic := range image.TopicsFrom(from) {
				if !yield(topic.Name) {
					return
				}
			}
		}
	}
	var names []string
	for _, t := range req.Topics {
		if t.Topic >= from {
			names = append(names, t.Topic)
		}
	}
	sorts.Sort(names)
	return slices.Values(slices.Compact(names))
}

// describeTopic describes up to limit partitions of a topic, beginning at start. next is the first omitted partition,
// or -1 if there is none.
func describeTopic(
	image *metadata.Image, rc *request.Context, name string, start int32, limit int,
) (t kmsg.DescribeTopicPartitionsResponseTopic, next int32) {
	t = kmsg.NewDescribeTopicPartitionsResponseTopic()
	t.Topic = &name
	if err := rc.Authorize(kmsg.ACLOperationDescribe, request.Topic(name)); err != nil {
		t.ErrorCode = protocol.Code(err)
		return t, -1
	}
	t.IsInternal = kafka.IsCoordinatorTopic(name)
	t.AuthorizedOperations = rc.AuthorizedOperations(request.Topic(name))
	topic := image.Topic(name)
	if topic == nil {
		t.ErrorCode = kerr.UnknownTopicOrPartition.Code
		if kafka.ValidateTopicName(name) != nil {
			t.ErrorCode = kerr.InvalidTopicException.Code
		}
		return t, -1
	}
	t.TopicID = topic.ID
	end := int32(min(int64(topic.NumPartitions()), int64(start)+int64(limit)))
	for id := start; id < end; id++ {
		partition := topic.Partition(id)
		if partition == nil {
			continue
		}
		p := kmsg.NewDescribeTopicPartitionsResponseTopicPartition()
		p.Partition = id
		p.LeaderID = -1
		p.LeaderEpoch = int32(partition.LeaderEpoch)
		if leader := image.Broker(partition.Leader); leader != nil && hasListener(leader, rc.Listener) {
			p.LeaderID = int32(partition.Leader)
		}
		p.Replicas = int32s(partition.Replicas)
		p.ISR = int32s(partition.ISR)
		p.EligibleLeaderReplicas = int32s(partition.ELR)
		p.LastKnownELR = int32s(partition.LastKnownELR)
		if partition.Leader == kafka.NoNode {
			// Differs from Kafka: for a leaderless partition, LastKnownELR in DescribeTopicPartitions lists every
			// replica that the controller may wait for before it elects a new leader. Kafka lists only the last leader.
			for _, id := range partition.RecoveryCandidates() {
				if !slices.Contains(partition.LastKnownELR, id) && !slices.Contains(partition.ELR, id) {
					p.LastKnownELR = append(p.LastKnownELR, int32(id))
				}
			}
		}
		p.OfflineReplicas = offlineReplicas(image, rc.Listener, partition)
		t.Partitions = append(t.Partitions, p)
	}
	if int(end) < topic.NumPartitions() {
		return t, end
	}
	return t, -1
}
