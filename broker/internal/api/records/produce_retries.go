package records

import (
	"hash/maphash"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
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
// connection get NOT_ENOUGH_REPLICAS until it has sent the first one again, or has not done so for 30 seconds. Kafka
// can append the later batches, and then never accepts the first.
type pendingRetries struct {
	// earliest holds the rejected batch with the lowest sequence number for each key of sequenceOf.
	earliest map[uint64]rejectedBatch
	sweptAt  time.Time
	// overflowedAt is the last time at which a rejected batch did not fit into earliest. For retryWindow after that,
	// a batch with a sequence number above 0 is assumed to follow such a batch, unless it is a retry.
	overflowedAt time.Time
}

type rejectedBatch struct {
	sequence int32
	at       time.Time
}

var keySeed = maphash.MakeSeed()

// sequenceOf returns a hash of a batch's partition, producer ID and epoch, and its base sequence. It uses the topic as
// the request names it, because this broker may not know the topic yet. ok is false unless the batch is idempotent.
func sequenceOf(t *kmsg.ProduceRequestTopic, index int) (key uint64, sequence int32, ok bool) {
	b := record.Batch(t.Partitions[index].Records)
	if len(b) < record.HeaderSize || !b.HasProducerID() {
		return 0, 0, false
	}
	return maphash.Comparable(keySeed, struct {
		topic     string
		topicID   kafka.UUID
		partition int32
		producer  kafka.ProducerID
		epoch     kafka.ProducerEpoch
	}{t.Topic, t.TopicID, t.Partitions[index].Partition, b.ProducerID(), b.ProducerEpoch()}), b.BaseSequence(), true
}

// receive reports whether the batch in t.Partitions[index] may follow one that its producer has not retried yet. If the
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
	key, sequence, ok := sequenceOf(t, index)
	if !ok {
		return false
	}
	if rejected, ok := p.earliest[key]; !ok {
		return hasOverflowed && sequence > 0
	} else if rejected.sequence < sequence {
		return true
	}
	delete(p.earliest, key) // A producer retries in order, so no earlier batch is missing even after an overflow.
	return false
}

// reject records the error of a batch that has been passed to receive, if the producer may send its records again. Java
// also does so after MESSAGE_TOO_LARGE, in smaller batches.
func (p *pendingRetries) reject(t *kmsg.ProduceRequestTopic, index int, err error) {
	if code := protocol.Code(err); !kerr.IsRetriable(kerr.ErrorForCode(code)) && code != kerr.MessageTooLarge.Code {
		return
	}
	key, sequence, ok := sequenceOf(t, index)
	if _, hasEarlier := p.earliest[key]; !ok || hasEarlier {
		return
	}
	if len(p.earliest) == maxPendingRetries {
		p.overflowedAt = time.Now()
		return
	}
	if p.earliest == nil {
		p.earliest = map[uint64]rejectedBatch{}
	}
	p.earliest[key] = rejectedBatch{sequence, time.Now()}
}
