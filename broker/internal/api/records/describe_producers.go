package records

import (
	"context"
	"iter"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// DescribeProducers returns the active producers of partitions (KIP-664).
//
// Differs from Kafka: a partition that is listed twice in DescribeProducers is described only once, because it can have
// thousands of producers and a request can list it a million times.
func (h *Handlers) DescribeProducers(
	ctx context.Context, rc *request.Context, req *kmsg.DescribeProducersRequest,
) (*kmsg.DescribeProducersResponse, error) {
	resp := req.ResponseKind().(*kmsg.DescribeProducersResponse)
	seen := make(map[kafka.TopicPartition]bool)
	var queues map[kafka.TopicPartition]*observed.Queue
	isolation := replica.ReadCommitted // The broker does not know the isolation level of a consumer group.
	group, ok := observed.Get[observed.ShareGroup](&req.UnknownTags)
	if ok && rc.Allows(kmsg.ACLOperationDescribe, request.Group(string(group))) {
		queues = h.Shares.Observe(ctx, string(group), readablePartitions(rc, req))
		isolation = h.Shares.Isolation(string(group))
	}
	for _, t := range req.Topics {
		topic := kmsg.NewDescribeProducersResponseTopic()
		topic.Topic = t.Topic
		topicErr := rc.Authorize(kmsg.ACLOperationRead, request.Topic(t.Topic))
		if topicErr == nil {
			topicErr = kafka.ValidateTopicName(t.Topic)
		}
		var deadLetterProblem string
		if queues != nil && rc.Allows(kmsg.ACLOperationDescribeConfigs, request.Group(string(group))) {
			deadLetterProblem = h.Shares.DeadLetterProblem(string(group), t.Topic)
		}
		fromOffsets, requested := observed.Get[observed.PartitionOffsets](&t.UnknownTags)
		for _, p := range t.Partitions {
			tp := kafka.TopicPartition{Topic: t.Topic, Partition: p}
			if !seen[tp] {
				seen[tp] = true
				result := h.describeProducers(tp, topicErr)
				if requested && topicErr == nil {
					from := kafka.Offset(fromOffsets[p])
					h.addDiagnostics(rc, tp, from, isolation, queues[tp], deadLetterProblem, &result.UnknownTags)
				}
				topic.Partitions = append(topic.Partitions, result)
			}
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp, nil
}

// readablePartitions yields the partitions of a request that the client may read.
func readablePartitions(rc *request.Context, req *kmsg.DescribeProducersRequest) iter.Seq[kafka.TopicPartition] {
	return func(yield func(kafka.TopicPartition) bool) {
		for _, t := range req.Topics {
			allowed := rc.Allows(kmsg.ACLOperationRead, request.Topic(t.Topic))
			for _, p := range t.Partitions {
				if allowed && !yield(kafka.TopicPartition{Topic: t.Topic, Partition: p}) {
					return
				}
			}
		}
	}
}

func (h *Handlers) describeProducers(tp kafka.TopicPartition, err error) kmsg.DescribeProducersResponseTopicPartition {
	result := kmsg.NewDescribeProducersResponseTopicPartition()
	result.Partition = tp.Partition
	if err == nil {
		producers, lookupErr := h.Replicas.ActiveProducers(tp)
		err = lookupErr
		for _, p := range producers {
			active := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
			active.ProducerID = int64(p.ProducerID)
			active.ProducerEpoch = int32(p.ProducerEpoch)
			active.LastSequence = p.LastSequence
			active.LastTimestamp = p.LastTimestamp
			active.CoordinatorEpoch = p.CoordinatorEpoch
			active.CurrentTxnStartOffset = int64(p.CurrentTxnFirstOffset)
			result.ActiveProducers = append(result.ActiveProducers, active)
		}
	}
	result.ErrorCode = h.codeOf(kmsg.DescribeProducers, tp, err)
	result.ErrorMessage = protocol.Message(err)
	return result
}

// addDiagnostics adds information about the consumers that fetch from the local replica to the DescribeProducers
// response. This also applies to follower replicas, because consumers can fetch from followers.
//
// Differs from Kafka: a client can set a tagged field in DescribeProducers to ask which consumers fetch from a
// partition. `moldau groups explain` uses this.
func (h *Handlers) addDiagnostics(
	rc *request.Context, tp kafka.TopicPartition, from kafka.Offset, isolation replica.Isolation,
	queue *observed.Queue, deadLetterProblem string, tags *kmsg.Tags,
) {
	r, err := h.Replicas.Replica(tp)
	if err != nil || r.Log().Offline() != nil {
		return
	}
	if queue != nil {
		from = kafka.Offset(queue.StartOffset)
	}
	seen := r.Observe(from, isolation)
	seen.Queue = queue
	seen.DeadLetterProblem = deadLetterProblem
	if !rc.Allows(kmsg.ACLOperationDescribeConfigs, request.Topic(tp.Topic)) {
		seen.Retention = observed.Retention{}
	}
	observed.Put(tags, seen)
}
