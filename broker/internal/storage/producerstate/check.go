package producerstate

import (
	"errors"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Append holds the properties of the request that appends a batch.
type Append struct {
	Origin record.Origin
	// Guard is the verification guard (KIP-890) that StartVerification returned for the request's producer, or NoGuard
	// if the transaction needed no verification with the coordinator.
	Guard Guard
	// TransactionVersion is the transaction.version of a request that writes a transaction marker. Version 2 requires
	// the marker to have a higher epoch than the producer's current one.
	TransactionVersion int16
	// Connection identifies the connection of a client that uses transaction version 1. It is used to detect delayed
	// requests from an abandoned connection (see Sender).
	Connection Connection
	// IfUnchanged, if not nil, makes the append of a transaction marker conditional. The marker is rejected with
	// INVALID_TXN_STATE if the producer's current state differs from this value.
	IfUnchanged *Entry
	// HasPredecessor is true if the producer has sent an earlier batch that may not be in the log. If the producer is
	// unknown, or the sequence numbers have a gap, the batch is rejected with ErrOvertakes.
	HasPredecessor bool
	// TimeMs, if not 0, is the LogAppendTime of the batch in Unix milliseconds.
	TimeMs int64
}

// ErrOvertakes is the error for a batch that would be appended before an earlier one of its producer. It uses
// NOT_ENOUGH_REPLICAS because all producers retry on that code.
var ErrOvertakes = kafka.Errorf(kerr.NotEnoughReplicas,
	"An earlier batch of this producer is not in the log yet. Send this one again.")

// VerificationResult is the result of verifying a transactional batch with the coordinator. It is passed on to the
// append.
type VerificationResult struct {
	Guard      Guard
	Connection Connection
}

// Append converts the verification result to the options that CheckAppend takes.
func (p VerificationResult) Append(origin record.Origin) Append {
	return Append{Origin: origin, Guard: p.Guard, Connection: p.Connection}
}

// Check validates a batch that the leader is about to append. The batch's base offset must already be set. Check does
// not change the state, and accepts every batch without a producer ID.
//
// If the batch is a duplicate of a recent one, Check returns the metadata of the original. The append then succeeds
// with the original offset and timestamp, and nothing is written. The pointer is valid until the state next changes.
//
// The possible errors are INVALID_PRODUCER_EPOCH, OUT_OF_ORDER_SEQUENCE_NUMBER, INVALID_TXN_STATE,
// TRANSACTION_COORDINATOR_FENCED and, for a malformed marker, INVALID_RECORD.
func (m *Manager) Check(b record.Batch, origin record.Origin) (duplicate *BatchMeta, err error) {
	return m.CheckAppend(b, Append{Origin: origin})
}

// CheckAppend is like Check, with additional options for transactions.
//
// Differs from Kafka: replicated batches are not validated against the producer state. The leader has already accepted
// them, so rejecting one would only stall the follower.
func (m *Manager) CheckAppend(b record.Batch, a Append) (duplicate *BatchMeta, err error) {
	if !b.HasProducerID() {
		return nil, nil
	}
	if a.Origin == record.Replication {
		return nil, checkMarker(b)
	}
	p := m.producers[b.ProducerID()]
	if p != nil && a.Origin == record.Client {
		if d := p.findDuplicate(b.ProducerEpoch(), b.BaseSequence(), b.LastSequence()); d != nil {
			if err := m.checkDuplicate(b, d, a.Connection); err != nil {
				return nil, err
			}
			return d, nil
		}
	}
	if a.Origin == record.Client || a.Origin == record.Coordinator {
		if err := m.checkVerified(b, p, a.Guard); err != nil {
			return nil, err
		}
	}
	if p == nil && a.HasPredecessor {
		return nil, ErrOvertakes
	}
	if p == nil {
		p = &unknownProducer
	}
	if b.IsControl() {
		if a.IfUnchanged != nil && *a.IfUnchanged != p.entry(b.ProducerID()) {
			return nil, kafka.Errorf(kerr.InvalidTxnState, "the transaction state of producer %d in %v has changed",
				b.ProducerID(), m.partition)
		}
		return nil, m.checkEndTxn(b, p, a.TransactionVersion)
	}
	if err = m.checkData(b, p, a.Origin); err != nil && m.awaitsRetry(b, a.Connection) {
		// This batch is out of sequence only because the producer's previous batch was rejected with ErrMayBeLate and
		// has not been retried yet. Return the same retriable error, because a sequence error would make librdkafka
		// abort the transaction.
		err = ErrMayBeLate
	}
	if a.HasPredecessor && errors.Is(err, kerr.OutOfOrderSequenceNumber) {
		err = ErrOvertakes
	}
	return nil, err
}

// unknownProducer is the state of a producer that has not written to the partition. It is never modified.
var unknownProducer = *newProducer()

func checkMarker(b record.Batch) error {
	if !b.IsControl() {
		return nil
	}
	_, _, err := readMarker(b)
	return err
}

func (m *Manager) checkData(b record.Batch, p *producer, origin record.Origin) error {
	if b.ProducerEpoch() < p.epoch {
		return kafka.Errorf(kerr.InvalidProducerEpoch,
			"Epoch of producer %d at offset %d in %v is %d, which is smaller than the last seen epoch %d",
			b.ProducerID(), b.BaseOffset(), m.partition, b.ProducerEpoch(), p.epoch)
	}
	if origin == record.Client {
		if err := m.checkSequence(b, p); err != nil {
			return err
		}
	}
	if p.inTxn() && !b.IsTransactional() {
		return kafka.Errorf(kerr.InvalidTxnState,
			"Expected transactional write from producer %d at offset %d in partition %v",
			b.ProducerID(), b.BaseOffset(), m.partition)
	}
	return nil
}

func (m *Manager) checkSequence(b record.Batch, p *producer) error {
	sequence := b.BaseSequence()
	// Use the sequence numbers seen during transaction verification (KIP-890) only if the producer has no batch in the
	// log. If it has one, the lowest of those numbers may come from a delayed retry of an earlier transaction. Checking
	// against that number would reject valid batches.
	if v := m.verifications[b.ProducerID()]; v != nil && p.n == 0 {
		if v.supportsEpochBump && sequence != 0 {
			return kafka.Errorf(kerr.OutOfOrderSequenceNumber,
				"Invalid sequence number for producer %d at offset %d in partition %v: %d (incoming seq. number). "+
					"Expected sequence 0 for transactions v2 idempotent producer with no existing state.",
				b.ProducerID(), b.BaseOffset(), m.partition, sequence)
		}
		if sequence > v.lowestSequence {
			return kafka.Errorf(kerr.OutOfOrderSequenceNumber,
				"Out of order sequence number for producer %d at offset %d in partition %v: %d (incoming seq. "+
					"number), %d (earliest seen sequence)",
				b.ProducerID(), b.BaseOffset(), m.partition, sequence, v.lowestSequence)
		}
	}
	// Accept any sequence number from an unknown producer, because retention or DeleteRecords may have removed its
	// records and its state.
	if p.epoch == kafka.NoProducerEpoch {
		return nil
	}
	if b.ProducerEpoch() != p.epoch {
		if sequence == 0 {
			return nil
		}
		return kafka.Errorf(kerr.OutOfOrderSequenceNumber,
			"Invalid sequence number for new epoch of producer %d at offset %d in partition %v: "+
				"%d (request epoch), %d (seq. number), %d (current producer epoch)",
			b.ProducerID(), b.BaseOffset(), m.partition, b.ProducerEpoch(), sequence, p.epoch)
	}
	last := p.lastSequence()
	wrapsAround := sequence == 0 && last == math.MaxInt32
	if int64(sequence) == int64(last)+1 || wrapsAround {
		return nil
	}
	return kafka.Errorf(kerr.OutOfOrderSequenceNumber,
		"Out of order sequence number for producer %d at offset %d in partition %v: %d (incoming seq. "+
			"number), %d (current end sequence number)",
		b.ProducerID(), b.BaseOffset(), m.partition, sequence, last)
}

func (m *Manager) checkEndTxn(b record.Batch, p *producer, transactionVersion int16) error {
	mk, found, err := readMarker(b)
	if err != nil || !found {
		return err
	}
	if err := m.checkMarkerEpoch(b, p, transactionVersion); err != nil {
		return err
	}
	if p.coordinatorEpoch > mk.CoordinatorEpoch {
		return kafka.Errorf(kerr.TransactionCoordinatorFenced,
			"Invalid coordinator epoch for producerId %d at offset %d in partition %v: %d (zombie), %d (current)",
			b.ProducerID(), b.BaseOffset(), m.partition, mk.CoordinatorEpoch, p.coordinatorEpoch)
	}
	return nil
}

func (m *Manager) checkMarkerEpoch(b record.Batch, p *producer, transactionVersion int16) error {
	epoch, comparison := b.ProducerEpoch(), "<"
	if transactionVersion < 2 {
		if epoch >= p.epoch {
			return nil
		}
	} else {
		// In transaction version 2 a marker must bump the producer epoch. A marker with the same epoch is accepted in
		// two cases:
		//
		//   - No transaction is open. The marker is then a retry after a coordinator change or a lost response
		//     (KAFKA-19999).
		//   - The epoch is already at its maximum.
		again := epoch == p.epoch && (!p.inTxn() || epoch == math.MaxInt16)
		if epoch > p.epoch || again {
			return nil
		}
		comparison = "<="
	}
	return kafka.Errorf(kerr.InvalidProducerEpoch,
		"Epoch of producer %d at offset %d in %v is %d, which is %s the last seen epoch %d (TV%d)",
		b.ProducerID(), b.BaseOffset(), m.partition, epoch, comparison, p.epoch, transactionVersion)
}
