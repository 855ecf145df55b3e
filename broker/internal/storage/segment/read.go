package segment

import (
	"errors"
	"fmt"
	"io"
	"os"

	"moldau.dev/moldau/internal/kafka"
)

// Slice is a range of a segment's file that starts with a whole batch. It pins
// the open file: Release must be called once, after which it is useless. The
// zero Slice is empty and needs no Release.
type Slice struct {
	seg *Segment
	// Position is where the range starts in the file, in bytes.
	Position int64
	// Size is the length of the range in bytes; 0 when there is nothing to
	// read. The last batch may be cut.
	Size int
	// BaseOffset is the base offset of the first batch, which may lie before
	// the offset that was asked for.
	BaseOffset kafka.Offset
	// SegmentBase is the base offset of the segment.
	SegmentBase kafka.Offset
	// UpperBound lies above every record of the range: the smaller of the bound
	// that was asked for and the segment's end.
	UpperBound kafka.Offset
}

// File returns the open file for sendfile, valid until Release, and the range in
// it. It is nil when the file is not the operating system's.
func (s *Slice) File() (f *os.File, position int64, size int) {
	if s.seg == nil {
		return nil, 0, 0
	}
	return s.seg.log.file.OSFile(), s.Position, s.Size
}

// ReadAll appends the range's bytes to dst.
func (s *Slice) ReadAll(dst []byte) ([]byte, error) {
	if s.Size == 0 {
		return dst, nil
	}
	at := len(dst)
	if cap(dst)-at < s.Size {
		grown := make([]byte, at, at+s.Size)
		copy(grown, dst)
		dst = grown
	}
	dst = dst[:at+s.Size]
	n, err := s.ReadAt(dst[at:], 0)
	if err != nil {
		return dst[:at+n], err
	}
	return dst, nil
}

// ReadAt reads a part of the range into p, which must lie within it.
func (s *Slice) ReadAt(p []byte, offset int64) (int, error) {
	f := s.seg.log.file
	n, err := f.ReadAt(p, s.Position+offset)
	if n == len(p) {
		return n, nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	return n, readError(f, err)
}

// AvoidPlaceholders ends the range before the first batch that has neither records nor a producer.
// One that begins with such batches stays as it is: next is the offset after them, and else
// UnknownOffset. It reads all headers, unless the segment is known to have none.
func (s *Slice) AvoidPlaceholders() (next kafka.Offset, err error) {
	next = kafka.UnknownOffset
	if s.seg == nil || !s.seg.placeholders.Load() {
		return next, nil
	}
	scan := s.seg.scan(s.seg.log.file, s.Position, s.seg.Size())
	defer scan.release()
	for scan.position < min(s.Position+int64(s.Size), scan.limit) {
		switch h, err := scan.next(); {
		case err != nil:
			return next, onlyIO(err) // What lies before damage can be read.
		case h.placeholder && (h.position == s.Position || next != kafka.UnknownOffset):
			next = h.lastOffset + 1
		case h.placeholder:
			s.Size, s.UpperBound = int(h.position-s.Position), h.baseOffset
			return next, nil
		case next != kafka.UnknownOffset:
			return next, nil
		}
	}
	return next, nil
}

// Release lets go of the file.
func (s *Slice) Release() {
	if s.seg != nil {
		s.seg.dir.handles.unpin(&s.seg.log)
		s.seg = nil
	}
}

// Read returns the batches from the one that holds offset from (or the next one,
// if compaction left a gap) to the last one below upTo, no more than maxBytes
// of them; with minOne at least the first batch whatever its size. found is
// false when the segment ends before from.
func (s *Segment) Read(from kafka.Offset, maxBytes int, upTo kafka.Offset, minOne bool) (slice Slice, found bool, err error) {
	size, next, first := s.tail.loadLast()
	if from >= next || size == 0 {
		return Slice{}, false, nil
	}
	f, err := s.openLog()
	if err != nil {
		return Slice{}, false, err
	}
	pinned := true
	defer func() {
		if pinned {
			s.dir.handles.unpin(&s.log)
		}
	}()
	if first.size == 0 || from < first.baseOffset { // Who waits for records wants the last batch.
		start, err := s.positionFor(from)
		if err != nil {
			return Slice{}, false, err
		}
		if first, found, err = s.find(f, start, size, from); err == nil && !found {
			err = s.checkGap(from, size)
		}
		if err != nil || !found {
			return Slice{}, false, err
		}
	}
	end := size
	if upTo < next {
		if end, err = s.endFor(first, size, upTo); err != nil {
			return Slice{}, false, err
		}
	}
	if minOne {
		maxBytes = max(maxBytes, first.size)
	}
	if first.end() > end || first.size > maxBytes {
		return Slice{}, true, nil
	}
	pinned = false
	return Slice{
		seg: s, Position: first.position, Size: int(min(end-first.position, int64(maxBytes))),
		BaseOffset: first.baseOffset, SegmentBase: s.base, UpperBound: min(upTo, next),
	}, true, nil
}

// checkGap returns an error if the indexes know of records from offset from on, although the
// file ends before: then it was not compaction that took them.
func (s *Segment) checkGap(from kafka.Offset, size int64) error {
	relative := int64(from - s.base)
	n, b, err := s.lastEntry(&s.offsetFile, IndexSuffix, offsetEntrySize)
	known := n > 0 && int64(parseOffsetEntry(b).relative) >= relative
	if err == nil && !known {
		n, b, err = s.lastEntry(&s.timeFile, TimeIndexSuffix, timeEntrySize)
		known = n > 0 && int64(parseTimeEntry(b).relative) >= relative
	}
	if err == nil && known {
		err = &CorruptError{File: s.Path(), Position: size, Err: fmt.Errorf("the records from offset %d on are missing", from)}
	}
	return err
}

// endFor returns the position of the first batch that reaches upTo, searched
// from the batch first on.
func (s *Segment) endFor(first header, size int64, upTo kafka.Offset) (int64, error) {
	if first.lastOffset >= upTo {
		return first.position, nil
	}
	position, err := s.positionFor(upTo)
	if err != nil {
		return 0, err
	}
	f, err := s.openLog()
	if err != nil {
		return 0, err
	}
	defer s.dir.handles.unpin(&s.log)
	h, found, err := s.find(f, max(position, first.end()), size, upTo)
	if err != nil {
		return 0, err
	}
	if !found {
		return size, nil
	}
	return h.position, nil
}
