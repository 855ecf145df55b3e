package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// A repair writes new segments beside the damaged ones, and swaps them in as compaction does (see swap.go). It removes
// nothing before the replacement is complete, verified and durable, and it never changes the log end offset. A replica
// therefore keeps all its intact records through any failure or crash, and can stay in the ISR (ADR 14).
//
// RepairSegment takes only the damaged batches from other replicas. Two replicas have the same batch at an offset if it
// has the same leader epoch (KIP-101), unless compaction has changed it. The producer state stays valid.
//
// If compaction has changed the batches, they must not be mixed. A batch from a less compacted replica could restore a
// value whose tombstone this log has removed. A batch from a more compacted one could lack a tombstone for a value that
// this log still has. The same holds for transaction markers. ReplaceRecords therefore takes all records from one
// replica.

// Source reads another replica of the partition. It returns batches that start with the one that contains offset from,
// or with the next one after a gap. The last batch may be incomplete. The result is empty at the end of the log.
type Source func(ctx context.Context, from kafka.Offset) ([]byte, error)

var (
	// ErrNoCopy indicates that a Source lacks the required records, or that its copy of them is damaged too.
	ErrNoCopy = errors.New("the replica has no intact copy")
	// ErrReplicasDiffer indicates that a Source has other batches than this log had in a damaged range.
	ErrReplicasDiffer = errors.New("the replica has different batches at the damaged offsets")
	// ErrCompacting indicates that a repair must wait, because the log cleaner has not stopped its pass yet.
	ErrCompacting = errors.New("the log is being compacted")
)

// repair is one attempt to replace damaged segments.
type repair struct {
	*inspection
	// outputs holds the new segments. Batches are appended to the last one through buffer.
	outputs []*replacement
	buffer  []byte
	// takesReferences is true if the last output begins with a reference of a diskless topic.
	takesReferences bool
}

// CheckSources returns nil if the sources together can supply the damaged records of a segment. It changes nothing.
// It returns the errors of the sources, ErrNoCopy, ErrReplicasDiffer or ErrLogChanged.
func (l *Log) CheckSources(ctx context.Context, d DamagedSegment, sources []Source) error {
	i, _ := l.beginVerification(ctx, d.BaseOffset)
	for _, r := range d.Ranges {
		if err := i.fetchRange(r, sources, func([]byte) error { return nil }); err != nil {
			return i.explain(err)
		}
	}
	return nil
}

// RepairSegment replaces a damaged segment with a copy that has new indexes, and in which the damaged batches come from
// the sources. It needs disk space for the copy. Reads and appends continue meanwhile.
//
// It returns the errors of CheckSources, ErrCompacting, a *segment.CorruptError if it finds further damage, or an I/O
// error. After any error, the segment is either unchanged or completely replaced.
func (l *Log) RepairSegment(ctx context.Context, d DamagedSegment, sources []Source) error {
	return l.runRepair(ctx, d.BaseOffset, d.BaseOffset, func(r *repair, old []*segment.Segment) error {
		s := r.first
		damage := s.Damage()
		if damage == nil {
			return ErrLogChanged
		}
		aborted, err := r.abortedIn(s)
		if err != nil {
			return err
		}
		if err := r.beginOutput(s.BaseOffset()); err != nil {
			return err
		}
		r.outputs[0].aborted = aborted
		var previous segment.DamagedRange
		for _, next := range damage.Ranges {
			if err := s.ForEachIntact(ctx, previous, next, r.verifyOptions(), r.write); err != nil {
				return err
			}
			if err := r.fetchRange(next, sources, r.write); err != nil {
				return err
			}
			previous = next
		}
		return s.ForEachIntact(ctx, previous, segment.DamagedRange{}, r.verifyOptions(), r.write)
	})
}

// ReplaceRecords replaces all records of a compacted log with those of one other replica. That replica must not have
// missed a tombstone or transaction marker above this log's end. This holds if it is the leader, or if this replica is
// in the ISR. ReplaceRecords needs disk space for the copy, and returns the same errors as RepairSegment.
//
// If the log is being moved to another log directory, the move begins again, because it would mix the records too.
func (m *Manager) ReplaceRecords(ctx context.Context, l *Log, source Source) error {
	l.replacing.Store(true)
	defer l.replacing.Store(false)
	began := l.dir.env.now()
	start := l.LocalLogStartOffset()
	return l.runRepair(ctx, start, math.MaxInt64, func(r *repair, old []*segment.Segment) error {
		end := old[len(old)-1].NextOffset()
		if err := r.copyRecords(source, max(start, r.first.BaseOffset()), end); err != nil {
			return err
		}
		// The other replica may have removed a tombstone before it was copied, but after its value was.
		if took := l.dir.env.now().Sub(began); took.Milliseconds() > l.Config().DeleteRetentionMs {
			return fmt.Errorf("the copy took %v, so it may have missed tombstones: raise delete.retention.ms",
				took.Round(time.Millisecond))
		}
		if err := l.prepareRecovery(ctx, end, r.checkUnchanged); err != nil {
			return err
		}
		if f := m.Future(l.tp); f != nil {
			if err := f.discardRecords(); err != nil {
				return err
			}
		}
		// The other replica may be less compacted, so all its records count as dirty.
		l.cleaned.Store(min(l.cleaned.Load(), int64(r.first.BaseOffset())))
		return l.dir.lowerCleanerOffset(l)
	})
}

// runRepair replaces the segments from the one that contains offset from to the one that contains offset to. It rolls
// the active segment if that is among them. build must write the new segments.
func (l *Log) runRepair(
	ctx context.Context, from, to kafka.Offset, build func(r *repair, old []*segment.Segment) error,
) error {
	if !l.rewriting.CompareAndSwap(false, true) {
		return ErrCompacting
	}
	defer l.rewriting.Store(false)
	if l.floorSegment(to) == l.activeSegment() {
		if err := l.Roll(); err != nil {
			return err
		}
	}
	l.mu.Lock()
	r := &repair{inspection: l.inspectLocked(ctx, from)}
	list := l.segmentList()
	l.mu.Unlock()
	old := list[floorSegmentIndex(list, from):min(floorSegmentIndex(list, to)+1, len(list)-1)]
	if len(old) == 0 {
		return ErrLogChanged
	}
	// Sync the old segments first, because a later sync skips a segment that has been replaced.
	end := old[len(old)-1].NextOffset()
	err := l.Flush(ctx, end)
	if err == nil {
		err = build(r, old)
	}
	if err == nil {
		err = r.completeOutput()
	}
	if err == nil {
		r.outputs[len(r.outputs)-1].segment.SetNextOffset(end)
		err = l.swap(r.outputs, old, r.checkUnchanged)
	}
	if err != nil {
		l.discardCleaned(r.outputs...)
	}
	return cmp.Or(r.explain(err), l.finishSwapOrRetry())
}

// fetchRange passes the batches of a damaged range from the sources to each. It skips deleted records.
func (i *inspection) fetchRange(r segment.DamagedRange, sources []Source, each func(batch []byte) error) error {
	from := max(r.Start, i.log.LogStartOffset())
	if from >= r.End {
		return nil
	}
	var size int64
	covered := from // covered is the end of the offsets that all have a record.
	err := i.fetchBatches(sources, r.Start, from, r.End, func(b record.Batch) error {
		size += int64(len(b))
		if b.BaseOffset() <= covered && b.Count() == b.LastOffsetDelta()+1 {
			covered = b.NextOffset()
		}
		return each(b)
	})
	if err != nil {
		return err
	}
	// Compaction only removes records, so batches of the same total size are the same batches. The size is unknown if
	// the file has lost its end, but a log without compaction has a record at every offset.
	sameSize := size > 0 && size == r.EndPosition-r.Position
	if !sameSize && (covered < r.End || i.log.Config().Cleanup.Compact) {
		return ErrReplicasDiffer
	}
	return nil
}

// fetchBatches passes the verified batches that have offsets in [from, end) to each. No batch may start below the
// offset low. When a source fails, it continues with another one.
func (i *inspection) fetchBatches(
	sources []Source, low, from, end kafka.Offset, each func(record.Batch) error,
) error {
	for next := low; max(next, from) < end; {
		if err := i.checkUnchanged(); err != nil {
			return err
		}
		batches, err := i.fetchFromAny(sources, next, max(next, from), end)
		if err != nil {
			return err
		}
		for _, b := range batches {
			if b.BaseOffset() >= end {
				return nil
			}
			if err := each(b); err != nil {
				return err
			}
			next = b.NextOffset()
		}
	}
	return nil
}

// fetchFromAny returns at least one verified batch from the first source that has one.
func (i *inspection) fetchFromAny(sources []Source, low, from, end kafka.Offset) ([]record.Batch, error) {
	var failures []error
	for _, source := range sources {
		data, err := source(i.ctx, from)
		if err == nil {
			var batches []record.Batch
			batches, err = i.splitVerified(data, low, from, end)
			if len(batches) > 0 {
				return batches, nil
			}
			err = fmt.Errorf("%w of offset %d: %w", ErrNoCopy, from, err)
		}
		failures = append(failures, err)
	}
	return nil, cmp.Or(errors.Join(failures...), ErrNoCopy)
}

// splitVerified returns the leading batches of data that are intact and belong to this log, up to the first one that
// starts at or after end. The error says why there are no more.
func (i *inspection) splitVerified(data []byte, low, from, end kafka.Offset) (batches []record.Batch, err error) {
	for {
		var b record.Batch
		if b, data, err = record.Read(data); errors.Is(err, io.EOF) {
			return batches, errors.New("its log ends earlier")
		}
		if err == nil {
			err = b.Check()
		}
		switch {
		case err != nil:
			return batches, err
		case b.BaseOffset() >= end:
			return append(batches, b), nil
		case b.BaseOffset() < low || b.NextOffset() <= from || b.NextOffset() > end:
			return batches, fmt.Errorf("its batch has the offsets %d to %d", b.BaseOffset(), b.LastOffset())
		}
		if err := segment.EpochFunc(i.log.retainedEpochAt).Check(b); err != nil {
			return batches, err
		}
		batches = append(batches, b)
		low = b.NextOffset()
	}
}

// copyRecords writes the batches of source in the offset range [from, end) to new segments.
func (r *repair) copyRecords(source Source, from, end kafka.Offset) error {
	// A concurrent fetch may have read aborted records that the source has removed. It needs their entries as long as
	// their markers exist. If the old entries are damaged, only that fetch is affected.
	known, _ := r.log.abortedTxns(from, end)
	txns := producerstate.New(r.log.tp, nil)
	next := r.first.BaseOffset()
	if err := r.beginOutput(next); err != nil {
		return err
	}
	var size int64 // size counts the current output with its references resolved, as the tier must store it.
	err := r.fetchBatches([]Source{source}, next, from, end, func(b record.Batch) error {
		out := r.outputs[len(r.outputs)-1]
		full := size > 0 && size+int64(b.ResolvedSize()) > atomicptr.Load(&r.log.settings).limits.SegmentBytes
		if full || !out.segment.CanHoldOffset(b.LastOffset()) {
			if b.LastOffset()-next > math.MaxInt32 {
				next = b.BaseOffset()
			}
			if err := r.beginOutput(next); err != nil {
				return err
			}
			out = r.outputs[len(r.outputs)-1]
			size = 0
		}
		size += int64(b.ResolvedSize())
		t, aborted, err := replayTxn(txns, b)
		if !aborted && segment.IsAbortMarker(b) {
			var at int
			at, aborted = slices.BinarySearchFunc(known, b.BaseOffset(), func(t AbortedTxn, o kafka.Offset) int {
				return cmp.Compare(t.LastOffset, o)
			})
			if aborted {
				t = known[at]
			}
		}
		if aborted {
			out.aborted = append(out.aborted, t)
		}
		next = b.NextOffset()
		return cmp.Or(err, r.write(b))
	})
	if err == nil && next != end {
		// Recovery derives the old segments that a swap replaces from the last new batch. The source has removed that
		// batch only if it has a newer one, so a later attempt gets further.
		return ErrLogChanged
	}
	return err
}

// abortedIn returns the entries for the transaction index of a segment. If that index is damaged, it replays the log
// from its start, because a transaction may have begun in any earlier segment.
func (r *repair) abortedIn(s *segment.Segment) (all []AbortedTxn, err error) {
	if !s.Damage().TxnIndex {
		all, _, err = s.CollectAborted(nil, 0, math.MaxInt64)
		return all, err
	}
	txns := producerstate.New(r.log.tp, nil)
	list := r.log.segmentList()
	var none segment.DamagedRange
	for _, earlier := range list[:floorSegmentIndex(list, s.BaseOffset())+1] {
		err := earlier.ForEachIntact(r.ctx, none, none, r.verifyOptions(), func(b []byte) error {
			t, aborted, err := replayTxn(txns, b)
			if aborted && earlier == s {
				all = append(all, t)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// replayTxn applies a batch to txns if it is transactional, and returns the transaction that it aborts.
func replayTxn(txns *producerstate.Manager, b record.Batch) (t AbortedTxn, aborted bool, err error) {
	if b.Magic() != record.Magic || !b.IsTransactional() {
		return t, false, nil
	}
	completed, err := txns.Replay(b)
	if completed == nil || !completed.Aborted {
		return t, false, err
	}
	return completed.AbortedTxn(), true, nil
}

// beginOutput completes the current new segment, if there is one, and creates the next.
func (r *repair) beginOutput(base kafka.Offset) error {
	if len(r.outputs) > 0 {
		if err := r.completeOutput(); err != nil {
			return err
		}
		r.outputs[len(r.outputs)-1].segment.SetNextOffset(base)
	}
	out, err := r.log.createReplacement(base, r.checkUnchanged)
	if out != nil {
		r.outputs = append(r.outputs, out)
	}
	return err
}

func (r *repair) write(batch []byte) error {
	const bufferSize = 1 << 20
	if err := r.splitAtReference(batch); err != nil {
		return err
	}
	r.buffer = append(r.buffer, batch...)
	if len(r.buffer) < bufferSize {
		return nil
	}
	return r.writeBuffer()
}

// splitAtReference begins a new segment if b is a reference and the current one does not begin with a reference
// (ADR 25). That happens if the repair has skipped deleted records, or copies the records of several segments.
func (r *repair) splitAtReference(b record.Batch) error {
	out := r.outputs[len(r.outputs)-1]
	isReference := b.Magic() == record.Magic && b.IsReference()
	if out.segment.Size() == 0 && len(r.buffer) == 0 {
		r.takesReferences = isReference
	}
	if !isReference || r.takesReferences {
		return nil
	}
	if err := r.beginOutput(b.BaseOffset()); err != nil {
		return err
	}
	r.takesReferences = true
	if i := slices.IndexFunc(out.aborted, func(t AbortedTxn) bool { return t.LastOffset > b.BaseOffset() }); i >= 0 {
		out.aborted, r.outputs[len(r.outputs)-1].aborted = out.aborted[:i:i], out.aborted[i:]
	}
	return nil
}

func (r *repair) writeBuffer() error {
	batches := r.buffer
	r.buffer = r.buffer[:0]
	return r.outputs[len(r.outputs)-1].write(batches, r.log.Config().IndexIntervalBytes)
}

func (r *repair) completeOutput() error {
	if err := r.writeBuffer(); err != nil {
		return err
	}
	return r.outputs[len(r.outputs)-1].segment.Complete()
}
