package records

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/replica/order"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
	"moldau.dev/moldau/internal/kafka/record"
)

// batchOrder is the shell of a connection's order.Connection. The zero value is ready to use.
//
// Differs from Kafka: if a producer's first batch in a partition gets a retriable error, its later batches on that
// connection get NOT_ENOUGH_REPLICAS until it has sent the first one again, or has not done so for 30 seconds. Kafka
// can append the later batches, and then never accepts the first.
type batchOrder struct {
	// isUsed is false until a batch is rejected or deferred, so that a steady producer pays nothing. Only the handler
	// of the connection's current request uses it.
	isUsed bool

	mu   sync.Mutex // mu guards core, because a deferred batch is settled on another goroutine.
	core order.Connection
}

var partitionSeed = maphash.MakeSeed()

// identify sets w.identity, and reports whether the batch is idempotent. It uses the topic as the request names it,
// because this broker may not know the topic yet.
func (w *write) identify() bool {
	b := record.Batch(w.records)
	if len(b) < record.HeaderSize || !b.HasProducerID() {
		return false
	}
	w.identity = order.Batch{
		Partition: maphash.Comparable(partitionSeed, struct {
			topic     string
			topicID   kafka.UUID
			partition int32
		}{w.topic.Topic, w.topic.TopicID, w.tp.Partition}),
		Producer:   b.ProducerID(),
		Epoch:      b.ProducerEpoch(),
		Sequence:   b.BaseSequence(),
		ReceivedAt: time.Now(),
	}
	return true
}

// receive returns the predecessor of a write.
func (o *batchOrder) receive(w *write) order.Predecessor {
	if !o.isUsed || !w.identify() {
		return order.None
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.core.Receive(w.identity)
}

// record must be called after receive, when the write has been appended, rejected or deferred.
func (o *batchOrder) record(w *write) {
	isRetried := w.err != nil && isSentAgain(w.err)
	isOutstanding := isRetried || w.deferred != nil
	if !isOutstanding || !w.identify() {
		return
	}
	o.isUsed = true
	o.mu.Lock()
	defer o.mu.Unlock()
	if w.deferred != nil {
		o.core.Defer(w.identity)
	} else {
		o.core.Reject(w.identity)
	}
}

// isSentAgain reports whether a producer may send the records of a rejected batch again. Java also does so after
// MESSAGE_TOO_LARGE, in smaller batches.
func isSentAgain(err error) bool {
	code := protocol.Code(err)
	return kerr.IsRetriable(kerr.ErrorForCode(code)) || code == kerr.MessageTooLarge.Code
}

// settle records the error with which a deferred write has ended, or nil. identity is that of the write.
func (o *batchOrder) settle(identity order.Batch, err error) {
	if identity.ReceivedAt.IsZero() {
		return // The batch is not idempotent.
	}
	outcome := order.Fatal
	if err == nil {
		outcome = order.Stored
	} else if kerr.IsRetriable(kerr.ErrorForCode(protocol.Code(err))) {
		outcome = order.Retriable
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.core.Settle(identity, outcome)
}
