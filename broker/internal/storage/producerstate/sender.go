package producerstate

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Connection is the one that a request came by. The zero value is none.
type Connection struct {
	// Number is unique among the connections of this broker, and above 0.
	Number   int64
	OpenedMs int64
}

// Sender tells the requests that a producer still means from those that were held up on a
// connection which it has given up since. Before transaction version 2 nothing in a request says
// which transaction it belongs to, and a late one tears the next (KAFKA-17754). The zero value
// trusts no connection.
//
// Differs from Kafka: a request of transaction version 1 that may be late is refused once, with
// an error on which clients send it again; nobody does on a connection that was given up. That is an
// EndTxn on a connection that is older than the transaction and not that of its last AddPartitionsToTxn,
// the first Produce or TxnOffsetCommit to a partition after an abort, and a TxnOffsetCommit on another
// connection than the one before. It costs one retry back-off.
// Not caught: what a proxy repeats, or moves to a connection of
// its own choice; and a late marker, or TxnOffsetCommit of a committed transaction, whose partition
// has moved to another broker and back meanwhile.
type Sender struct {
	trusted int64
	// refused are the connections that were refused since one was trusted, the first at refusedMs.
	refused   []int64
	refusedMs int64
}

// maxRefused bounds the connections that a Sender remembers. A client has one, or a small pool.
const maxRefused = 16

// Trust notes that the producer is on this connection now.
func (s *Sender) Trust(c Connection) { *s = Sender{trusted: c.Number} }

// Admit reports whether a request is certainly meant. If not, it must be refused so that it is sent
// again: on the same connection, or on one that is opened from now on.
func (s *Sender) Admit(c Connection, nowMs int64) bool {
	if c.Number == s.trusted || slices.Contains(s.refused, c.Number) || len(s.refused) > 0 && c.OpenedMs > s.refusedMs {
		s.Trust(c)
		return true
	}
	if len(s.refused) == 0 {
		s.refusedMs = nowMs
	}
	s.refused = append(s.refused[max(0, len(s.refused)+1-maxRefused):], c.Number)
	return false
}

// ErrMayBeLate refuses a batch that Sender does not admit. Its code is the one on which all
// producers try again.
var ErrMayBeLate = kafka.Errorf(kerr.NotEnoughReplicas,
	"The batch may be a late one of a transaction that has ended (KAFKA-17754). It is accepted when it is sent again.")

// epochSender is the Sender of one producer epoch: another epoch fences late batches by itself.
type epochSender struct {
	Sender
	epoch kafka.ProducerEpoch
}

// Admit is the last check of a batch that CheckAppend has accepted. The error is ErrMayBeLate.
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
		// Sequences give away the late batches of a committed transaction, but offsets have none.
		m.distrust(b).Trust(a.Connection)
	}
	return nil
}

// awaitsRepetition reports whether a batch of the producer has been refused on the connection, and has not come again.
func (m *Manager) awaitsRepetition(b record.Batch, c Connection) bool {
	s := m.senders[b.ProducerID()]
	return s != nil && s.epoch == b.ProducerEpoch() && slices.Contains(s.refused, c.Number)
}

// distrust has the batch's producer show anew which connection it is on.
func (m *Manager) distrust(b record.Batch) *epochSender {
	if m.senders == nil {
		m.senders = make(map[kafka.ProducerID]*epochSender)
	}
	s := &epochSender{epoch: b.ProducerEpoch()}
	m.senders[b.ProducerID()] = s
	return s
}
