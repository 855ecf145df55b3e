package producerstate

import (
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Connection identifies the client connection on which a request arrived. The zero value means no connection.
type Connection struct {
	// Number identifies the client connection. It is positive and unique within this broker.
	Number int64
	// OpenedMs is the Unix time at which the connection was accepted. OpenedFraction is the part of that time below a
	// millisecond, or 0 if it is unknown.
	OpenedMs       int64
	OpenedFraction time.Duration
}

// NewConnection returns the connection with the given number, which was accepted at openedAt.
func NewConnection(number int64, openedAt time.Time) Connection {
	return Connection{number, openedAt.UnixMilli(), time.Duration(openedAt.Nanosecond()) % time.Millisecond}
}

// OpenedAfter reports whether the connection was certainly accepted after t.
func (c Connection) OpenedAfter(t time.Time) bool {
	return time.UnixMilli(c.OpenedMs).Add(c.OpenedFraction).After(t)
}

// Sender distinguishes a producer's current requests from delayed requests on a connection that the producer has
// abandoned. Before transaction version 2, a request does not identify its transaction, so a delayed request can
// corrupt the next transaction (KAFKA-17754). The zero value trusts no connection.
//
// Differs from Kafka: with transaction version 1, a request that may have been delayed on an old connection is rejected
// once with a retriable error, so that it cannot corrupt the next transaction. This costs one retry back-off. A client
// retries a current request, but never retries on an abandoned connection.
//
// The check applies to three kinds of request:
//
//   - an EndTxn on a connection that is older than the transaction and did not carry its last AddPartitionsToTxn
//   - the first Produce or TxnOffsetCommit to a partition after an abort
//   - a TxnOffsetCommit on a different connection than the previous one
//
// The check does not detect requests that a proxy repeats or moves to another connection. Nor does it detect a delayed
// marker, or a delayed TxnOffsetCommit of a committed transaction, if the partition has moved to another broker and
// back in the meantime.
type Sender struct {
	trusted int64
	// rejected lists the connections on which a request was rejected because it might be a delayed request from an
	// earlier transaction. Trust clears it. rejectedMs is the time of the first such rejection, in Unix milliseconds.
	rejected   []int64
	rejectedMs int64
}

// maxRejected is the maximum length of Sender.rejected. It can be small, because a producer uses one connection or a
// small pool of connections.
const maxRejected = 16

// Trust records that the producer is currently using connection c, so requests on c are not treated as delayed requests
// from an abandoned connection.
func (s *Sender) Trust(c Connection) { *s = Sender{trusted: c.Number} }

// Admit reports whether a request on connection c may be processed. It returns false if the request could be a delayed
// one from a connection that the producer no longer uses. The caller must then reject it with a retriable error. The
// producer's retry is accepted on the same connection or on a newly opened one.
func (s *Sender) Admit(c Connection, nowMs int64) bool {
	isOpenedAfterRejection := len(s.rejected) > 0 && c.OpenedMs > s.rejectedMs
	if c.Number == s.trusted || slices.Contains(s.rejected, c.Number) || isOpenedAfterRejection {
		s.Trust(c)
		return true
	}
	if len(s.rejected) == 0 {
		s.rejectedMs = nowMs
	}
	s.rejected = append(s.rejected[max(0, len(s.rejected)+1-maxRejected):], c.Number)
	return false
}

// ErrMayBeLate is the error for a batch that may be a delayed request from a connection that the producer has
// abandoned. It uses NOT_ENOUGH_REPLICAS because all producers retry on that code.
var ErrMayBeLate = kafka.Errorf(kerr.NotEnoughReplicas,
	"The batch may be a delayed write of a transaction that has already ended (KAFKA-17754). "+
		"It will be accepted when it is retried.")

// epochSender tracks which connection a producer uses during one producer epoch, in order to detect delayed requests.
// Delayed requests from older epochs are already rejected by epoch fencing.
type epochSender struct {
	Sender
	epoch kafka.ProducerEpoch
	// abortOffset is the offset of the producer's last abort marker, or 0.
	abortOffset kafka.Offset
}

// senderOf returns the sender for the producer ID and the producer epoch of b, or nil if there is none.
func (m *Manager) senderOf(b record.Batch) *epochSender {
	if s := m.senders[b.ProducerID()]; s != nil && s.epoch == b.ProducerEpoch() {
		return s
	}
	return nil
}

// Admit is the last check before an append, and runs after CheckAppend has accepted the batch. It returns ErrMayBeLate
// if the batch may be a delayed request from an earlier transaction. Such a request can arrive on a connection that the
// producer no longer uses. See Sender.
func (m *Manager) Admit(b record.Batch, a Append, nowMs int64) error {
	if a.Connection.Number == 0 {
		return nil
	}
	switch s := m.senderOf(b); {
	case s != nil:
		if !s.Admit(a.Connection, nowMs) {
			return ErrMayBeLate
		}
	case a.Origin == record.Coordinator:
		// Always track the connection of a transactional offset commit. Unlike produced batches, offset commits have no
		// sequence numbers that would reveal a delayed request from a committed transaction.
		m.resetSender(b).Trust(a.Connection)
	}
	return nil
}

// checkDuplicate returns OUT_OF_ORDER_SEQUENCE_NUMBER if b repeats the sequence numbers of a batch from before the
// producer's last abort. A producer does not retry such a batch. But librdkafka and KafkaJS use its sequence numbers
// for new records if they have missed the response.
//
// Differs from Kafka: with transaction version 1, a batch that repeats the sequence numbers of an aborted batch is
// rejected. Kafka acknowledges it as a duplicate, so the next transaction commits without these records.
func (m *Manager) checkDuplicate(b record.Batch, original *BatchMeta, c Connection) error {
	s := m.senderOf(b)
	if c.Number == 0 || s == nil || original.LastOffset >= s.abortOffset {
		return nil
	}
	return kafka.Errorf(kerr.OutOfOrderSequenceNumber,
		"Producer %d has used sequence number %d in %v before it aborted a transaction. Create a new producer.",
		b.ProducerID(), b.BaseSequence(), m.partition)
}

// awaitsRetry reports whether an earlier batch from b's producer was rejected with ErrMayBeLate on connection c, and
// the producer has not retried it yet.
func (m *Manager) awaitsRetry(b record.Batch, c Connection) bool {
	s := m.senderOf(b)
	return s != nil && slices.Contains(s.rejected, c.Number)
}

// resetSender clears the record of which connection the producer of b is using. Afterwards, a request on any connection
// is treated as a possibly delayed request from an earlier transaction.
func (m *Manager) resetSender(b record.Batch) *epochSender {
	if m.senders == nil {
		m.senders = make(map[kafka.ProducerID]*epochSender)
	}
	s := &epochSender{epoch: b.ProducerEpoch()}
	m.senders[b.ProducerID()] = s
	return s
}
