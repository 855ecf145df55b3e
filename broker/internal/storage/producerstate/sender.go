package producerstate

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Connection identifies the client connection on which a request arrived. The zero value means no connection.
type Connection struct {
	// Number is positive and unique among the connections of this broker.
	Number   int64
	OpenedMs int64
}

// Sender distinguishes a producer's current requests from delayed requests on a connection that the producer has
// abandoned. Before transaction version 2, a request does not identify its transaction, so a delayed request can
// corrupt the next transaction (KAFKA-17754). The zero value trusts no connection.
//
// Differs from Kafka: a transaction version 1 request that may be delayed is rejected once with a retriable error, at
// the cost of one retry back-off. A client retries a current request, but never retries on an abandoned connection.
// This applies to three kinds of request:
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
	// rejected holds the connections whose requests were rejected as possibly delayed since the producer's current
	// connection was last confirmed. rejectedMs is the time of the first of these rejections.
	rejected   []int64
	rejectedMs int64
}

// maxRejected limits how many connections with a rejected, possibly delayed request are remembered per producer. A
// client has one connection or a small pool.
const maxRejected = 16

// Trust records that the producer is currently using connection c.
func (s *Sender) Trust(c Connection) { *s = Sender{trusted: c.Number} }

// Admit reports whether a request on connection c is known not to be a delayed request from an abandoned connection. If
// it returns false, the caller must reject the request with a retriable error. The retry is admitted on the same
// connection or on a newly opened one.
func (s *Sender) Admit(c Connection, nowMs int64) bool {
	if c.Number == s.trusted || slices.Contains(s.rejected, c.Number) ||
		len(s.rejected) > 0 && c.OpenedMs > s.rejectedMs {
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

// epochSender tracks the current connection of one producer epoch. Delayed batches of older epochs need no such
// tracking, because the epoch check fences them.
type epochSender struct {
	Sender
	epoch kafka.ProducerEpoch
}

// Admit performs the final check of a batch that CheckAppend has accepted. It returns ErrMayBeLate if the batch may be
// a delayed write.
func (m *Manager) Admit(b record.Batch, a Append, nowMs int64) error {
	if a.Connection.Number == 0 {
		return nil
	}
	switch s := m.senders[b.ProducerID()]; {
	case s != nil && s.epoch == b.ProducerEpoch():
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

// awaitsRetry reports whether a batch of the producer was rejected on the connection and has not been retried yet.
func (m *Manager) awaitsRetry(b record.Batch, c Connection) bool {
	s := m.senders[b.ProducerID()]
	return s != nil && s.epoch == b.ProducerEpoch() && slices.Contains(s.rejected, c.Number)
}

// resetSender forgets which connection the batch's producer is using, so that requests on any connection count as
// possibly delayed.
func (m *Manager) resetSender(b record.Batch) *epochSender {
	if m.senders == nil {
		m.senders = make(map[kafka.ProducerID]*epochSender)
	}
	s := &epochSender{epoch: b.ProducerEpoch()}
	m.senders[b.ProducerID()] = s
	return s
}
