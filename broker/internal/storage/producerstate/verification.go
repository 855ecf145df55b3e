package producerstate

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Guard is a token that ties an append to a verification of its transaction with the coordinator (KIP-890). A
// transaction marker invalidates it. It is checked under the log's lock when the transaction's first batch is appended.
type Guard uint64

// NoGuard is the verification guard (KIP-890) of appends that need no check with the transaction coordinator.
const NoGuard Guard = 0

// verification is a check with the transaction coordinator that is in progress, or complete but not yet used by an
// append.
type verification struct {
	guard             Guard
	startedMs         int64
	lowestSequence    int32
	epoch             kafka.ProducerEpoch
	supportsEpochBump bool
}

// Verification identifies a producer's first batch of a transaction in this partition, which must be verified with the
// transaction coordinator (KIP-890).
type Verification struct {
	ProducerID    kafka.ProducerID
	ProducerEpoch kafka.ProducerEpoch
	BaseSequence  int32
	// SupportsEpochBump indicates that the client uses transaction version 2.
	SupportsEpochBump bool
	NowMs             int64
}

// StartVerification returns the Guard that the caller must pass to the append after checking with the coordinator. It
// returns NoGuard if the transaction is already open in this partition and needs no check, and INVALID_PRODUCER_EPOCH
// if the epoch is stale.
func (m *Manager) StartVerification(v Verification) (Guard, error) {
	p := m.producers[v.ProducerID]
	if p != nil && v.ProducerEpoch < p.epoch {
		return NoGuard, m.staleEpochError(v.ProducerID, v.ProducerEpoch, p.epoch)
	}
	if m.HasOngoingTransaction(v.ProducerID, v.ProducerEpoch) {
		return NoGuard, nil
	}
	entry := m.verifications[v.ProducerID]
	if entry == nil {
		m.lastGuard++
		entry = &verification{
			guard:             m.lastGuard,
			startedMs:         v.NowMs,
			lowestSequence:    v.BaseSequence,
			epoch:             v.ProducerEpoch,
			supportsEpochBump: v.SupportsEpochBump,
		}
		if m.verifications == nil {
			m.verifications = make(map[kafka.ProducerID]*verification)
		}
		m.verifications[v.ProducerID] = entry
	}
	if v.ProducerEpoch > entry.epoch {
		// A new producer epoch may belong to a different client, so update the transaction protocol version too.
		entry.supportsEpochBump = v.SupportsEpochBump
	}
	entry.observe(v.ProducerEpoch, v.BaseSequence)
	return entry.guard, nil
}

// observe records the lowest sequence number in the newest producer epoch. It is called for each batch whose
// transaction is being verified with the coordinator. This lets the leader reject a later batch as out of order if its
// verification finishes first.
func (v *verification) observe(epoch kafka.ProducerEpoch, sequence int32) {
	switch {
	case epoch > v.epoch:
		v.epoch = epoch
		v.lowestSequence = sequence
	case epoch == v.epoch:
		v.lowestSequence = min(v.lowestSequence, sequence)
	}
}

// checkVerified rejects the first batch of a transaction that was not verified with the coordinator. p is nil for an
// unknown producer.
func (m *Manager) checkVerified(b record.Batch, p *producer, guard Guard) error {
	if !b.IsTransactional() || m.HasOngoingTransaction(b.ProducerID(), b.ProducerEpoch()) {
		return nil
	}
	if p != nil && b.ProducerEpoch() < p.epoch {
		return m.staleEpochError(b.ProducerID(), b.ProducerEpoch(), p.epoch)
	}
	if !m.config.VerifyTransactions.Load() || b.IsControl() {
		return nil
	}
	if v := m.verifications[b.ProducerID()]; v == nil || guard == NoGuard || v.guard != guard {
		return kafka.Errorf(kerr.InvalidTxnState, "Record was not part of an ongoing transaction")
	}
	return nil
}

// clearVerification discards the producer's transaction verification state (KIP-890) after the transactional batch b
// has been written. It keeps the state if b is a transaction version 2 marker with the same producer epoch as that
// state. Such a marker ends the previous transaction, whereas the state belongs to the next one.
func (m *Manager) clearVerification(b record.Batch) {
	v := m.verifications[b.ProducerID()]
	endsPreviousTxn := v != nil && v.supportsEpochBump && b.IsControl() && b.ProducerEpoch() == v.epoch
	if v == nil || endsPreviousTxn {
		return
	}
	delete(m.verifications, b.ProducerID())
}

func (m *Manager) staleEpochError(id kafka.ProducerID, epoch, current kafka.ProducerEpoch) error {
	return kafka.Errorf(kerr.InvalidProducerEpoch,
		"Epoch of producer %d is %d, which is smaller than the last seen epoch %d", id, epoch, current)
}
