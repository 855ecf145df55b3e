package txnstate

import (
	"iter"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// These are the states of a transactional ID.
const (
	Empty          = kmsg.TransactionStateEmpty
	Ongoing        = kmsg.TransactionStateOngoing
	PrepareCommit  = kmsg.TransactionStatePrepareCommit
	PrepareAbort   = kmsg.TransactionStatePrepareAbort
	CompleteCommit = kmsg.TransactionStateCompleteCommit
	CompleteAbort  = kmsg.TransactionStateCompleteAbort
)

// Version is the transaction protocol version of a request, with the numbering used in records and markers.
type Version int16

const (
	// V1 is the original transaction protocol. The client sends AddPartitionsToTxn itself, and the producer epoch stays
	// the same across transactions.
	V1 Version = 0
	// V2 lets partition leaders add partitions to the transaction, and ends every transaction with an epoch bump
	// (KIP-890).
	V2 Version = 2
)

// lastEpoch is the largest producer epoch that is given to a client. The one epoch above it is reserved for fencing
// that client.
const lastEpoch kafka.ProducerEpoch = math.MaxInt16 - 1

// Producer is a producer ID with its epoch.
type Producer = coordinator.Producer

// Transaction is the state of a transactional ID. It is immutable and may be shared.
type Transaction struct {
	Producer
	State kmsg.TransactionState
	// Partitions holds the sorted partitions of the transaction.
	Partitions []kafka.TopicPartition
	TimeoutMs  int32
	// StartMs is the Unix time in milliseconds at which the last transaction began, or -1 in the state Empty. UpdateMs
	// is the time at which the record was written.
	StartMs, UpdateMs int64
	// PreviousID is the producer ID in the transactional ID's previous record. NextID is the producer ID to use after
	// this transaction completes, if the current ID has used up its epochs. Otherwise NextID is NoProducerID.
	PreviousID, NextID kafka.ProducerID
	// NextEpoch is NoProducerEpoch unless the transaction was kept for another client (KIP-939). While such a
	// transaction is open, NextID and NextEpoch identify that client. While it is ending, they are the producer ID and
	// epoch to use afterwards.
	NextEpoch kafka.ProducerEpoch
	Version   Version
	// lastKept is the latest kept transaction that has completed its commit, or nil. It outlasts later producers,
	// because the epoch alone does not show the outcome of a kept transaction.
	lastKept *keptCommit

	// previousEpoch is the epoch that the current producer may still send because it missed a response or its
	// transaction timed out (KIP-360). It is NoProducerEpoch if the previous epoch belonged to another producer. It is
	// not persisted.
	previousEpoch kafka.ProducerEpoch
}

// keptCommit holds the producer of the records and the partitions of a kept transaction that was committed.
type keptCommit struct {
	Producer
	partitions []kafka.TopicPartition
}

// Has reports whether the partition is part of this transaction and still needs a marker.
func (t *Transaction) Has(tp kafka.TopicPartition) bool {
	_, found := slices.BinarySearchFunc(t.Partitions, tp, kafka.TopicPartition.Compare)
	return found
}

// IsCommitted reports whether the last transaction that p wrote to a partition is known to be committed. That is known
// for a kept transaction, and in transaction protocol version 2, where each epoch has exactly one transaction.
func (t *Transaction) IsCommitted(p Producer, tp kafka.TopicPartition) bool {
	if k := t.lastKept; k != nil && k.Producer == p {
		return slices.Contains(k.partitions, tp)
	}
	return t.State == CompleteCommit && t.Version >= V2 && t.follows(p)
}

// IsRunning reports whether t is the transaction of p that was open in a partition at the Unix time openAtMs, and may
// still send a commit marker there. It returns false if t may be a later transaction, whose marker would also commit
// the records of an aborted one. Before version 2 of the protocol, only the start time tells them apart.
func (t *Transaction) IsRunning(p Producer, tp kafka.TopicPartition, openAtMs int64) bool {
	switch {
	case !t.Has(tp):
		return false
	case t.State == PrepareCommit && (t.Version >= V2 || t.isKept()):
		return t.follows(p)
	default:
		return t.Producer == p && (t.Version >= V2 || t.StartMs < openAtMs)
	}
}

// LastKeptCommit returns the producer ID and epoch of the latest kept transaction that was committed, or
// coordinator.NoProducer. Its markers may still be missing.
func (t *Transaction) LastKeptCommit() Producer {
	switch {
	case t.State == PrepareCommit && t.isKept():
		return Producer{ID: t.ID, Epoch: t.Epoch - 1} // The markers have the next epoch.
	case t.lastKept != nil:
		return t.lastKept.Producer
	default:
		return coordinator.NoProducer
	}
}

// follows reports whether t's producer ID and epoch are the result of bumping the epoch of p once. If p has the last
// epoch, the bump yields a new producer ID with epoch 0.
func (t *Transaction) follows(p Producer) bool {
	if p.ID == t.ID {
		return p.Epoch >= 0 && p.Epoch == t.Epoch-1
	}
	return p.ID == t.PreviousID && p.Epoch == lastEpoch && t.Epoch == 0
}

// IsTwoPhase reports whether the producer uses two-phase commit, so that its transactions never time out.
func (t *Transaction) IsTwoPhase() bool { return t.TimeoutMs == protocol.TwoPhaseCommitTimeoutMs }

// isKept reports whether the transaction was kept for another client than the one that wrote its records.
func (t *Transaction) isKept() bool { return t.NextEpoch != kafka.NoProducerEpoch }

// owner returns the producer ID and epoch of the client that may use the transactional ID. The transaction must not be
// ending.
func (t *Transaction) owner() Producer {
	if t.isKept() {
		return Producer{ID: t.NextID, Epoch: t.NextEpoch}
	}
	return t.Producer
}

func (t *Transaction) isEnding() bool { return t.State == PrepareCommit || t.State == PrepareAbort }

func (t *Transaction) isComplete() bool { return t.State == CompleteCommit || t.State == CompleteAbort }

// transitionTo returns a copy of t in the given state.
func (t *Transaction) transitionTo(state kmsg.TransactionState, nowMs int64) *Transaction {
	next := *t
	next.State = state
	next.UpdateMs = nowMs
	next.PreviousID = t.ID
	return &next
}

// successor returns the producer ID and epoch to use after the transaction completes.
func (t *Transaction) successor() Producer {
	if t.NextID != kafka.NoProducerID {
		return Producer{ID: t.NextID, Epoch: max(t.NextEpoch, 0)}
	}
	return t.Producer
}

// ByTopic groups sorted partitions by topic, which is the layout of records and requests.
func ByTopic(sorted []kafka.TopicPartition) iter.Seq2[string, []int32] {
	return func(yield func(string, []int32) bool) {
		ids, first := make([]int32, len(sorted)), 0
		for i, tp := range sorted {
			ids[i] = tp.Partition
			if end := i + 1; end == len(sorted) || sorted[end].Topic != tp.Topic {
				if !yield(tp.Topic, ids[first:end:end]) {
					return
				}
				first = end
			}
		}
	}
}

// AppendTopic appends the given partitions of one topic to tps.
func AppendTopic(tps []kafka.TopicPartition, topic string, partitions []int32) []kafka.TopicPartition {
	for _, p := range partitions {
		tps = append(tps, kafka.TopicPartition{Topic: topic, Partition: p})
	}
	return tps
}

// SortAndDedup sorts partitions in place and removes duplicates.
func SortAndDedup(tps []kafka.TopicPartition) []kafka.TopicPartition {
	slices.SortFunc(tps, kafka.TopicPartition.Compare)
	return slices.Compact(tps)
}
