package txnstate

import (
	"iter"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka"
)

// The states of a transactional id.
const (
	Empty          = kmsg.TransactionStateEmpty
	Ongoing        = kmsg.TransactionStateOngoing
	PrepareCommit  = kmsg.TransactionStatePrepareCommit
	PrepareAbort   = kmsg.TransactionStatePrepareAbort
	CompleteCommit = kmsg.TransactionStateCompleteCommit
	CompleteAbort  = kmsg.TransactionStateCompleteAbort
)

// Version is the transaction protocol that a request speaks, numbered as records and markers have it.
type Version int16

const (
	// V1 clients add partitions themselves, and keep their epoch from one transaction to the next.
	V1 Version = 0
	// V2 has leaders add their partitions, and each transaction end with a new epoch (KIP-890).
	V2 Version = 2
)

// lastEpoch is the largest that a producer gets: the one above is needed to fence it.
const lastEpoch kafka.ProducerEpoch = math.MaxInt16 - 1

// Producer is a producer id with its epoch.
type Producer = coordinator.Producer

// Transaction is the state of a transactional id. It never changes, and may be shared.
type Transaction struct {
	Producer
	State kmsg.TransactionState
	// Partitions are sorted.
	Partitions []kafka.TopicPartition
	TimeoutMs  int32
	// StartMs is when the last transaction began, -1 in state Empty. UpdateMs is the time of the record.
	StartMs, UpdateMs int64
	// PreviousID is the producer id of the record before. NextID is the one that follows when this
	// transaction is complete, if the epochs are used up; otherwise NoProducerID.
	PreviousID, NextID kafka.ProducerID
	Version            Version

	// previousEpoch is what the owner of the id may still take for its epoch, since it has missed an
	// answer or a time-out (KIP-360); NoProducerEpoch if that was somebody else's. It is not stored.
	previousEpoch kafka.ProducerEpoch
}

// Has reports whether the partition is still to get a marker of this transaction.
func (t *Transaction) Has(tp kafka.TopicPartition) bool {
	_, found := slices.BinarySearchFunc(t.Partitions, tp, kafka.TopicPartition.Compare)
	return found
}

// Committed reports whether all that the producer wrote in its epoch is known to be committed. Only
// V2 can know: there an epoch is one transaction.
func (t *Transaction) Committed(p Producer) bool {
	return t.State == CompleteCommit && t.Version >= V2 && t.follows(p)
}

// follows reports whether the producer is the one that comes right after p.
func (t *Transaction) follows(p Producer) bool {
	if p.ID == t.ID {
		return p.Epoch >= 0 && p.Epoch == t.Epoch-1
	}
	return p.ID == t.PreviousID && p.Epoch == lastEpoch && t.Epoch == 0
}

func (t *Transaction) ending() bool { return t.State == PrepareCommit || t.State == PrepareAbort }

func (t *Transaction) complete() bool { return t.State == CompleteCommit || t.State == CompleteAbort }

// to begins the next record.
func (t *Transaction) to(state kmsg.TransactionState, nowMs int64) *Transaction {
	next := *t
	next.State, next.UpdateMs, next.PreviousID = state, nowMs, t.ID
	return &next
}

// successor is the producer that goes on when the transaction is complete.
func (t *Transaction) successor() Producer {
	if t.NextID != kafka.NoProducerID {
		return Producer{ID: t.NextID}
	}
	return t.Producer
}

// ByTopic gives sorted partitions as records and requests have them.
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

// AppendTopic is the reverse of ByTopic, for one topic.
func AppendTopic(tps []kafka.TopicPartition, topic string, partitions []int32) []kafka.TopicPartition {
	for _, p := range partitions {
		tps = append(tps, kafka.TopicPartition{Topic: topic, Partition: p})
	}
	return tps
}

// Sorted sorts partitions in place, and leaves out those that are there again.
func Sorted(tps []kafka.TopicPartition) []kafka.TopicPartition {
	slices.SortFunc(tps, kafka.TopicPartition.Compare)
	return slices.Compact(tps)
}
