package storage

import (
	"cmp"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// This file is all that a Log knows about diskless topics (ADR 25). A Log stores and returns references like other
// batches. It keeps them in segments that begin with a reference, and never compacts such a segment.

// maxReferencedBytes limits the size of the records that one segment refers to, unless segment.bytes is lower. A new
// leader must download these records before it can write them to the tier.
const maxReferencedBytes = 256 << 20

// Validate validates a client's batch like AppendAsLeader, and returns the form in which it must be stored. That may be
// b itself, modified in place. Any replica of the partition can call it.
func (l *Log) Validate(b record.Batch) (record.Batch, []record.RecordError, error) {
	return l.validate(b, record.Client, l.dir.env.nowMs())
}

// AppendValidated is like AppendAsLeader for a result of Validate, or for a reference to one.
func (l *Log) AppendValidated(b record.Batch, epoch kafka.LeaderEpoch, a producerstate.Append) (AppendInfo, error) {
	if err := l.ensureWritable(); err != nil {
		return emptyAppendInfo(), err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.appendValidLocked(b, epoch, a, l.dir.env.nowMs())
}

// appendEachLocked appends batches one by one, because any reference among them may need a new segment.
func (l *Log) appendEachLocked(batches []byte, nowMs int64) error {
	for b, err := range record.Batches(batches) {
		if err == nil {
			err = l.appendLocked(b, nowMs)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rollForReferenceLocked starts a new segment unless the active one can take a reference.
func (l *Log) rollForReferenceLocked(b record.Batch, nowMs int64) error {
	active := l.activeSegment()
	held, err := active.References()
	limit := min(atomicptr.Load(&l.settings).limits.SegmentBytes, maxReferencedBytes)
	hasRoom := err == nil && held.Count > 0 && held.Bytes+int64(b.ResolvedSize()) <= limit
	if active.Size() == 0 || hasRoom {
		return nil
	}
	return l.rollLocked(l.LogEndOffset(), nowMs)
}

// FirstReference returns the offset of the first reference on disk, which may be below the log start offset. It returns
// false if there is none.
func (l *Log) FirstReference() (kafka.Offset, bool) { return l.NextReferenced(0) }

// NextReferenced returns the first offset at or after from that is in a segment with references. It returns false if
// there is none.
func (l *Log) NextReferenced(from kafka.Offset) (kafka.Offset, bool) {
	list := l.segmentList()
	for _, s := range list[floorSegmentIndex(list, from):] {
		if from < s.NextOffset() && s.HasReferences() {
			return max(from, s.BaseOffset()), true
		}
	}
	return 0, false
}

// IsReferenced reports whether an offset on disk is in a segment with references.
func (l *Log) IsReferenced(offset kafka.Offset) bool { return l.floorSegment(offset).HasReferences() }

// References summarizes all references on disk. It fails if one of them may be unreadable.
func (l *Log) References() (all segment.References, _ error) {
	if err := l.Offline(); err != nil {
		return all, err
	}
	var sets []segment.ObjectSet
	for _, s := range l.segmentList() {
		r, err := s.References()
		if err != nil {
			return all, l.ReportCorruption(err)
		}
		all.Count += r.Count
		all.Bytes += r.Bytes
		all.SinceMs = cmp.Or(all.SinceMs, r.SinceMs)
		sets = append(sets, r.Objects)
	}
	all.Objects = segment.Union(sets...)
	return all, nil
}

// Generation identifies the content of a log. As long as it is the same, no offset refers to another record.
type Generation struct {
	log         *Log
	truncations uint32
}

// Generation returns the log's current Generation, which changes at the start and at the end of each truncation.
func (l *Log) Generation() Generation { return Generation{l, l.truncations.Load()} }
