package coordinator

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// batch is the open batch of a partition: records that are replayed and not yet
// appended, and who waits for them. Without records nobody waits.
type batch[R any] struct {
	builder record.Builder
	waiters []waiter
	// begun is when the first record was added, position the journal's before it.
	begun    time.Time
	position int
	// proof goes with the batch of a transaction.
	proof producerstate.Proof
}

// write puts the records of a decision into the batch and its waiter behind it.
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
	if err := p.writable(); err != nil {
		p.complete(now, w, err)
		return
	}
	p.append(now, r, w)
}

// maxUncommitted bounds the changes that are remembered while the high watermark
// stands still.
const maxUncommitted = 1 << 17

// writable returns the error with which a write is refused now.
func (p *partition[S, R]) writable() error {
	if p.env.Journal.Len() >= maxUncommitted {
		return fmt.Errorf("%d changes are not committed: %w", maxUncommitted, kerr.CoordinatorNotAvailable)
	}
	return p.rt.opts.Log.CheckAppend(p.tp, p.epoch)
}

// park lets the waiter wait for all that was written before.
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

// recordOverhead bounds what a record needs beside key and value: its length,
// attributes, deltas, the lengths of key and value, and the header count.
const recordOverhead = 1 + 6*10

// append replays the records of one decision and adds them to the batch. The
// waiter belongs to the batch that takes the last one.
func (p *partition[S, R]) append(now time.Time, r Result[R], w waiter) {
	producer := NoProducer
	if r.Producer != nil {
		producer = *r.Producer
	}
	alone := producer != NoProducer // A batch belongs to one producer.
	whole := r.Atomic || alone
	encoded, size := p.encode(r.Records)
	if err := p.checkSize(now, encoded, size, r.Reserve, whole); err != nil {
		p.complete(now, w, err)
		return
	}
	if alone || whole && !p.roomFor(size) {
		if err := p.flush(now); err != nil {
			p.complete(now, w, err)
			return
		}
	}
	for i, kv := range encoded {
		if !whole && !p.roomFor(kv.size()) {
			if err := p.flush(now); err != nil {
				p.complete(now, w, err)
				return
			}
		}
		if p.batch.builder.Count() == 0 {
			p.begin(now, producer)
			p.batch.proof = r.Proof
		}
		if err := p.contain(func() { p.shard.Replay(p.batch.builder.NextOffset(), producer, r.Records[i]) }); err != nil {
			p.batch.waiters = append(p.batch.waiters, w)
			p.abort(now, err)
			return
		}
		p.batch.builder.Append(now.UnixMilli(), kv.key, kv.value)
	}
	p.batch.waiters = append(p.batch.waiters, w)
	if alone || p.rt.settings().AppendLinger == 0 || !p.roomFor(0) {
		// The failure is told to all who wait for the batch.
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

// checkSize refuses records that the log will not take in any batch: all
// together if they are whole, otherwise each. When they are appended, those who
// share the batch would pay for it too.
func (p *partition[S, R]) checkSize(now time.Time, records []keyValue, size, reserve int, whole bool) error {
	limit := p.rt.opts.Log.MaxBatchSize(p.tp)
	if limit <= 0 || record.HeaderSize+size+reserve <= limit {
		return nil // without a limit the log is not here any more, and says so.
	}
	if whole {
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

// checkBatch makes the batch to see how large it is, compressed as it will be.
func (p *partition[S, R]) checkBatch(now time.Time, records []keyValue, reserve, limit int) error {
	o := record.NewOptions(p.lastWritten)
	o.Codec = p.rt.settings().Compression
	builder := record.NewBuilder(o)
	for _, kv := range records {
		builder.Append(now.UnixMilli(), kv.key, kv.value)
	}
	if size := builder.Build().Size() + reserve; size > limit {
		return kafka.Errorf(kerr.MessageTooLarge, "what is to be stored needs a batch of %d bytes, %s takes %d: raise its max.message.bytes",
			size, p.tp.Topic, limit)
	}
	return nil
}

func (p *partition[S, R]) roomFor(size int) bool {
	return p.batch.builder.Len()+size < p.rt.opts.Log.MaxBatchSize(p.tp)
}

// begin opens a batch after the last record written.
func (p *partition[S, R]) begin(now time.Time, producer Producer) {
	o := record.NewOptions(p.lastWritten)
	o.Codec = p.rt.settings().Compression
	o.BaseSequence = 0 // As in Kafka, without a producer, too.
	if producer != NoProducer {
		o.ProducerID, o.ProducerEpoch = producer.ID, producer.Epoch
		o.Transactional = true
	}
	p.batch.builder.Reset(o)
	p.batch.begun = now
	p.batch.position = p.env.Journal.End()
}

// flush appends the open batch, if any. On failure what it has changed is taken
// back, everyone in it is told, and the error returned.
func (p *partition[S, R]) flush(now time.Time) error {
	if p.batch.builder.Count() == 0 {
		return nil
	}
	want := p.batch.builder.NextOffset()
	end, err := p.appendBatch(p.batch.builder.Build())
	switch {
	case err == nil && end != want:
		err = p.diverged(now, end, want)
	case err != nil:
		if !notLeader(err) && !producersFault(err) {
			p.log.Error("Could not write", "error", err)
		}
		p.abort(now, err)
	default:
		p.appended(now, end)
	}
	return err
}

func (p *partition[S, R]) appendBatch(b record.Batch) (kafka.Offset, error) {
	if b.IsTransactional() {
		return p.rt.opts.Log.AppendAs(p.tp, p.epoch, b, p.batch.proof.Append(record.Coordinator))
	}
	return p.rt.opts.Log.Append(p.tp, p.epoch, b)
}

// appended parks the batch's waiters until the high watermark reaches end.
func (p *partition[S, R]) appended(now time.Time, end kafka.Offset) {
	p.lastWritten = end
	p.written = append(p.written, mark{end: end, position: p.env.Journal.End()})
	for _, w := range p.batch.waiters {
		p.parked = append(p.parked, parked{waiter: w, offset: end})
	}
	clear(p.batch.waiters)
	p.batch.waiters = p.batch.waiters[:0]
	p.resetBatch()
	p.raiseHighWatermark(p.rt.opts.Log.HighWatermark(p.tp))
	p.release(now)
}

// diverged loads the shard again because the log does not end where it should:
// somebody else has written to it.
func (p *partition[S, R]) diverged(now time.Time, end, want kafka.Offset) error {
	p.log.Error("The log has changed beside its coordinator, which loads its state again", "end", int64(end), "want", int64(want))
	p.reload(now)
	return fmt.Errorf("the log ends at %d, the state at %d: %w", end, want, kerr.NotCoordinator)
}

// resetBatch empties the batch and keeps its memory if that is not too much.
func (p *partition[S, R]) resetBatch() {
	if p.batch.builder.Len() > p.rt.settings().MaxCachedBuffer {
		p.batch.builder = record.Builder{}
		return
	}
	p.batch.builder.Reset(record.NewOptions(p.lastWritten))
}

// abort takes back what the open batch has changed and fails who waits for it.
func (p *partition[S, R]) abort(now time.Time, err error) {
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
	// CoordinatorEpoch is the transaction coordinator's.
	CoordinatorEpoch int32
	// TransactionVersion and IfUnchanged are those of producerstate.Append.
	TransactionVersion int16
	IfUnchanged        *producerstate.Entry
}

// Batch gives what is appended for the marker, and how.
func (m Marker) Batch(now time.Time) (record.Batch, producerstate.Append) {
	end := record.EndTxnMarker{Commit: m.Committed, CoordinatorEpoch: m.CoordinatorEpoch}
	return record.NewEndTxnBatch(end, now.UnixMilli(), m.ID, m.Epoch),
		producerstate.Append{Origin: record.Coordinator, TransactionVersion: m.TransactionVersion, IfUnchanged: m.IfUnchanged}
}

// endTransaction appends and replays a marker.
func (p *partition[S, R]) endTransaction(now time.Time, m Marker, done func(error)) {
	err := p.refusal()
	if err == nil {
		err = p.writable()
	}
	if err == nil {
		err = p.flush(now)
	}
	if err != nil {
		done(err)
		return
	}
	marker, as := m.Batch(now)
	end, err := p.rt.opts.Log.AppendAs(p.tp, p.epoch, marker, as)
	if err == nil && end != p.lastWritten+1 {
		err = p.diverged(now, end, p.lastWritten+1)
	}
	if err != nil {
		done(err)
		return
	}
	if p.contain(func() { p.shard.ReplayEndTransaction(m.Producer, m.Committed) }) != nil {
		p.reload(now) // It is in the log.
		done(kerr.NotCoordinator)
		return
	}
	p.batch.waiters = append(p.batch.waiters, waiter{done: done, deadline: now.Add(p.rt.settings().WriteTimeout)})
	p.appended(now, end)
}
