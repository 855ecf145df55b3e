package offline

import (
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// minIndexedSize is the segment size in bytes above which index files must exist. It is the default of
// index.interval.bytes.
const minIndexedSize = 4096

// indexCursor reads an index file in step with the batches of its .log file.
type indexCursor struct {
	*window
	path  string
	width int
	// position is the byte position of the next entry in the index file.
	position int64
	// broken is true if the rest of the index file is unusable.
	broken     bool
	lastOffset *segment.OffsetIndexEntry
	lastTime   *segment.TimestampOffset
}

func (s *segmentCheck) openIndexes() {
	s.maxTimestamp = record.NoTimestamp
	s.offsets = s.openIndex(segment.IndexSuffix, segment.OffsetIndexEntrySize, s.index)
	s.times = s.openIndex(segment.TimeIndexSuffix, segment.TimeIndexEntrySize, s.timeIndex)
}

func (s *segmentCheck) openIndex(suffix string, width int, size int64) indexCursor {
	x := indexCursor{path: s.partitionCheck.partitionDir.filePath(s.base, suffix), width: width, broken: true}
	if size < 0 {
		if s.size > minIndexedSize && !s.needsRecovery {
			s.report(newFinding(codeIndexMissing, x.path, "the file is missing"))
		}
		return x
	}
	win, err := openWindow(s.v.fs, x.path)
	if err != nil {
		s.report(newFinding(codeUnreadable, x.path, "%v", err))
		return x
	}
	x.window = win
	x.broken = false
	if rest := win.size % int64(width); rest != 0 {
		s.report(newFinding(codeIndexSize, x.path, "the size of %d bytes is not a multiple of the entry size %d",
			win.size, width).withPosition(win.size - rest))
	}
	return x
}

func (s *segmentCheck) close() {
	for _, x := range []*indexCursor{&s.offsets, &s.times} {
		if x.window != nil {
			x.close()
		}
	}
}

// peek returns the bytes of the next index entry, or false at the end of the index. Unused preallocated space counts as
// the end.
func (x *indexCursor) peek(s *segmentCheck) ([]byte, bool) {
	if x.broken || x.position+int64(x.width) > x.window.size {
		return nil, false
	}
	b, err := x.window.bytesAt(x.position, x.width)
	if err != nil {
		return nil, x.fail(s, newFinding(codeUnreadable, x.path, "%v", err))
	}
	if !allZero(b) {
		return b, true
	}
	zeros, err := x.isZeroFrom(x.position)
	if err != nil {
		return nil, x.fail(s, newFinding(codeUnreadable, x.path, "%v", err))
	}
	if zeros && (x.position > 0 || x.window.size > int64(x.width)) {
		f := newFinding(codeZeros, x.path, "the last %d bytes are zero", x.window.size-x.position).
			withPosition(x.position)
		// Apache Kafka does not trim the indexes of the metadata log at shutdown, so zeros are normal there.
		x.broken = true
		if !s.needsRecovery && !s.isMetadata() {
			s.report(f)
		}
		return nil, false
	}
	b, err = x.window.bytesAt(x.position, x.width)
	if err != nil {
		return nil, x.fail(s, newFinding(codeUnreadable, x.path, "%v", err))
	}
	return b, true
}

// fail reports a finding, marks the rest of the index as unusable, and returns false.
func (x *indexCursor) fail(s *segmentCheck, f *Finding) bool {
	x.broken = true
	s.reportIndex(f)
	return false
}

// reportIndex reports a finding about an index. It downgrades an error to a warning if the node rebuilds the index at
// startup.
func (s *segmentCheck) reportIndex(f *Finding) {
	if s.needsRecovery && f.Severity == Error {
		f.withSeverity(Warning).Hint = hintStart
	}
	s.report(f)
}

// offsetEntry returns the next entry of an .index file without advancing the cursor.
func (x *indexCursor) offsetEntry(s *segmentCheck) (segment.OffsetIndexEntry, bool) {
	b, ok := x.peek(s)
	if !ok {
		return segment.OffsetIndexEntry{}, false
	}
	e := segment.ParseOffsetIndexEntry(s.base, b)
	if p := offsetOrderProblem(x.lastOffset, e, s.base); p != "" {
		return e, x.fail(s, newFinding(codeIndexOrder, x.path, "%s", p).withPosition(x.position))
	}
	return e, true
}

func (x *indexCursor) timeEntry(s *segmentCheck) (segment.TimestampOffset, bool) {
	b, ok := x.peek(s)
	if !ok {
		return segment.TimestampOffset{}, false
	}
	e := segment.ParseTimeIndexEntry(s.base, b)
	if p := timeOrderProblem(x.lastTime, e, s.base); p != "" {
		return e, x.fail(s, newFinding(codeIndexOrder, x.path, "%s", p).withPosition(x.position))
	}
	return e, true
}

// checkUpToPosition validates the offset index entries that point to batch b or to an earlier file position, and
// advances the cursor past them.
func (x *indexCursor) checkUpToPosition(s *segmentCheck, b *batch) {
	for {
		e, ok := x.offsetEntry(s)
		if !ok || e.Position > b.position {
			return
		}
		switch {
		case e.Position < b.position && e.Position < s.lostFrom:
			s.reportIndex(newFinding(codeIndexPosition, x.path,
				"the entry points to byte %d, which is not the start of a batch", e.Position).withPosition(x.position).
				withOffset(int64(e.Offset)))
		case e.Position == b.position && b.Magic == record.Magic && b.isValid() && b.v2().LastOffset() != e.Offset:
			f := newFinding(codeIndexOffset, x.path,
				"the entry has offset %d, but the batch at byte %d has offsets %d to %d",
				e.Offset, e.Position, b.v2().BaseOffset(), b.v2().LastOffset()).withPosition(x.position).
				withOffset(int64(e.Offset))
			if e.Offset >= b.v2().BaseOffset() {
				// If the index entry's offset is not below the batch's base offset, lookups still find the right batch,
				// so report only a warning.
				f.withSeverity(Warning)
			}
			s.reportIndex(f)
		}
		x.lastOffset = &e
		x.position += int64(x.width)
	}
}

// checkUpToOffset verifies the time index entries whose offsets are at or below the last offset of the batch v2.
func (x *indexCursor) checkUpToOffset(s *segmentCheck, v2 record.Batch) {
	for {
		e, ok := x.timeEntry(s)
		if !ok || e.Offset > v2.LastOffset() {
			return
		}
		x.checkTime(s, e, v2)
		x.lastTime = &e
		x.position += int64(x.width)
	}
}

func (x *indexCursor) checkTime(s *segmentCheck, e segment.TimestampOffset, v2 record.Batch) {
	f := (*Finding)(nil)
	switch {
	case s.damaged:
		return
	case e.Offset < v2.BaseOffset():
		if s.policy == policyDelete {
			f = newFinding(codeTimeIndex, x.path, "the entry has offset %d, which is not in any batch", e.Offset)
		}
	case s.maxTimestamp > e.Timestamp:
		f = newFinding(codeTimeIndex, x.path,
			"the entry for offset %d has maximum timestamp %d, but an earlier record has timestamp %d",
			e.Offset, e.Timestamp, s.maxTimestamp)
	case v2.MaxTimestamp() != e.Timestamp:
		f = newFinding(codeTimeIndex, x.path, "the entry has timestamp %d, but the batch at offset %d has timestamp %d",
			e.Timestamp, e.Offset, v2.MaxTimestamp())
	}
	if f != nil {
		s.reportIndex(f.withPosition(x.position).withOffset(int64(e.Offset)))
	}
}

// finish checks the index entries that remain after the last batch, which ends at the byte position end.
func (x *indexCursor) finish(s *segmentCheck, end int64) {
	if x.broken || s.damaged {
		return
	}
	if x.width == segment.OffsetIndexEntrySize {
		e, ok := x.offsetEntry(s)
		switch {
		case !ok || e.Position >= s.lostFrom:
		case e.Position < end:
			s.reportIndex(newFinding(codeIndexPosition, x.path,
				"the entry points to byte %d, which is not the start of a batch", e.Position).withPosition(x.position).
				withOffset(int64(e.Offset)))
		default:
			s.reportIndex(newFinding(codeIndexPosition, x.path,
				"the entry points to byte %d, but the records end at byte %d", e.Position, end).
				withPosition(x.position).withOffset(int64(e.Offset)))
		}
		return
	}
	if e, ok := x.timeEntry(s); ok && s.lostFrom > end {
		s.reportIndex(newFinding(codeTimeIndex, x.path, "the entry has offset %d, but the segment ends at offset %d",
			e.Offset, s.next-1).withPosition(x.position).withOffset(int64(e.Offset)))
	}
}

// checkTxnIndex compares the .txnindex file with the abort markers in the segment.
func (s *segmentCheck) checkTxnIndex() {
	path := s.partitionCheck.partitionDir.filePath(s.base, segment.TxnIndexSuffix)
	entries, ok := s.readTxnIndex(path)
	if !ok || s.lost {
		return
	}
	inFile := map[int64]AbortedTxn{}
	for _, e := range entries {
		inFile[e.LastOffset] = e
	}
	expected := map[int64]bool{}
	for _, want := range s.aborted {
		expected[want.LastOffset] = true
		got, ok := inFile[want.LastOffset]
		if !ok || got.ProducerID != want.ProducerID || got.FirstOffset > want.FirstOffset {
			s.reportIndex(newFinding(codeTxnMissing, path, "the index has no entry for the transaction of producer "+
				"%d that began at offset %d and was aborted at offset %d",
				want.ProducerID, want.FirstOffset, want.LastOffset).
				withOffset(want.LastOffset))
		}
	}
	for i, e := range entries {
		if s.needsRecovery && kafka.Offset(e.LastOffset) >= s.next {
			// Accept a transaction index entry beyond the log end offset after a crash. Its abort marker was lost, and
			// the node drops the entry at startup.
			continue
		}
		// Report a transaction index entry that matches no abort marker. Skip the check if retention or compaction may
		// have removed part of the transaction.
		if !expected[e.LastOffset] && kafka.Offset(e.FirstOffset) >= s.first && s.policy != policyCompact && !s.gaps {
			s.reportIndex(newFinding(codeTxnExtra, path, "no transaction of producer %d was aborted at offset %d",
				e.ProducerID, e.LastOffset).
				withPosition(int64(i) * txnEntrySize).withOffset(e.LastOffset))
		}
	}
}
