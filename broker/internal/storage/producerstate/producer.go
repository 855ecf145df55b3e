package producerstate

import (
	"math"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxRecentBatches is the number of recent batches per producer that are kept to detect duplicates. An idempotent
// producer has at most this many requests in flight.
const maxRecentBatches = 5

// noCoordinatorEpoch is a producer's coordinator epoch before its first transaction marker.
const noCoordinatorEpoch int32 = -1

// BatchMeta is the metadata of a written batch that is kept for duplicate detection.
type BatchMeta struct {
	LastSequence int32
	// OffsetDelta is the last offset minus the first.
	OffsetDelta int32
	LastOffset  kafka.Offset
	// Timestamp is the largest timestamp of the batch in Unix milliseconds. With LogAppendTime it is the append time.
	Timestamp int64
}

// FirstSequence returns the sequence number of the batch's first record.
func (m *BatchMeta) FirstSequence() int32 {
	if m.LastSequence < m.OffsetDelta { // Sequence numbers wrap around to 0 after math.MaxInt32.
		return math.MaxInt32 - (m.OffsetDelta - m.LastSequence) + 1
	}
	return m.LastSequence - m.OffsetDelta
}

// FirstOffset returns the offset of the batch's first record.
func (m *BatchMeta) FirstOffset() kafka.Offset { return m.LastOffset - kafka.Offset(m.OffsetDelta) }

// producer is the state of one producer ID. batches is a ring buffer of n entries, with the oldest at index first.
type producer struct {
	epoch            kafka.ProducerEpoch
	n, first         uint8
	coordinatorEpoch int32
	// lastTimestamp is the timestamp of the last batch or marker in Unix milliseconds.
	lastTimestamp int64
	// txnFirstOffset is the first offset of the open transaction, or kafka.UnknownOffset if there is none.
	txnFirstOffset kafka.Offset
	// commitMs and commitEpoch describe the last commit marker. See Manager.LastCommits.
	commitMs    int64
	commitEpoch kafka.ProducerEpoch
	batches     [maxRecentBatches]BatchMeta
}

func newProducer() *producer {
	return &producer{
		epoch:            kafka.NoProducerEpoch,
		coordinatorEpoch: noCoordinatorEpoch,
		lastTimestamp:    record.NoTimestamp,
		txnFirstOffset:   kafka.UnknownOffset,
	}
}

func (p *producer) inTxn() bool { return p.txnFirstOffset != kafka.UnknownOffset }

// last returns the newest batch, or nil if the producer has no batch in its current epoch.
func (p *producer) last() *BatchMeta {
	if p.n == 0 {
		return nil
	}
	return p.batch(int(p.n) - 1)
}

// batch returns the recent batch with index i, where 0 is the oldest.
func (p *producer) batch(i int) *BatchMeta { return &p.batches[(int(p.first)+i)%maxRecentBatches] }

func (p *producer) lastSequence() int32 {
	if last := p.last(); last != nil {
		return last.LastSequence
	}
	return kafka.NoSequence
}

// findDuplicate returns the recent batch with the given epoch and sequence range, or nil.
func (p *producer) findDuplicate(epoch kafka.ProducerEpoch, first, last int32) *BatchMeta {
	if epoch != p.epoch {
		return nil
	}
	for i := range int(p.n) {
		m := p.batch(i)
		if m.LastSequence == last && m.FirstSequence() == first {
			return m
		}
	}
	return nil
}

// setEpoch sets the producer epoch. If the epoch changes, the recent batches are discarded.
func (p *producer) setEpoch(epoch kafka.ProducerEpoch) {
	if p.epoch != epoch {
		p.epoch = epoch
		p.n = 0
		p.first = 0
	}
}

func (p *producer) addBatch(epoch kafka.ProducerEpoch, m BatchMeta) {
	p.setEpoch(epoch)
	if p.n == maxRecentBatches {
		p.first = (p.first + 1) % maxRecentBatches
		p.n--
	}
	p.batches[(p.first+p.n)%maxRecentBatches] = m
	p.n++
	p.lastTimestamp = m.Timestamp
}

// Entry is the state of one producer, as reported by DescribeProducers.
type Entry struct {
	ProducerID    kafka.ProducerID
	ProducerEpoch kafka.ProducerEpoch
	// LastSequence is NoSequence if nothing was written in this epoch.
	LastSequence int32
	// LastTimestamp is the timestamp of the last batch or marker in Unix milliseconds.
	LastTimestamp int64
	// CoordinatorEpoch is -1 before the first transaction marker.
	CoordinatorEpoch int32
	// CurrentTxnFirstOffset is UnknownOffset if no transaction is open.
	CurrentTxnFirstOffset kafka.Offset
}

func (p *producer) entry(id kafka.ProducerID) Entry {
	return Entry{
		ProducerID: id, ProducerEpoch: p.epoch, LastSequence: p.lastSequence(), LastTimestamp: p.lastTimestamp,
		CoordinatorEpoch: p.coordinatorEpoch, CurrentTxnFirstOffset: p.txnFirstOffset,
	}
}
