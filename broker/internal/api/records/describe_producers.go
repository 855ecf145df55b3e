package records

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// DescribeProducers lists the producers that partitions remember (KIP-664).
//
// Differs from Kafka: a partition that is named twice is answered once. It may remember
// thousands, and a request name it a million times.
func (h *Handlers) DescribeProducers(_ context.Context, rc *request.Context, req *kmsg.DescribeProducersRequest) (*kmsg.DescribeProducersResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
	seen := make(map[kafka.TopicPartition]bool)
	var queues map[kafka.TopicPartition]*observed.Queue
	if group, ok := observed.Get[observed.ShareGroup](&req.UnknownTags); ok && rc.Allows(kmsg.ACLOperationDescribe, request.Group(string(group))) {
		queues = h.Shares.Observe(string(group))
	}
	for _, t := range req.Topics {
		topic := kmsg.NewDescribeProducersResponseTopic()
		topic.Topic = t.Topic
		refused := rc.Authorize(kmsg.ACLOperationRead, request.Topic(t.Topic))
		if refused == nil {
			refused = kafka.ValidateTopicName(t.Topic)
		}
		ask, asked := observed.Get[observed.Ask](&t.UnknownTags)
		for _, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: t.Topic, Partition: p}
			if !seen[tp] {
				seen[tp] = true
				answer := h.describeProducers(tp, refused)
				if asked && refused == nil {
					h.observe(rc, tp, kafka.Offset(ask[p]), queues[tp], &answer.UnknownTags)
				}
				topic.Partitions = append(topic.Partitions, answer)
			}
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp, nil
}

func (h *Handlers) describeProducers(tp kafka.TopicPartition, err error) kmsg.DescribeProducersResponseTopicPartition {
	answer := kmsg.NewDescribeProducersResponseTopicPartition()
	answer.Partition = tp.Partition
	if err == nil {
		producers, lookupErr := h.Replicas.ActiveProducers(tp)
		err = lookupErr
		for _, p := range producers {
			active := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
			active.ProducerID, active.ProducerEpoch = int64(p.ProducerID), int32(p.ProducerEpoch)
			active.LastSequence, active.LastTimestamp = p.LastSequence, p.LastTimestamp
			active.CoordinatorEpoch, active.CurrentTxnStartOffset = p.CoordinatorEpoch, int64(p.CurrentTxnFirstOffset)
			answer.ActiveProducers = append(answer.ActiveProducers, active)
		}
	}
	answer.ErrorCode, answer.ErrorMessage = h.codeOf(kmsg.DescribeProducers, tp, err), protocol.Message(err)
	return answer
}

// observe adds what this node's replica has seen of consumers; a follower's too, since they may read there.
//
// Differs from Kafka: a client that asks for it in a tagged field is told who fetches from a
// partition, for `moldau groups explain`.
func (h *Handlers) observe(rc *request.Context, tp kafka.TopicPartition, from kafka.Offset, queue *observed.Queue, tags *kmsg.Tags) {
	r, err := h.Replicas.Replica(tp)
	if err != nil || r.Log().Offline() != nil {
		return
	}
	if queue != nil {
		from = kafka.Offset(queue.StartOffset)
	}
	seen := r.Observe(from)
	seen.Queue = queue
	if !rc.Allows(kmsg.ACLOperationDescribeConfigs, request.Topic(tp.Topic)) {
		seen.Retention = observed.Retention{}
	}
	observed.Put(tags, seen)
}
