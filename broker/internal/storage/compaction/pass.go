package compaction

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Options holds the inputs of a Pass other than the batches.
type Options struct {
	// FirstDirtyOffset and FirstUncleanableOffset are taken from the log's Backlog.
	FirstDirtyOffset, FirstUncleanableOffset kafka.Offset
	// Aborted lists the aborted transactions that begin below FirstUncleanableOffset, in the order of their markers.
	// All other transactions below that offset are committed.
	Aborted []producerstate.AbortedTxn
	// Producers holds the last record of each producer in the log's producer state.
	Producers map[kafka.ProducerID]producerstate.LastRecord
	// NowMs is the current time in Unix milliseconds, and DeleteRetentionMs is delete.retention.ms.
	NowMs, DeleteRetentionMs int64
	// DeletesEnd is the offset from which tombstones and transaction markers are retained even after their delete
	// horizon.
	DeletesEnd kafka.Offset
	// IsInTier, if not nil, reports whether an object store may still have records of an aborted transaction. The
	// header of its first batch is then retained, so that a replica that copies the log can hide those records.
	IsInTier func(producerstate.AbortedTxn) bool
	// HasReceipts enables the rules for receipts.
	HasReceipts bool

	// Memory backs the offset map. It must be zeroed and have at least MinMemory bytes. The Pass takes ownership of it.
	Memory []byte
	// LoadFactor is log.cleaner.io.buffer.load.factor.
	LoadFactor float64
	// Secret is the key for hashing record keys. It must be unpredictable to clients.
	Secret [16]byte
}

// Pass is one compaction pass over a log. Call Index for the dirty batches and then Filter for all batches, both in
// offset order. An error indicates a malformed batch and ends the Pass. A Pass is not safe for concurrent use.
type Pass struct {
	o      Options
	end    kafka.Offset
	latest *offsetMap
	// receipts holds the offset in the last receipt for each receiptKey.
	receipts map[entry]kafka.Offset
	aborted  map[kafka.ProducerID][]producerstate.AbortedTxn
	// indexed is the set of producers whose current transaction has records in the offset map. kept is the set of
	// producers whose current transaction has at least one batch that survives compaction.
	indexed, kept map[kafka.ProducerID]bool
	leaderEpoch   kafka.LeaderEpoch
	builder       record.Builder
	keyless       int64
}

// NewPass returns a new Pass.
func NewPass(o Options) *Pass {
	p := &Pass{
		o: o, end: o.FirstUncleanableOffset, latest: newOffsetMap(o.FirstDirtyOffset, o.Memory, o.LoadFactor, o.Secret),
		aborted: map[kafka.ProducerID][]producerstate.AbortedTxn{}, leaderEpoch: kafka.NoLeaderEpoch,
		indexed: map[kafka.ProducerID]bool{}, kept: map[kafka.ProducerID]bool{}, receipts: map[entry]kafka.Offset{},
	}
	for _, t := range o.Aborted {
		p.aborted[t.ProducerID] = append(p.aborted[t.ProducerID], t)
	}
	return p
}

// Index adds the keys of a batch from the dirty part of the log to the offset map. It returns false if no more batches
// can be added, because the map is full or the batch is beyond the cleanable offset range.
func (p *Pass) Index(b record.Batch) (more bool, err error) {
	if b.BaseOffset() >= p.end {
		return false, nil
	}
	if b.IsControl() {
		return true, p.checkMarker(b)
	}
	if _, aborted := p.AbortedTxn(b); aborted {
		return true, nil
	}
	if b.IsTransactional() {
		p.indexed[b.ProducerID()] = true
	}
	for r, err := range b.Records(record.MaxStoredDecompressed) {
		if err != nil {
			return false, err
		}
		if offset := b.Offset(&r); offset >= p.o.FirstDirtyOffset && !p.index(&r, offset) {
			p.end = offset
			return false, nil
		}
	}
	return true, nil
}

// checkMarker returns an error if b is an abort marker for a transaction whose records were added to the offset map as
// if they were committed. That happens if the transaction index was lost. Without this check, compaction would keep
// aborted values and delete the committed values of the same keys.
func (p *Pass) checkMarker(b record.Batch) error {
	marker, found, err := readMarker(b)
	if !found {
		return err
	}
	if marker == record.ControlAbort && p.indexed[b.ProducerID()] {
		return fmt.Errorf("the transaction index has no entry for the transaction that is aborted at offset %d",
			b.BaseOffset())
	}
	delete(p.indexed, b.ProducerID())
	return nil
}

// readMarker returns the type of a control batch. found is false unless it is a commit or abort marker.
func readMarker(b record.Batch) (marker record.ControlType, found bool, err error) {
	for r, err := range b.Records(record.MaxStoredDecompressed) {
		if err == nil {
			marker, err = record.ParseControlKey(r.Key)
		}
		return marker, err == nil && (marker == record.ControlAbort || marker == record.ControlCommit), err
	}
	return 0, false, nil
}

// AbortedTxn returns the aborted transaction that a batch belongs to, or is the marker of.
func (p *Pass) AbortedTxn(b record.Batch) (producerstate.AbortedTxn, bool) {
	if b.IsTransactional() {
		all := p.aborted[b.ProducerID()]
		i, _ := slices.BinarySearchFunc(all, b.BaseOffset(), func(t producerstate.AbortedTxn, offset kafka.Offset) int {
			return cmp.Compare(t.LastOffset, offset)
		})
		if i < len(all) && all[i].FirstOffset <= b.LastOffset() {
			return all[i], true
		}
	}
	return producerstate.AbortedTxn{}, false
}

// End returns the exclusive end of the offset range that this Pass compacts, which becomes the log's first dirty
// offset. It is valid after the last call of Index, and may be in the middle of a batch.
func (p *Pass) End() kafka.Offset { return p.end }

// BufferUsed returns the number of bytes of the offset map that hold keys.
func (p *Pass) BufferUsed() int { return (p.latest.n + len(p.latest.pending)) * entrySize }

// NumKeyless returns the number of records that Filter has dropped because they have no key. Such records were written
// before the topic was compacted.
func (p *Pass) NumKeyless() int64 { return p.keyless }

// Filter returns the retained part of a batch. The result is b itself, nil, or a new batch that is valid until the next
// call.
//
// Differs from Kafka: compaction retains at least the header of the first batch of each leader epoch. Otherwise a
// replica that copies the log would record a later start offset for the epoch. If that replica became the leader, its
// followers could keep records that were never committed.
func (p *Pass) Filter(b record.Batch) (kept record.Batch, err error) {
	p.latest.insertPending()
	beginsEpoch := b.LeaderEpoch() > p.leaderEpoch
	p.leaderEpoch = max(p.leaderEpoch, b.LeaderEpoch())
	switch {
	case b.BaseOffset() >= p.end:
		return b, nil
	case b.IsControl():
		kept, err = p.filterMarker(b)
	default:
		kept, err = p.filterData(b)
	}
	if err == nil && kept == nil && beginsEpoch {
		kept = p.Placeholder(b)
	}
	return kept, err
}

// Placeholder returns an empty batch without a producer ID that has the offsets, leader epoch and timestamp of b. The
// result is valid until the next call.
func (p *Pass) Placeholder(b record.Batch) record.Batch {
	o := record.NewOptions(b.BaseOffset())
	o.LeaderEpoch = b.LeaderEpoch()
	o.TimestampType = b.TimestampType()
	return p.emptyBatch(b, o)
}

func (p *Pass) filterMarker(b record.Batch) (record.Batch, error) {
	_, found, err := readMarker(b)
	isOtherControl := err == nil && !found && b.Count() > 0
	if err != nil || isOtherControl {
		return b, err
	}
	producer, active := p.o.Producers[b.ProducerID()]
	_, hasHorizon := p.deleteHorizon(b)
	switch {
	case found && p.kept[b.ProducerID()]:
		delete(p.kept, b.ProducerID())
		return b, nil
	case active && producer.LastDataOffset == kafka.UnknownOffset && producer.ProducerEpoch == b.ProducerEpoch():
		// Keep the transaction marker, because it is the only batch that has the producer's current epoch. That epoch
		// is needed to fence older producers.
		return b, nil
	case !found, p.isExpired(b):
		return nil, nil
	case hasHorizon:
		return b, nil
	}
	return p.rewrite(b, p.withHorizon(b), func(kafka.Offset, []byte, []byte) bool { return true })
}

func (p *Pass) filterData(b record.Batch) (kept record.Batch, err error) {
	txn, aborted := p.AbortedTxn(b)
	if !aborted {
		if kept, err = p.filterRecords(b); err != nil {
			return nil, err
		}
	}
	producer, active := p.o.Producers[b.ProducerID()]
	beginsTieredTxn := aborted && b.BaseOffset() <= txn.FirstOffset && p.o.IsInTier != nil && p.o.IsInTier(txn)
	isLastOfProducer := active && producer.LastDataOffset == b.LastOffset()
	if kept == nil && (isLastOfProducer || beginsTieredTxn) {
		kept = p.emptyBatch(b, optionsOf(b))
	}
	if kept != nil && b.IsTransactional() {
		p.kept[b.ProducerID()] = true
	}
	return kept, nil
}

func (p *Pass) filterRecords(b record.Batch) (record.Batch, error) {
	expired, hasTombstone := p.isExpired(b), false
	retain := func(offset kafka.Offset, key, value []byte) bool {
		switch {
		case offset >= p.end:
			return true
		case key == nil && !p.o.HasReceipts:
			p.keyless++
			return false
		case value == nil && expired, key != nil && p.latest.isReplaced(key, offset), p.hasReceipt(key, offset):
			return false
		}
		hasTombstone = hasTombstone || value == nil
		return true
	}
	keyless := p.keyless
	kept, err := p.rewrite(b, optionsOf(b), retain)
	// Set the delete horizon only if the offset map covers the whole batch, because the horizon applies to all
	// tombstones in the batch.
	if _, hasHorizon := p.deleteHorizon(b); err != nil || !hasTombstone || hasHorizon || b.NextOffset() > p.end {
		return kept, err
	}
	p.keyless = keyless
	return p.rewrite(b, p.withHorizon(b), retain)
}

// rewrite returns a batch with the records of b that retain accepts. It returns b if nothing changes, and nil if no
// record is retained.
func (p *Pass) rewrite(
	b record.Batch, o record.Options, retain func(offset kafka.Offset, key, value []byte) bool,
) (record.Batch, error) {
	p.builder.Reset(o)
	next, last := b.BaseOffset(), b.LastOffset()
	for r, err := range b.Records(record.MaxStoredDecompressed) {
		if err != nil {
			return nil, err
		}
		offset := b.Offset(&r)
		if offset < next || offset > last {
			return nil, fmt.Errorf("record offset %d is outside the expected range %d to %d", offset, next, last)
		}
		next = offset + 1
		if retain(offset, r.Key, r.Value) {
			p.builder.AppendAt(offset, b.Timestamp(&r), r.Key, r.Value, r.Headers...)
		}
	}
	switch {
	case p.builder.Count() == 0:
		return nil, nil
	case p.builder.Count() == int(b.Count()) && o == optionsOf(b):
		return b, nil
	}
	p.builder.SetLastOffset(last)
	return p.builder.Build(), nil
}

func (p *Pass) emptyBatch(b record.Batch, o record.Options) record.Batch {
	o.HasDeleteHorizon = false
	p.builder.Reset(o)
	p.builder.SetLastOffset(b.LastOffset())
	p.builder.SetMaxTimestamp(b.MaxTimestamp())
	return p.builder.Build()
}

// deleteHorizon returns the time after which the tombstones in a batch may be removed (KIP-534).
//
// If this replica has not compacted the batch yet, any delete horizon in it was set by the leader or a client and is
// ignored. This replica may still hold the older values of the deleted keys, so it must keep the tombstones.
func (p *Pass) deleteHorizon(b record.Batch) (horizonMs int64, ok bool) {
	horizonMs, ok = b.DeleteHorizon()
	return horizonMs, ok && b.NextOffset() <= p.o.FirstDirtyOffset
}

// isExpired reports whether the tombstones or the transaction marker in a batch may be removed.
func (p *Pass) isExpired(b record.Batch) bool {
	horizonMs, ok := p.deleteHorizon(b)
	return ok && horizonMs <= p.o.NowMs && b.NextOffset() <= p.o.DeletesEnd
}

func (p *Pass) withHorizon(b record.Batch) record.Options {
	o := optionsOf(b)
	o.HasDeleteHorizon = true
	o.DeleteHorizonMs = p.o.NowMs + min(p.o.DeleteRetentionMs, math.MaxInt64-p.o.NowMs)
	return o
}

func optionsOf(b record.Batch) record.Options {
	o := record.Options{
		BaseOffset: b.BaseOffset(), LeaderEpoch: b.LeaderEpoch(), Codec: b.Codec(),
		TimestampType: b.TimestampType(), LogAppendTimeMs: b.MaxTimestamp(),
		ProducerID: b.ProducerID(), ProducerEpoch: b.ProducerEpoch(), BaseSequence: b.BaseSequence(),
		Transactional: b.IsTransactional(), Control: b.IsControl(),
	}
	o.DeleteHorizonMs, o.HasDeleteHorizon = b.DeleteHorizon()
	return o
}
