package segment

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"sort"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// positionFor returns a file position from which a forward scan finds the first batch whose last offset is at least
// target. It is the position of the last index entry that is not above target, or the end of a later
// damaged range.
func (s *Segment) positionFor(target kafka.Offset) (int64, error) {
	position, err := s.indexedPositionFor(target)
	return max(position, s.positionAfterDamage(target)), err
}

func (s *Segment) indexedPositionFor(target kafka.Offset) (int64, error) {
	relative := int64(target - s.base)
	keep := func(e []byte) bool { return int64(parseOffsetEntry(e).relative) <= relative }
	position := int64(-1)
	inFile := s.offsets.bufferSnapshot(func(b []byte) {
		if e, ok := searchBuffer(b, offsetEntrySize, keep); ok {
			position = int64(parseOffsetEntry(e).position)
		}
	})
	if position >= 0 || inFile == 0 {
		return max(position, 0), nil
	}
	// The index file has no checksum, so verify the entry. If it is invalid, fall back to the previous entry.
	for tries := 0; tries < 3; tries++ {
		var entry offsetEntry
		n, err := s.searchFile(&s.offsetFile, &s.offsets, IndexSuffix, offsetEntrySize, inFile, keep,
			func(e []byte) { entry = parseOffsetEntry(e) })
		if err != nil || n == 0 {
			return 0, err
		}
		if valid, err := s.pointsToBatch(entry); err != nil || valid {
			return int64(entry.position), err
		}
		relative = int64(entry.relative) - 1
	}
	return 0, nil
}

// pointsToBatch validates an offset index entry. It reports whether a batch starts at the entry's file position and has
// a last offset that is at most the entry's offset.
func (s *Segment) pointsToBatch(e offsetEntry) (bool, error) {
	if int64(e.position) >= s.Size() || e.position < 0 {
		return false, nil
	}
	f, err := s.openLog()
	if err != nil {
		return false, err
	}
	defer s.dir.handles.unpin(&s.log)
	buf := scratchPool.Get().(*scratch)
	defer scratchPool.Put(buf)
	n, err := f.ReadAt(buf[:record.HeaderSize], int64(e.position))
	if err != nil && !errors.Is(err, io.EOF) {
		return false, readError(f, err)
	}
	h, err := parseHeader(buf[:n], int64(e.position))
	return err == nil && h.baseOffset >= s.base && h.lastOffset <= s.base+kafka.Offset(e.relative), nil
}

// timeEntryFor returns the last time index entry whose timestamp is not above target. ok is false if there is none.
func (s *Segment) timeEntryFor(target int64) (entry timeEntry, ok bool, err error) {
	keep := func(e []byte) bool { return parseTimeEntry(e).timestamp <= target }
	inFile := s.times.bufferSnapshot(func(b []byte) {
		var e []byte
		if e, ok = searchBuffer(b, timeEntrySize, keep); ok {
			entry = parseTimeEntry(e)
		}
	})
	if ok || inFile == 0 {
		return entry, ok, nil
	}
	n, err := s.searchFile(&s.timeFile, &s.times, TimeIndexSuffix, timeEntrySize, inFile, keep,
		func(e []byte) { entry = parseTimeEntry(e) })
	return entry, n > 0, err
}

// searchFile searches the sorted entries of an index file for the last entry for which keep returns true, and passes it
// to found. It returns the number of entries up to and including that one.
func (s *Segment) searchFile(
	h *handle, x *index, suffix string, width int, inFile int32, keep func([]byte) bool, found func([]byte),
) (int, error) {
	f, err := s.open(h, suffix, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil // A missing index file counts as empty, because the file is not created until it has entries.
	}
	if err != nil {
		return 0, err
	}
	defer s.dir.handles.unpin(h)
	if inFile == unknownEntries {
		size, err := f.Size()
		if err != nil {
			return 0, err
		}
		inFile = int32(size / int64(width))
		x.mu.Lock()
		if x.inFile == unknownEntries {
			x.inFile = inFile
		}
		x.mu.Unlock()
	}
	return searchEntries(f, width, int(inFile), keep, found)
}

func searchEntries(f vfs.File, width, n int, keep func([]byte) bool, found func([]byte)) (int, error) {
	buf := scratchPool.Get().(*scratch)
	defer scratchPool.Put(buf)
	perBlock := len(buf) / width
	// Binary search invariant: keep is true for all entries below lo and false for all entries from hi on.
	lo, hi := 0, n
	for hi-lo > perBlock {
		mid := int(uint(lo+hi) >> 1)
		if _, err := f.ReadAt(buf[:width], int64(mid)*int64(width)); err != nil {
			return 0, readError(f, err)
		}
		if keep(buf[:width]) {
			found(buf[:width])
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	block := buf[:(hi-lo)*width]
	if len(block) == 0 {
		return lo, nil
	}
	if _, err := f.ReadAt(block, int64(lo)*int64(width)); err != nil {
		return 0, readError(f, err)
	}
	k := sort.Search(hi-lo, func(i int) bool { return !keep(block[i*width:]) })
	if k > 0 {
		found(block[(k-1)*width : k*width])
	}
	return lo + k, nil
}

// open returns one of the segment's files and keeps it open until the caller calls unpin.
func (s *Segment) open(h *handle, suffix string, flag int) (vfs.File, error) {
	if f, ok := h.pin(); ok {
		return f, nil
	}
	return s.dir.handles.open(h, s.dir.disk, func() string { return s.path(suffix) }, flag)
}

// openLog returns the .log file and keeps it open until the caller calls unpin.
func (s *Segment) openLog() (vfs.File, error) { return s.open(&s.log, LogSuffix, 0) }

// openIndex returns an index file, creating it if necessary, and keeps it open until the caller calls unpin.
func (s *Segment) openIndex(h *handle, suffix string) (vfs.File, error) {
	return s.open(h, suffix, os.O_CREATE)
}
