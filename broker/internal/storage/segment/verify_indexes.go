package segment

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"syscall"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// indexVerifier compares the index files of a segment with its batches, which it must see in order. It reports only
// the defects that can make a lookup wrong or slow, so it accepts the entries of all versions of Apache Kafka.
type indexVerifier struct {
	base kafka.Offset
	// path returns the name of the index with a suffix.
	path     func(suffix string) string
	written  Written
	logStart kafka.Offset
	// offsets, times and aborted hold the entries that no batch has matched yet.
	offsets, times []byte
	aborted        []AbortedTxn
	// largest is the largest timestamp of the batches so far, and indexed is that of the time index entries so far.
	largest, indexed int64
	// firstOffsets holds the first offset in this segment of each open transaction. lastMarkers holds the offset of
	// each producer's last transaction marker.
	firstOffsets, lastMarkers map[kafka.ProducerID]kafka.Offset

	// indexErr is the first defect of the offset and time indexes, and txnErr is that of the transaction index.
	indexErr, txnErr error
}

func (s *Segment) newIndexVerifier(x Written, logStart kafka.Offset) (*indexVerifier, error) {
	v := &indexVerifier{
		base:         s.base,
		path:         s.path,
		written:      x,
		logStart:     logStart,
		largest:      record.NoTimestamp,
		indexed:      record.NoTimestamp,
		firstOffsets: map[kafka.ProducerID]kafka.Offset{},
		lastMarkers:  map[kafka.ProducerID]kafka.Offset{},
	}
	var offsetsErr, timesErr error
	v.offsets, offsetsErr = s.readEntries(&s.offsetFile, IndexSuffix, offsetEntrySize, x.offsetEntries)
	v.times, timesErr = s.readEntries(&s.timeFile, TimeIndexSuffix, timeEntrySize, x.timeEntries)
	if len(v.times) >= timeEntrySize && parseTimeEntry(v.times) == (timeEntry{}) {
		// Recovery keeps a first entry that a power failure has left as zeros. It points to the start of the segment.
		v.times = v.times[timeEntrySize:]
	}
	v.indexErr = cmp.Or(offsetsErr, timesErr)
	v.aborted, _, v.txnErr = s.CollectAborted(nil, 0, math.MaxInt64)
	for _, err := range []error{v.indexErr, v.txnErr} {
		if ignoreCorruption(err) != nil && !errors.Is(err, syscall.EIO) {
			return nil, err
		}
	}
	return v, nil
}

// readEntries returns the first n entries of an index file, or all of them if n is unknownEntries.
func (s *Segment) readEntries(h *handle, suffix string, width int, n int32) ([]byte, error) {
	if n == 0 {
		return nil, nil
	}
	b, err := s.readFile(h, suffix)
	if n == unknownEntries {
		n = int32(len(b) / width)
	}
	if err == nil && len(b) < int(n)*width {
		err = &CorruptError{File: s.path(suffix), Position: int64(len(b)), Err: errors.New("entries are missing")}
	}
	return b[:min(len(b), int(n)*width)], err
}

// visit checks the entries that refer to a batch.
func (v *indexVerifier) visit(h header, b []byte) error {
	v.visitEntries(h)
	if h.magic == record.Magic && record.Batch(b).IsTransactional() {
		v.visitTransactional(record.Batch(b))
	}
	return nil
}

// visitEntries is the part of visit for the offset index and the time index.
func (v *indexVerifier) visitEntries(h header) {
	base := v.base
	for ; len(v.offsets) >= offsetEntrySize; v.offsets = v.offsets[offsetEntrySize:] {
		e := parseOffsetEntry(v.offsets)
		if int64(e.position) > h.position {
			break
		}
		offset := base + kafka.Offset(e.relative)
		unordered := len(v.offsets) >= 2*offsetEntrySize &&
			parseOffsetEntry(v.offsets[offsetEntrySize:]).relative <= e.relative
		if int64(e.position) < h.position || offset < h.lastOffset || offset >= v.written.next || unordered {
			v.fail(&v.indexErr, IndexSuffix, offset)
		}
	}
	v.largest = max(v.largest, h.maxTimestamp)
	for ; len(v.times) >= timeEntrySize; v.times = v.times[timeEntrySize:] {
		e := parseTimeEntry(v.times)
		if base+kafka.Offset(e.relative) > h.lastOffset {
			break
		}
		// A lookup starts at the entry's offset, so this batch must be the first one with that timestamp.
		if e.timestamp != v.largest || e.timestamp != h.maxTimestamp {
			v.fail(&v.indexErr, TimeIndexSuffix, base+kafka.Offset(e.relative))
		}
		v.indexed = e.timestamp
	}
}

// visitTransactional checks that a batch has an entry in the transaction index if it aborts a transaction. The entry
// of a transaction that began in an earlier segment can be checked only in part.
func (v *indexVerifier) visitTransactional(b record.Batch) {
	id, offset := b.ProducerID(), b.BaseOffset()
	first, open := v.firstOffsets[id]
	if !b.IsControl() {
		// Recovery and truncation rebuild the entries without the deleted records.
		if !open && b.Count() > 0 && b.LastOffset() >= v.logStart {
			v.firstOffsets[id] = offset
		}
		return
	}
	if !open {
		first = offset
	}
	previous, hasPrevious := v.lastMarkers[id]
	delete(v.firstOffsets, id)
	v.lastMarkers[id] = offset
	if len(v.aborted) == 0 || v.aborted[0].LastOffset != offset {
		if open && IsAbortMarker(b) {
			v.fail(&v.txnErr, TxnIndexSuffix, offset)
		}
		return
	}
	t := v.aborted[0]
	v.aborted = v.aborted[1:]
	switch {
	case t.ProducerID != id,
		t.FirstOffset > first,
		hasPrevious && t.FirstOffset <= previous,
		t.LastStableOffset > offset+1,
		b.Count() > 0 && !IsAbortMarker(b):
		v.fail(&v.txnErr, TxnIndexSuffix, offset)
	}
}

// IsAbortMarker reports whether a batch is the marker that aborts a transaction.
func IsAbortMarker(b record.Batch) bool {
	if !b.IsControl() {
		return false
	}
	for r, err := range b.Records(record.DefaultMaxDecompressed) {
		if err != nil {
			break
		}
		kind, err := record.ParseControlKey(r.Key)
		return err == nil && kind == record.ControlAbort
	}
	return false
}

// finish checks the entries that remain after the last batch.
func (v *indexVerifier) finish() {
	base := v.base
	if len(v.offsets) >= offsetEntrySize {
		v.fail(&v.indexErr, IndexSuffix, base+kafka.Offset(parseOffsetEntry(v.offsets).relative))
	}
	if len(v.times) >= timeEntrySize {
		v.fail(&v.indexErr, TimeIndexSuffix, base+kafka.Offset(parseTimeEntry(v.times).relative))
	}
	if v.written.sealed && v.indexed != record.NoTimestamp && v.indexed != v.largest {
		v.fail(&v.indexErr, TimeIndexSuffix, v.written.next-1)
	}
	if len(v.aborted) > 0 && (v.written.sealed || v.aborted[0].LastOffset < v.written.next) {
		v.fail(&v.txnErr, TxnIndexSuffix, v.aborted[0].LastOffset)
	}
}

func (v *indexVerifier) fail(first *error, suffix string, offset kafka.Offset) {
	if *first == nil {
		*first = fmt.Errorf("%s does not match the records at offset %d", v.path(suffix), offset)
	}
}

// IndexCheck compares the offset index and the time index of a closed segment with its batches, by the rules for local
// segments. It accepts an index that lacks entries, unless the time index then ends before the largest timestamp.
type IndexCheck struct {
	verifier indexVerifier
	size     int64
}

// NewIndexCheck returns an IndexCheck for a segment with the offsets [base, end).
func NewIndexCheck(offsets, times []byte, base, end kafka.Offset) *IndexCheck {
	c := &IndexCheck{verifier: indexVerifier{
		base: base, path: func(suffix string) string { return "the " + suffix + " file" },
		written: Written{next: end, sealed: true}, offsets: offsets, times: times,
		largest: record.NoTimestamp, indexed: record.NoTimestamp,
	}}
	if len(offsets)%offsetEntrySize != 0 || len(times)%timeEntrySize != 0 {
		c.verifier.indexErr = errors.New("its last entry is incomplete")
	}
	if len(times) >= timeEntrySize && parseTimeEntry(times) == (timeEntry{}) {
		c.verifier.times = times[timeEntrySize:] // See newIndexVerifier.
	}
	return c
}

// Add checks the entries for the next batches of the segment, which must come from a Stream.
func (c *IndexCheck) Add(batches []byte) {
	headers(batches, func(h header) {
		h.position += c.size
		c.verifier.visitEntries(h)
	})
	c.size += int64(len(batches))
}

// Finish returns the first defect. It must be called after the last batch.
func (c *IndexCheck) Finish() error {
	c.verifier.finish()
	return c.verifier.indexErr
}
