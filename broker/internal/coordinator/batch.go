package coordinator

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// batch is the record batch that a partition is building. It holds records that have been applied to the shard's state
// but not yet appended to the log, and the operations that wait for them. An empty batch has no waiting operations.
type batch[R any] struct {
	builder record.Builder
	waiters []waiter
	// start is the time when the batch's first record was added. position is the undo log position before that record.
	// If the append fails, the state is rolled back to position.
	start    time.Time
	position int
	// proof is the result of verifying that the partition is part of the producer's transaction. It is passed to the
	// log together with a transactional batch.
	proof producerstate.VerificationResult
}

// write adds the records of an operation to the record batch that is being built. done is called when they are
// committed.
func (p *partition[S, R]) write(now time.Time, r Result[R], done func(error)) {
	w := waiter{hook: r.Done, done: done, deadline: now.Add(p.rt.settings().WriteTimeout)}
	if len(r.Records) == 0 {
		if r.Soft {
			p.complete(now, w, nil)
		} else {
			p.park(now, w)
		}
		return
	}
	if err := p.checkWritable(); err != nil {
		p.complete(now, w, err)
		return
	}
	p.append(now, r, w)
}

// maxUncommitted limits the number of uncommitted state changes that are kept for rollback while the high watermark is
// not advancing.
const maxUncommitted = 1 << 17

// checkWritable returns an error if the partition cannot accept a write now.
func (p *partition[S, R]) checkWritable() error {
	if p.env.Journal.Len() >= maxUncommitted {
		return fmt.Errorf("%d changes are waiting to be committed: %w", maxUncommitted, kerr.CoordinatorNotAvailable)
	}
	return p.rt.opts.Log.CheckAppend(p.tp, p.epoch)
}

// park delays the completion of an operation until all earlier writes are committed.
func (p *partition[S, R]) park(now time.Time, w waiter) {
	switch {
	case p.batch.builder.Count() > 0:
		p.batch.waiters = append(p.batch.waiters, w)
	case kafka.Offset(p.highWatermark.Load()) < p.lastWritten:
		p.parked = append(p.parked, parked{waiter: w, offset: p.lastWritten})
	default:
		p.complete(now, w, nil)
	}
}

// recordOverhead is an upper bound on the size of a record without its key and value. It covers the length, attributes,
// deltas, key and value lengths, and header count.
const recordOverhead = 1 + 6*10

// append applies the records of one operation to the shard's state and adds them to the record batch that is being
// built. If the records span several batches, w is completed when the last batch is committed.
func (p *partition[S, R]) append(now time.Time, r Result[R], w waiter) {
	producer := NoProducer
	if r.Producer != nil {
		producer = *r.Producer
	}
	// A record batch has one producer ID, so a transactional write needs its own batch.
	transactional := producer != NoProducer
	atomic := r.Atomic || transactional
	encoded, size := p.encode(r.Records)
	if err := p.checkSize(now, encoded, size, r.Reserve, atomic); err != nil {
		p.complete(now, w, err)
		return
	}
	switch {
	case transactional, atomic && !p.hasRoomFor(size):
		if err := p.flush(now); err != nil {
			p.complete(now, w, err)
			return
		}
	}
	for i, kv := range encoded {
		if !atomic && !p.hasRoomFor(kv.size()) {
			if err := p.flush(now); err != nil {
				p.complete(now, w, err)
				return
			}
		}
		if p.batch.builder.Count() == 0 {
			p.beginBatch(now, producer)
			p.batch.proof = r.Proof
		}
		err := p.recoverPanic(func() { p.shard.Replay(p.batch.builder.NextOffset(), producer, r.Records[i]) })
		if err != nil {
			p.batch.waiters = append(p.batch.waiters, w)
			p.abortBatch(now, err)
			return
		}
		p.batch.builder.Append(now.UnixMilli(), kv.key, kv.value)
	}
	p.batch.waiters = append(p.batch.waiters, w)
	if transactional || p.rt.settings().AppendLinger == 0 || !p.hasRoomFor(0) {
		// Ignore the error, because flush passes it to every operation that waits for the batch.
		_ = p.flush(now)
	}
}

type keyValue struct{ key, value []byte }

func (kv keyValue) size() int { return len(kv.key) + len(kv.value) + recordOverhead }

func (p *partition[S, R]) encode(records []R) (encoded []keyValue, size int) {
	encoded = make([]keyValue, len(records))
	for i, r := range records {
		key, value := p.rt.opts.Codec.Encode(r)
		encoded[i] = keyValue{key, value}
		size += encoded[i].size()
	}
	return encoded, size
}

// checkSize rejects records that exceed the log's maximum batch size. It checks them together if atomic is set, and one
// by one otherwise. Without this check, the append would also fail the other operations in the batch.
func (p *partition[S, R]) checkSize(now time.Time, records []keyValue, size, reserve int, atomic bool) error {
	limit := p.rt.opts.Log.MaxBatchSize(p.tp)
	if limit <= 0 || record.HeaderSize+size+reserve <= limit {
		// Skip the size check if the records fit, or if the limit is 0. A limit of 0 means that this broker no longer
		// hosts the partition, so the append will fail anyway.
		return nil
	}
	if atomic {
		return p.checkBatch(now, records, reserve, limit)
	}
	for i := range records {
		if record.HeaderSize+records[i].size()+reserve <= limit {
			continue
		}
		if err := p.checkBatch(now, records[i:i+1], reserve, limit); err != nil {
			return err
		}
	}
	return nil
}

// checkBatch returns MESSAGE_TOO_LARGE if the compressed size of a batch with the given records, plus reserve, exceeds
// limit bytes.
func (p *partition[S, R]) checkBatch(now time.Time, records []keyValue, reserve, limit int) error {
	o := record.NewOptions(p.lastWritten)
	o.Codec = p.rt.settings().Compression
	builder := record.NewBuilder(o)
	for _, kv := range records {
		builder.Append(now.UnixMilli(), kv.key, kv.value)
	}
	if size := builder.Build().Size() + reserve; size > limit {
		return kafka.Errorf(kerr.MessageTooLarge,
			"the records need a batch of %d bytes, but topic %s accepts at most %d; increase its max.message.bytes",
			size, p.tp.Topic, limit)
	}
	return nil
}

func (p *partition[S, R]) hasRoomFor(size int) bool {
	return p.batch.builder.Len()+size < p.rt.opts.Log.MaxBatchSize(p.tp)
}

// beginBatch opens a new batch at the end of the log.
func (p *partition[S, R]) beginBatch(now time.Time, producer Producer) {
	o := record.NewOptions(p.lastWritten)
	o.Codec = p.rt.settings().Compression
	o.BaseSequence = 0 // Kafka also uses base sequence 0 for batches without a producer ID.
	if producer != NoProducer {
		o.ProducerID = producer.ID
		o.ProducerEpoch = producer.Epoch
		o.Transactional = true
	}
	p.batch.builder.Reset(o)
	p.batch.start = now
	p.batch.position = p.env.Journal.End()
}

// flush appends the open batch, if there is one. If the append fails, flush rolls back the batch's changes, fails its
// waiters and returns the error.
func (p *partition[S, R]) flush(now time.Time) error {
	if p.batch.builder.Count() == 0 {
		return nil
	}
	want := p.batch.builder.NextOffset()
	end, err := p.appendBatch(p.batch.builder.Build())
	switch {
	case err == nil && end != want:
		err = p.reloadAfterDivergence(now, end, want)
	case err != nil:
		if !isNotLeaderError(err) && !isProducerError(err) {
			p.log.Error("Could not append to the coordinator's log", "error", err)
		}
		p.abortBatch(now, err)
	default:
		p.parkBatchWaiters(now, end)
	}
	return err
}

func (p *partition[S, R]) appendBatch(b record.Batch) (kafka.Offset, error) {
	if b.IsTransactional() {
		return p.rt.opts.Log.AppendAs(p.tp, p.epoch, b, p.batch.proof.Append(record.Coordinator))
	}
	return p.rt.opts.Log.Append(p.tp, p.epoch, b)
}

// parkBatchWaiters makes the operations of the appended batch wait until the high watermark reaches the offset end.
func (p *partition[S, R]) parkBatchWaiters(now time.Time, end kafka.Offset) {
	p.lastWritten = end
	p.written = append(p.written, commitPoint{end: end, position: p.env.Journal.End()})
	for _, w := range p.batch.waiters {
		p.parked = append(p.parked, parked{waiter: w, offset: end})
	}
	clear(p.batch.waiters)
	p.batch.waiters = p.batch.waiters[:0]
	p.resetBatch()
	p.raiseHighWatermark(p.rt.opts.Log.HighWatermark(p.tp))
	p.commitToHighWatermark(now)
}

// reloadAfterDivergence reloads the shard after an append returned an unexpected end offset, which means that another
// writer has appended to the log.
func (p *partition[S, R]) reloadAfterDivergence(now time.Time, end, want kafka.Offset) error {
	p.log.Error("The coordinator's log has an unexpected end offset; reloading the state",
		"end", int64(end), "want", int64(want))
	p.reload(now)
	return fmt.Errorf("the log ends at offset %d, but the coordinator expected %d: %w", end, want, kerr.NotCoordinator)
}

// resetBatch empties the batch. It keeps the buffer unless the buffer exceeds MaxCachedBuffer.
func (p *partition[S, R]) resetBatch() {
	if p.batch.builder.Len() > p.rt.settings().MaxCachedBuffer {
		p.batch.builder = record.Builder{}
		return
	}
	p.batch.builder.Reset(record.NewOptions(p.lastWritten))
}

// abortBatch discards the batch that is being built, rolls back its state changes, and fails its operations with err.
func (p *partition[S, R]) abortBatch(now time.Time, err error) {
	if p.batch.builder.Count() == 0 && len(p.batch.waiters) == 0 {
		return
	}
	p.env.Journal.Rollback(p.batch.position)
	waiters := p.batch.waiters
	p.batch.waiters = nil
	p.resetBatch()
	for _, w := range waiters {
		p.complete(now, w, err)
	}
}

// Marker ends a producer's transaction on a partition.
type Marker struct {
	Producer
	Committed bool
	// CoordinatorEpoch is the epoch of the transaction coordinator that sent the marker.
	CoordinatorEpoch int32
	// TransactionVersion is the version of the transaction protocol (KIP-890). IfUnchanged, if not nil, makes the
	// append conditional: it fails unless the producer's state in the partition still equals IfUnchanged.
	TransactionVersion int16
	IfUnchanged        *producerstate.Entry
}

// Batch returns the control batch for the marker and the options for appending it.
func (m Marker) Batch(now time.Time) (record.Batch, producerstate.Append) {
	end := record.EndTxnMarker{Commit: m.Committed, CoordinatorEpoch: m.CoordinatorEpoch}
	return record.NewEndTxnBatch(end, now.UnixMilli(), m.ID, m.Epoch),
		producerstate.Append{
			Origin:             record.Coordinator,
			TransactionVersion: m.TransactionVersion,
			IfUnchanged:        m.IfUnchanged,
		}
}

// endTransaction appends a transaction commit or abort marker to the log and applies it to the shard's state.
func (p *partition[S, R]) endTransaction(now time.Time, m Marker, done func(error)) {
	err := p.checkActive()
	if err == nil {
		err = p.checkWritable()
	}
	if err == nil {
		err = p.flush(now)
	}
	if err != nil {
		done(err)
		return
	}
	marker, appendOpts := m.Batch(now)
	end, err := p.rt.opts.Log.AppendAs(p.tp, p.epoch, marker, appendOpts)
	if err == nil && end != p.lastWritten+1 {
		err = p.reloadAfterDivergence(now, end, p.lastWritten+1)
	}
	if err != nil {
		done(err)
		return
	}
	if p.recoverPanic(func() { p.shard.ReplayEndTransaction(m.Producer, m.Committed) }) != nil {
		// Reload the partition's state from the log, because the transaction marker is already written and cannot be
		// rolled back.
		p.reload(now)
		done(kerr.NotCoordinator)
		return
	}
	p.batch.waiters = append(p.batch.waiters, waiter{done: done, deadline: now.Add(p.rt.settings().WriteTimeout)})
	p.parkBatchWaiters(now, end)
}
