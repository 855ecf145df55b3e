package records

import (
	"hash/maphash"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// retryWindow is the time after which a producer is assumed to have given up a rejected batch.
	retryWindow = 30 * time.Second
	// maxPendingRetries is the number of batches that a connection remembers.
	maxPendingRetries = 1024
)

// pendingRetries remembers the idempotent batches of one connection that were rejected with a retriable error, such as
// NOT_LEADER_OR_FOLLOWER just after the creation of a topic. The zero value is ready to use.
//
// A producer sends several batches before it reads the first response, and a log accepts any sequence number from a
// producer that it does not know. If the log accepted the second batch, the retry of the first would be out of order.
// Java would repeat it until it times out, and librdkafka would report a success for records that were never stored.
//
// Differs from Kafka: if a producer's first batch in a partition gets a retriable error, its later batches on that
// connection get NOT_ENOUGH_REPLICAS until it has sent the first one again, for up to 30 seconds. Kafka can append the
// later batches, and then never accepts the first.
type pendingRetries struct {
	// earliest holds the rejected batch with the lowest sequence number of each stream.
	earliest map[uint64]rejectedBatch
	sweptAt  time.Time
	// overflowedAt is the last time at which a rejected batch did not fit into earliest. For retryWindow after that,
	// every batch whose sequence number is above 0 is assumed to follow such a batch.
	overflowedAt time.Time
}

type rejectedBatch struct {
	sequence int32
	at       time.Time
}

var streamSeed = maphash.MakeSeed()

// sequenceOf returns the base sequence of a partition's batch, and a hash of its producer and partition. It uses the
// topic as the request names it, because this broker may not know the topic yet. ok is false unless the batch is
// idempotent.
func sequenceOf(t *kmsg.ProduceRequestTopic, index int) (stream uint64, sequence int32, ok bool) {
	b := record.Batch(t.Partitions[index].Records)
	if len(b) < record.HeaderSize || !b.HasProducerID() {
		return 0, 0, false
	}
	return maphash.Comparable(streamSeed, struct {
		topic     string
		topicID   kafka.UUID
		partition int32
		producer  kafka.ProducerID
		epoch     kafka.ProducerEpoch
	}{t.Topic, t.TopicID, t.Partitions[index].Partition, b.ProducerID(), b.ProducerEpoch()}), b.BaseSequence(), true
}

// receive reports whether the batch in t.Partitions[index] follows one that its producer has not retried yet. If the
// batch is that retry, receive forgets the rejection.
func (p *pendingRetries) receive(t *kmsg.ProduceRequestTopic, index int) (hasPredecessor bool) {
	if p.earliest == nil {
		return false
	}
	now := time.Now()
	hasOverflowed := now.Sub(p.overflowedAt) < retryWindow
	if now.Sub(p.sweptAt) >= time.Second {
		p.sweptAt = now
		maps.DeleteFunc(p.earliest, func(_ uint64, b rejectedBatch) bool { return now.Sub(b.at) >= retryWindow })
		if len(p.earliest) == 0 && !hasOverflowed {
			p.earliest = nil
		}
	}
	stream, sequence, ok := sequenceOf(t, index)
	if !ok {
		return false
	}
	if rejected, ok := p.earliest[stream]; ok && rejected.sequence < sequence {
		return true
	}
	delete(p.earliest, stream)
	return hasOverflowed && sequence > 0
}

// reject records a retriable error for a batch that has been passed to receive.
func (p *pendingRetries) reject(t *kmsg.ProduceRequestTopic, index int) {
	stream, sequence, ok := sequenceOf(t, index)
	if _, hasEarlier := p.earliest[stream]; !ok || hasEarlier {
		return
	}
	if len(p.earliest) == maxPendingRetries {
		p.overflowedAt = time.Now()
		return
	}
	if p.earliest == nil {
		p.earliest = map[uint64]rejectedBatch{}
	}
	p.earliest[stream] = rejectedBatch{sequence, time.Now()}
}
