package segment

import (
	"errors"
	"fmt"
	"io"
	"os"

	"moldau.dev/moldau/internal/kafka"
)

// Slice is a byte range of a segment's .log file that starts at a batch boundary. It keeps the file open until Release
// is called, and must not be used afterwards. The zero Slice is empty and does not need to be released.
type Slice struct {
	seg *Segment
	// Position is the byte position of the range in the file.
	Position int64
	// Size is the length of the range in bytes, or 0 if there is nothing to read. The last batch may be incomplete.
	Size int
	// BaseOffset is the base offset of the first batch. It may be below the requested offset.
	BaseOffset kafka.Offset
	// SegmentBase is the base offset of the segment.
	SegmentBase kafka.Offset
	// UpperBound is an offset above every record in the range. It is the minimum of the requested upper bound and the
	// segment's next offset.
	UpperBound kafka.Offset
}

// File returns the open file and the byte range, for use with sendfile. The file is valid until Release. It is nil if
// the file system is not backed by operating system files.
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

// ReadAt reads len(p) bytes, starting offset bytes after the start of the Slice. The bytes must not extend past the end
// of the Slice.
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

// AvoidPlaceholders shortens the Slice so that it ends before its first placeholder batch. A placeholder is a batch
// without records or a producer ID that compaction leaves to preserve offsets.
//
// If the Slice begins with placeholders, it is left unchanged and next is the offset after them. Otherwise next is
// kafka.UnknownOffset. AvoidPlaceholders reads all batch headers unless the segment is known to have no placeholders.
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
			// Stop at a corrupt batch header without returning an error, so that the consumer can still read the
			// batches before it.
			return next, ignoreCorruption(err)
		case h.placeholder && (h.position == s.Position || next != kafka.UnknownOffset):
			next = h.lastOffset + 1
		case h.placeholder:
			s.Size = int(h.position - s.Position)
			s.UpperBound = h.baseOffset
			return next, nil
		case next != kafka.UnknownOffset:
			return next, nil
		}
	}
	return next, nil
}

// Release drops the Slice's reference to the segment file, so that the file can be closed.
func (s *Slice) Release() {
	if s.seg != nil {
		s.seg.dir.handles.unpin(&s.seg.log)
		s.seg = nil
	}
}

// Read returns up to maxBytes of the batches below offset upTo. It starts with the batch that contains offset from, or
// with the next batch if compaction has left a gap. If minOne is set, the first batch is returned even if it exceeds
// maxBytes. found is false if the segment ends before from. The result ends before any known damage, and the error
// is ErrDamaged if from is within it.
func (s *Segment) Read(
	from kafka.Offset, maxBytes int, upTo kafka.Offset, minOne bool,
) (slice Slice, found bool, err error) {
	size, next, first := s.tail.loadLast()
	if damaged, ok := s.nextDamage(from); ok {
		// from is below the base offset if it is in a gap at the end of the preceding segment.
		if max(from, s.base) >= damaged.Start {
			return Slice{}, false, ErrDamaged
		}
		size = damaged.Position
		next = damaged.Start
		first = header{}
	}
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
	if first.size == 0 || from < first.baseOffset {
		// A reader at the end of the log reads the last batch, which needs no index lookup.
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
		if end, err = s.endPositionFor(first, size, upTo); err != nil {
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

// checkGap is called when the .log file has no records at or above offset from. It returns a *CorruptError if the
// offset or time index refers to such records, which shows that they were lost and not removed by compaction.
func (s *Segment) checkGap(from kafka.Offset, size int64) error {
	relative := int64(from - s.base)
	n, b, err := s.lastEntry(&s.offsetFile, IndexSuffix, offsetEntrySize)
	known := n > 0 && int64(parseOffsetEntry(b).relative) >= relative
	if err == nil && !known {
		n, b, err = s.lastEntry(&s.timeFile, TimeIndexSuffix, timeEntrySize)
		known = n > 0 && int64(parseTimeEntry(b).relative) >= relative
	}
	if err == nil && known {
		err = &CorruptError{
			File:     s.Path(),
			Position: size,
			Err:      fmt.Errorf("the records from offset %d on are missing", from),
		}
	}
	return err
}

// endPositionFor returns the file position of the first batch that contains an offset at or above upTo. The argument
// first is the header of the batch at which the search starts.
func (s *Segment) endPositionFor(first header, size int64, upTo kafka.Offset) (int64, error) {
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
