package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// LoadTail prepares the last segment of a log for appends after a clean shutdown. It trusts the records and the
// indexes, and scans only the batches after the last index entry. It returns false if the file ends with an incomplete
// batch or an index does not match the records. The caller must then call Recover.
func (s *Segment) LoadTail(limits Limits) (consistent bool, err error) {
	size := s.Size()
	if size == 0 {
		s.resetIndexes()
		return true, nil
	}
	n, b, err := s.lastEntry(&s.offsetFile, IndexSuffix, offsetEntrySize)
	if err != nil {
		return false, err
	}
	last := offsetEntry{}
	if n > 0 {
		last = parseOffsetEntry(b)
		if last.position <= 0 || int64(last.position) >= size || last.relative < 0 {
			return false, nil
		}
	}
	k, b, err := s.lastEntry(&s.timeFile, TimeIndexSuffix, timeEntrySize)
	if err != nil {
		return false, err
	}
	s.setIndexes(n, k, b)
	f, err := s.openLog()
	if err != nil {
		return false, err
	}
	defer s.dir.handles.unpin(&s.log)
	scan := newScanner(f, int64(last.position), size)
	defer scan.release()
	return s.indexRemaining(&scan, last, limits)
}

// indexRemaining adds the batches after the last index entry to the indexes, and publishes the segment's size and next
// offset.
func (s *Segment) indexRemaining(scan *scanner, last offsetEntry, limits Limits) (consistent bool, err error) {
	next := s.base
	for first := true; ; first = false {
		h, err := scan.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return false, ignoreCorruption(err)
		}
		contradictsIndex := first && last.position > 0 && h.lastOffset != s.base+kafka.Offset(last.relative)
		if contradictsIndex || h.lastOffset < next || !s.CanHoldOffset(h.lastOffset) {
			return false, nil
		}
		if err := s.indexBatch(h, limits.IndexInterval); err != nil {
			return false, err
		}
		next = h.lastOffset + 1
	}
	if s.CachedLargestTimestamp().Offset >= next {
		// The indexes are inconsistent, because the time index refers to an offset beyond the end of the segment.
		return false, nil
	}
	// Mark the segment as sealed if its index files are already complete, so that closing it does not write them again.
	s.sealed = s.offsets.buffered() == 0 && s.lastTime == s.CachedLargestTimestamp().Timestamp
	s.tail.store(scan.limit, next)
	return true, nil
}

// ignoreCorruption returns err unless it is a *CorruptError, which the caller handles in another way.
func ignoreCorruption(err error) error {
	if corrupt := (*CorruptError)(nil); errors.As(err, &corrupt) {
		return nil
	}
	return err
}

// setIndexes sets the number of valid entries in each index file. lastTime is the last valid entry of the time index.
// Any further content of the files is truncated before the next write.
func (s *Segment) setIndexes(offsets, times int, lastTime []byte) {
	s.offsets.reset(int32(offsets))
	s.times.reset(int32(times))
	s.lastTime = record.NoTimestamp
	s.sinceIndexEntry = 0
	s.firstTimestamp = unknownTimestamp
	s.staleOffsets = true
	s.staleTimes = true
	s.sealed = false
	s.times.mu.Lock()
	defer s.times.mu.Unlock()
	s.largest = TimestampOffset{Timestamp: record.NoTimestamp, Offset: s.base - 1}
	if times > 0 {
		e := parseTimeEntry(lastTime)
		s.lastTime = e.timestamp
		s.largest = TimestampOffset{Timestamp: e.timestamp, Offset: s.base + kafka.Offset(e.relative)}
	}
}

// resetIndexes empties both indexes.
func (s *Segment) resetIndexes() { s.setIndexes(0, 0, nil) }

// lastEntry returns the number of entries in an index file and the last one.
func (s *Segment) lastEntry(h *handle, suffix string, width int) (n int, entry []byte, err error) {
	if s.noIndexFiles {
		return 0, nil, nil
	}
	f, err := s.open(h, suffix, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil, nil
	}
	if err != nil {
		return 0, nil, err
	}
	defer s.dir.handles.unpin(h)
	size, err := f.Size()
	n = int(size) / width
	if err != nil || n == 0 {
		return 0, nil, err
	}
	entry = make([]byte, width)
	if _, err := f.ReadAt(entry, int64(n-1)*int64(width)); err != nil {
		return 0, nil, readError(f, err)
	}
	return n, entry, nil
}

// readIndex returns the content of an index file, or nil if the file does not exist.
func (s *Segment) readIndex(h *handle, suffix string) ([]byte, error) {
	if s.noIndexFiles {
		return nil, nil
	}
	return s.readFile(h, suffix)
}

// readFile returns the content of one of the segment's files, or nil if the file does not exist.
func (s *Segment) readFile(h *handle, suffix string) ([]byte, error) {
	f, err := s.open(h, suffix, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer s.dir.handles.unpin(h)
	size, err := f.Size()
	if err != nil || size == 0 {
		return nil, err
	}
	b := make([]byte, size)
	if n, err := f.ReadAt(b, 0); n < len(b) {
		return nil, readError(f, err)
	}
	return b, nil
}

// Recover prepares a segment for use after a crash. It trusts only the records below from. It verifies each later batch
// until it finds one that is torn, corrupt or out of order, and rebuilds the indexes for those batches.
//
// Recover calls the callback for every valid batch of magic 2, possibly starting before from. A batch is valid only
// during the call. The segment then ends after the last valid batch. Any later bytes stay in the file and are described
// by the result, so the caller can decide whether to truncate them.
func (s *Segment) Recover(limits Limits, from kafka.Offset, each func(record.Batch) error) (TrailingBytes, error) {
	f, err := s.openLog()
	if err != nil {
		return TrailingBytes{}, err
	}
	defer s.dir.handles.unpin(&s.log)
	size, err := f.Size()
	if err != nil {
		return TrailingBytes{}, err
	}
	last, err := s.loadIndexesBelow(from, size)
	if err != nil {
		return TrailingBytes{}, err
	}
	next, position := s.base, int64(last.position)
	walk := newBatchReader(f, position, size)
	defer walk.release()
	var stopErr error // stopErr is the reason why recovery stopped reading batches.
	for first := true; ; first = false {
		h, b, err := walk.next()
		if err != nil && !errors.Is(err, io.EOF) && ignoreCorruption(err) != nil {
			return TrailingBytes{}, err
		}
		if first && last.position > 0 && (err != nil || h.lastOffset != s.base+kafka.Offset(last.relative)) {
			return s.Recover(limits, s.base, each) // The offset index is invalid, so scan the whole segment.
		}
		if err == nil {
			err = s.checkNext(h, b, next)
		}
		if err != nil {
			stopErr = err
			break
		}
		if h.magic == record.Magic {
			if err := each(record.Batch(b)); err != nil {
				return TrailingBytes{}, err
			}
		}
		if err := s.indexBatch(h, limits.IndexInterval); err != nil {
			return TrailingBytes{}, err
		}
		next = h.lastOffset + 1
		position = h.end()
	}
	if s.CachedLargestTimestamp().Offset >= next {
		// The time index refers to records that no longer exist, so scan the whole segment.
		return s.Recover(limits, s.base, each)
	}
	s.tail.store(position, next)
	if position < size {
		return classifyTrailing(f, position, size, next, stopErr)
	}
	if position >= preallocateFrom && !limits.OwnerPreallocates {
		// Release any space that was preallocated before the crash.
		if err := f.Truncate(position); err != nil {
			return TrailingBytes{}, err
		}
	}
	return TrailingBytes{}, nil
}

// loadIndexesBelow determines which index entries are still valid after a crash, and returns the last valid offset
// index entry. Valid entries are in ascending order and refer to offsets below from. Offset index entries beyond the
// last valid time index entry are also discarded, because the time index may lack the timestamps of those records.
func (s *Segment) loadIndexesBelow(from kafka.Offset, size int64) (last offsetEntry, err error) {
	if from <= s.base {
		s.resetIndexes()
		return last, nil
	}
	times, err := s.readIndex(&s.timeFile, TimeIndexSuffix)
	if err != nil {
		return last, err
	}
	offsets, err := s.readIndex(&s.offsetFile, IndexSuffix)
	if err != nil {
		return last, err
	}
	k := countValidTimeEntries(times, int64(from-s.base))
	if k == 0 {
		s.resetIndexes()
		return last, nil
	}
	lastTime := times[(k-1)*timeEntrySize : k*timeEntrySize]
	n := countValidOffsetEntries(offsets, size)
	end := min(int64(from-s.base), int64(parseTimeEntry(lastTime).relative)+1)
	for n > 0 && int64(parseOffsetEntry(offsets[(n-1)*offsetEntrySize:]).relative) >= end {
		n--
	}
	if n > 0 {
		last = parseOffsetEntry(offsets[(n-1)*offsetEntrySize:])
	}
	s.setIndexes(n, k, lastTime)
	return last, nil
}

// checkNext returns an error unless the batch is valid and starts at or after offset next.
func (s *Segment) checkNext(h header, b []byte, next kafka.Offset) error {
	if err := checkBatch(h, b); err != nil {
		return err
	}
	startsTooEarly := h.baseOffset < next && h.magic == record.Magic
	if h.lastOffset < next || startsTooEarly || !s.CanHoldOffset(h.lastOffset) {
		return fmt.Errorf("found a batch with offsets %d to %d, expected offset %d", h.baseOffset, h.lastOffset, next)
	}
	return nil
}

// checkBatch verifies the checksum and the header of a batch.
func checkBatch(h header, b []byte) error {
	if h.magic == record.Magic {
		return record.Batch(b).Check()
	}
	const crcAt, crcEnd = 12, 16
	if stored := binary.BigEndian.Uint32(b[crcAt:]); stored != crc32.ChecksumIEEE(b[crcEnd:]) {
		return &record.CorruptError{Reason: "wrong checksum", Position: crcAt}
	}
	return nil
}

// SetNextOffset sets the segment's next offset to the base offset of the following segment, which may be higher if
// compaction has left a gap.
func (s *Segment) SetNextOffset(next kafka.Offset) { s.tail.store(s.Size(), next) }
