package producerstate

import (
	"cmp"
	"slices"

	"moldau.dev/moldau/internal/kafka"
)

// txn is the offset range of a transaction in this partition.
type txn struct {
	producerID  kafka.ProducerID
	firstOffset kafka.Offset
	// lastOffset is the offset of the marker, or kafka.UnknownOffset while the transaction is open.
	lastOffset kafka.Offset
}

// txnList is a set of transactions sorted by first offset. A slice is efficient because the set is small and new
// transactions are added at the end.
type txnList []txn

func (l txnList) find(firstOffset kafka.Offset) (int, bool) {
	return slices.BinarySearchFunc(l, firstOffset, func(t txn, o kafka.Offset) int {
		return cmp.Compare(t.firstOffset, o)
	})
}

func (l *txnList) put(t txn) {
	i, found := l.find(t.firstOffset)
	if found {
		(*l)[i] = t
		return
	}
	*l = slices.Insert(*l, i, t)
}

func (l *txnList) remove(firstOffset kafka.Offset) {
	if i, found := l.find(firstOffset); found {
		*l = slices.Delete(*l, i, i+1)
	}
}

// Unstable lists the transactions that hold back the last stable offset, sorted by first offset. These are the open
// transactions and those whose marker may not be replicated yet. The list is immutable, so it needs no lock. A nil
// pointer is an empty list.
type Unstable []txn

// FirstOffset returns the first offset of the oldest transaction that is open or whose marker is not below the high
// watermark. It returns false if there is none. The last stable offset is the minimum of this offset and the high
// watermark.
func (u *Unstable) FirstOffset(highWatermark kafka.Offset) (kafka.Offset, bool) {
	if u == nil {
		return kafka.UnknownOffset, false
	}
	for _, t := range *u {
		if t.lastOffset == kafka.UnknownOffset || t.lastOffset >= highWatermark {
			return t.firstOffset, true
		}
	}
	return kafka.UnknownOffset, false
}

// CompletedTxn is a transaction that a marker has just ended.
type CompletedTxn struct {
	ProducerID kafka.ProducerID
	// FirstOffset is the offset of the transaction's first record in this partition.
	FirstOffset kafka.Offset
	// LastOffset is the offset of the marker.
	LastOffset kafka.Offset
	// LastStableOffset is the last stable offset after this transaction. It is the first offset of the oldest
	// transaction that is still open, or LastOffset+1 if there is none.
	LastStableOffset kafka.Offset
	// Aborted indicates that the transaction was aborted and must be added to the transaction index.
	Aborted bool
}

// AbortedTxn returns the transaction index entry of an aborted transaction.
func (c *CompletedTxn) AbortedTxn() AbortedTxn {
	return AbortedTxn{
		ProducerID:       c.ProducerID,
		FirstOffset:      c.FirstOffset,
		LastOffset:       c.LastOffset,
		LastStableOffset: c.LastStableOffset,
	}
}
