package segment

import (
	"errors"
	"io"
	"io/fs"
	"os"

	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// Truncate removes the batches that contain offsets at or above offset. It changes only the in-memory state, so the
// caller must call TruncateFiles before appending. If Truncate fails, the segment is unchanged.
//
// It returns the offset after the last remaining batch. The result is less than offset if offset is within a batch or
// follows a compaction gap. The gap is removed because recovery would treat a gap at the end as missing records.
func (s *Segment) Truncate(offset kafka.Offset) (next kafka.Offset, err error) {
	size, next := s.tail.load()
	if offset >= next {
		return next, nil
	}
	next = s.base
	if damaged, ok := s.nextDamage(offset); ok && damaged.Start == offset {
		size = damaged.Position
		next = offset
	} else if size > 0 {
		if size, next, err = s.endBelow(offset, size); err != nil {
			return 0, err
		}
	}
	s.tail.store(size, next)
	atomicptr.Store(&s.references, nil)
	s.truncateDamage(size, next)
	return next, nil
}

// endBelow finds the last batch whose offsets are all below offset. It returns the file position and the offset that
// follow that batch.
func (s *Segment) endBelow(offset kafka.Offset, size int64) (position int64, next kafka.Offset, err error) {
	f, err := s.openLog()
	if err != nil {
		return 0, 0, err
	}
	defer s.dir.handles.unpin(&s.log)
	// The scan must begin with a batch that is entirely below offset, which only an index entry guarantees.
	if position, err = s.indexedPositionFor(offset - 1); err != nil {
		return 0, 0, err
	}
	scan := s.scan(f, position, size)
	defer scan.release()
	for next = s.base; ; {
		h, err := scan.next()
		if err != nil && !errors.Is(err, io.EOF) {
			return 0, 0, err
		}
		if err != nil || h.lastOffset >= offset {
			return position, next, nil
		}
		position = h.end()
		next = h.lastOffset + 1
	}
}

// TruncateFiles truncates the files to the end that Truncate has set, and creates the .log file if it does not exist.
// It does not sync, and may be retried after a transient error. Concurrent readers may reach the end of the file before
// the end of their range.
func (s *Segment) TruncateFiles(limits Limits) error {
	size, next := s.tail.load()
	flag := 0
	if s.noFile {
		flag = os.O_CREATE
	}
	f, err := s.open(&s.log, LogSuffix, flag)
	if err != nil {
		return err
	}
	defer s.dir.handles.unpin(&s.log)
	s.noFile = false
	if err := s.removeIndexEntriesFrom(next); err != nil {
		return err
	}
	err = f.Truncate(size)
	s.log.bytes.Changed(s.dir.disk)
	if err != nil {
		return err
	}
	s.reserved = 0
	if err := s.truncateTxns(next); err != nil {
		return err
	}
	consistent, err := s.LoadTail(limits)
	if err == nil && !consistent {
		err = &CorruptError{
			File:     s.Path(),
			Position: size,
			Err:      errors.New("the truncated segment does not end with a complete batch"),
		}
	}
	if err != nil {
		return err
	}
	s.tail.store(size, next)
	return nil
}

// removeIndexEntriesFrom removes the index entries at or above offset. It also drops the buffered entries, which
// LoadTail rebuilds.
func (s *Segment) removeIndexEntriesFrom(offset kafka.Offset) error {
	relative := int64(offset - s.base)
	below := func(e []byte) bool { return int64(parseOffsetEntry(e).relative) < relative }
	if err := s.removeIndexEntries(&s.offsetFile, &s.offsets, IndexSuffix, offsetEntrySize, below); err != nil {
		return err
	}
	belowTime := func(e []byte) bool { return int64(parseTimeEntry(e).relative) < relative }
	return s.removeIndexEntries(&s.timeFile, &s.times, TimeIndexSuffix, timeEntrySize, belowTime)
}

// removeIndexEntries truncates an index file to the entries for which keep returns true.
func (s *Segment) removeIndexEntries(h *handle, x *index, suffix string, width int, keep func([]byte) bool) error {
	inFile := x.bufferSnapshot(func([]byte) {})
	n, err := s.searchFile(h, x, suffix, width, inFile, keep, func([]byte) {})
	if err != nil {
		return err
	}
	x.reset(int32(n))
	return s.truncateIndex(h, suffix, int64(n)*int64(width))
}

// truncateIndex truncates an index file to n bytes, if it exists.
func (s *Segment) truncateIndex(h *handle, suffix string, n int64) error {
	f, err := s.open(h, suffix, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer s.dir.handles.unpin(h)
	size, err := f.Size()
	if err == nil && size > n {
		err = f.Truncate(n)
		h.bytes.Changed(s.dir.disk)
	}
	return err
}

// MarkDeleted adds DeletedSuffix to the names of the segment's files. Reads in progress are not affected. After an
// error some files may keep their old names, and the call can be repeated.
func (s *Segment) MarkDeleted() error {
	s.marked = true
	var all error
	for _, f := range s.files() {
		from := s.dir.Join(FileName(s.base, f.suffix))
		if err := s.dir.disk.Rename(from, from+DeletedSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
			all = errors.Join(all, err)
		}
	}
	if all == nil {
		s.deleted.Store(true)
	}
	return all
}

// Discard closes the files of a deleted segment. A file that is in use is closed when it is released.
func (s *Segment) Discard() {
	for _, f := range s.files() {
		s.dir.handles.discard(f.handle)
	}
}

// Remove removes the segment's files, with or without DeletedSuffix. Missing files are ignored.
func (s *Segment) Remove() error {
	s.Discard()
	return s.remove(LogSuffix, IndexSuffix, TimeIndexSuffix, TxnIndexSuffix)
}

// RemoveInOrder removes the segment's offset and time indexes, its .log file and its transaction index, in that order.
// It syncs the directory after each step. A power failure leaves either no segment or a complete one whose indexes can
// be rebuilt.
func (s *Segment) RemoveInOrder() error {
	s.Discard()
	for _, suffixes := range [][]string{{IndexSuffix, TimeIndexSuffix}, {LogSuffix}, {TxnIndexSuffix}} {
		err := s.remove(suffixes...)
		if err == nil {
			err = s.dir.disk.SyncDir(s.dir.Path())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Segment) remove(suffixes ...string) error {
	var all error
	for _, suffix := range suffixes {
		err := vfs.RemoveIfExists(s.dir.disk, s.path(suffix))
		if s.marked && !s.deleted.Load() {
			err = errors.Join(err, vfs.RemoveIfExists(s.dir.disk, s.path(suffix+DeletedSuffix)))
		}
		if err == nil && suffix == LogSuffix {
			s.noFile = true
		}
		all = errors.Join(all, err)
	}
	return all
}
