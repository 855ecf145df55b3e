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

// Options is what a Pass knows beside the batches.
type Options struct {
	// FirstDirtyOffset and FirstUncleanableOffset are those of the Backlog.
	FirstDirtyOffset, FirstUncleanableOffset kafka.Offset
	// Aborted are the aborted transactions that begin below FirstUncleanableOffset, in the order
	// of their markers. All others there are committed.
	Aborted []producerstate.AbortedTxn
	// Producers are those whose state the log keeps.
	Producers map[kafka.ProducerID]producerstate.LastRecord
	// NowMs is the time, DeleteRetentionMs is delete.retention.ms.
	NowMs, DeleteRetentionMs int64
	// KeepsDeletes keeps tombstones and markers beyond their delete horizon.
	KeepsDeletes bool

	// Memory is for the keys: at least MinMemory bytes of zeros, which belong to the Pass.
	Memory []byte
	// LoadFactor is log.cleaner.io.buffer.load.factor.
	LoadFactor float64
	// Secret must be one that no client can guess.
	Secret [16]byte
}

// Pass is one cleaning of a log: Index for the dirty batches, then Filter for all, each in the
// order of their offsets. It belongs to one goroutine. Errors say that a batch makes no sense,
// and end it.
type Pass struct {
	o       Options
	end     kafka.Offset
	latest  *offsetMap
	aborted map[kafka.ProducerID][]producerstate.AbortedTxn
	// indexed are the producers of whose current transaction Index has taken records, kept those
	// of whose Filter has left a batch.
	indexed, kept map[kafka.ProducerID]bool
	leaderEpoch   kafka.LeaderEpoch
	builder       record.Builder
	keyless       int64
}

// NewPass returns a Pass that has seen nothing.
func NewPass(o Options) *Pass {
	p := &Pass{
		o: o, end: o.FirstUncleanableOffset, latest: newOffsetMap(o.FirstDirtyOffset, o.Memory, o.LoadFactor, o.Secret),
		aborted: map[kafka.ProducerID][]producerstate.AbortedTxn{}, leaderEpoch: kafka.NoLeaderEpoch,
		indexed: map[kafka.ProducerID]bool{}, kept: map[kafka.ProducerID]bool{},
	}
	for _, t := range o.Aborted {
		p.aborted[t.ProducerID] = append(p.aborted[t.ProducerID], t)
	}
	return p
}

// Index takes note of the keys of a dirty batch. It gives false if it wants no more: the memory
// is full, or the batch is uncleanable.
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
		if offset := b.Offset(&r); r.Key != nil && offset >= p.o.FirstDirtyOffset && !p.latest.put(r.Key, offset) {
			p.end = offset
			return false, nil
		}
	}
	return true, nil
}

// checkMarker keeps a transaction index that was lost from having aborted values replace
// committed ones.
func (p *Pass) checkMarker(b record.Batch) error {
	marker, found, err := readMarker(b)
	if !found {
		return err
	}
	if marker == record.ControlAbort && p.indexed[b.ProducerID()] {
		return fmt.Errorf("the transaction index lacks the transaction that is aborted at offset %d", b.BaseOffset())
	}
	delete(p.indexed, b.ProducerID())
	return nil
}

// readMarker returns how a control batch ends a transaction, if it does.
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
		i, _ := slices.BinarySearchFunc(all, b.BaseOffset(), func(t producerstate.AbortedTxn, offset kafka.Offset) int { return cmp.Compare(t.LastOffset, offset) })
		if i < len(all) && all[i].FirstOffset <= b.LastOffset() {
			return all[i], true
		}
	}
	return producerstate.AbortedTxn{}, false
}

// End is the first dirty offset after the Pass, once Index is done. It may lie within a batch.
func (p *Pass) End() kafka.Offset { return p.end }

// BufferUsed is how many bytes of the memory hold keys.
func (p *Pass) BufferUsed() int { return (p.latest.n + len(p.latest.pending)) * entrySize }

// Keyless is how many records Filter has dropped for want of a key. They are from before the
// topic was a compacted one.
func (p *Pass) Keyless() int64 { return p.keyless }

// Filter gives what stays of a batch: itself, nil, or another that is valid until the next call.
//
// Differs from Kafka: of the first batch of each leader epoch compaction leaves at least the header.
// Else a replica that copies the log takes the epoch to begin later, and as a leader lets
// followers keep records that were never committed.
func (p *Pass) Filter(b record.Batch) (kept record.Batch, err error) {
	p.latest.settle()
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

// Placeholder returns a batch without records and producer that has the offsets, the leader epoch
// and the time of one of which nothing stays. It is valid until the next call.
func (p *Pass) Placeholder(b record.Batch) record.Batch {
	o := record.NewOptions(b.BaseOffset())
	o.LeaderEpoch, o.TimestampType = b.LeaderEpoch(), b.TimestampType()
	return p.empty(b, o)
}

func (p *Pass) filterMarker(b record.Batch) (record.Batch, error) {
	_, found, err := readMarker(b)
	if err != nil || !found && b.Count() > 0 {
		return b, err
	}
	producer, active := p.o.Producers[b.ProducerID()]
	_, hasHorizon := p.horizon(b)
	switch {
	case found && p.kept[b.ProducerID()]:
		delete(p.kept, b.ProducerID())
		return b, nil
	case active && producer.LastDataOffset == kafka.UnknownOffset && producer.ProducerEpoch == b.ProducerEpoch():
		return b, nil // Nothing else tells the epoch that fences older ones.
	case !found, p.isExpired(b):
		return nil, nil
	case hasHorizon:
		return b, nil
	}
	return p.rewrite(b, p.withHorizon(b), func(kafka.Offset, []byte, []byte) bool { return true })
}

func (p *Pass) filterData(b record.Batch) (kept record.Batch, err error) {
	if _, aborted := p.AbortedTxn(b); !aborted {
		if kept, err = p.filterRecords(b); err != nil {
			return nil, err
		}
	}
	if producer, active := p.o.Producers[b.ProducerID()]; kept == nil && active && producer.LastDataOffset == b.LastOffset() {
		kept = p.empty(b, optionsOf(b))
	}
	if kept != nil && b.IsTransactional() {
		p.kept[b.ProducerID()] = true
	}
	return kept, nil
}

func (p *Pass) filterRecords(b record.Batch) (record.Batch, error) {
	expired, hasTombstone := p.isExpired(b), false
	stays := func(offset kafka.Offset, key, value []byte) bool {
		switch {
		case offset >= p.end:
			return true
		case key == nil:
			p.keyless++
			return false
		case value == nil && expired, p.latest.isReplaced(key, offset):
			return false
		}
		hasTombstone = hasTombstone || value == nil
		return true
	}
	keyless := p.keyless
	kept, err := p.rewrite(b, optionsOf(b), stays)
	// The horizon is the whole batch's: it waits until all its tombstones have done their work.
	if _, hasHorizon := p.horizon(b); err != nil || !hasTombstone || hasHorizon || b.NextOffset() > p.end {
		return kept, err
	}
	p.keyless = keyless
	return p.rewrite(b, p.withHorizon(b), stays)
}

// rewrite returns a batch of the records that stay: b if that would be the same, nil without any.
func (p *Pass) rewrite(b record.Batch, o record.Options, stays func(offset kafka.Offset, key, value []byte) bool) (record.Batch, error) {
	p.builder.Reset(o)
	next, last := b.BaseOffset(), b.LastOffset()
	for r, err := range b.Records(record.MaxStoredDecompressed) {
		if err != nil {
			return nil, err
		}
		offset := b.Offset(&r)
		if offset < next || offset > last {
			return nil, fmt.Errorf("a record of offset %d where only %d to %d are possible", offset, next, last)
		}
		if next = offset + 1; stays(offset, r.Key, r.Value) {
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

func (p *Pass) empty(b record.Batch, o record.Options) record.Batch {
	o.HasDeleteHorizon = false
	p.builder.Reset(o)
	p.builder.SetLastOffset(b.LastOffset())
	p.builder.SetMaxTimestamp(b.MaxTimestamp())
	return p.builder.Build()
}

// horizon returns the delete horizon of a batch, if it counts. A dirty batch has its own from the
// leader, or from a client: here what it deletes has been readable until now.
func (p *Pass) horizon(b record.Batch) (horizonMs int64, ok bool) {
	horizonMs, ok = b.DeleteHorizon()
	return horizonMs, ok && b.NextOffset() <= p.o.FirstDirtyOffset
}

// isExpired reports whether the tombstones of a batch may go, or its marker.
func (p *Pass) isExpired(b record.Batch) bool {
	horizonMs, ok := p.horizon(b)
	return ok && horizonMs <= p.o.NowMs && !p.o.KeepsDeletes
}

func (p *Pass) withHorizon(b record.Batch) record.Options {
	o := optionsOf(b)
	o.HasDeleteHorizon, o.DeleteHorizonMs = true, p.o.NowMs+min(p.o.DeleteRetentionMs, math.MaxInt64-p.o.NowMs)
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
