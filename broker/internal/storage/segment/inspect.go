package segment

import (
	"errors"
	"io"
	"os"
	"strings"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Sizes of the entries of the index files, in bytes.
const (
	OffsetIndexEntrySize = offsetEntrySize
	TimeIndexEntrySize   = timeEntrySize
)

// OffsetIndexEntry is one entry of an .index file, for those who inspect it.
type OffsetIndexEntry struct {
	// Offset is the last one of the batch at Position.
	Offset   kafka.Offset
	Position int64
}

// ParseOffsetIndexEntry reads an entry of the segment with that base offset; b
// holds OffsetIndexEntrySize bytes or more.
func ParseOffsetIndexEntry(base kafka.Offset, b []byte) OffsetIndexEntry {
	e := parseOffsetEntry(b)
	return OffsetIndexEntry{Offset: base + kafka.Offset(e.relative), Position: int64(e.position)}
}

// ParseTimeIndexEntry reads an entry of the segment with that base offset; b
// holds TimeIndexEntrySize bytes or more.
func ParseTimeIndexEntry(base kafka.Offset, b []byte) TimestampOffset {
	e := parseTimeEntry(b)
	return TimestampOffset{Timestamp: e.timestamp, Offset: base + kafka.Offset(e.relative)}
}

// FindEnd returns the offset after the last whole batch of a .log file that is not part of an
// open log, and the newest leader epoch that it met on the way: epochs rise, so that it is
// the newest of all. It begins at the last entry of the index, if there is one, and changes nothing.
func FindEnd(fsys vfs.FS, path string, base kafka.Offset) (next kafka.Offset, epoch kafka.LeaderEpoch, err error) {
	next, epoch = base, kafka.NoLeaderEpoch
	f, err := fsys.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return next, epoch, err
	}
	defer f.Close()
	size, err := f.Size()
	if err != nil {
		return next, epoch, err
	}
	scan := newScanner(f, lastIndexed(fsys, f, base, size), size)
	defer scan.release()
	for {
		h, err := scan.next()
		if errors.Is(err, io.EOF) {
			return next, epoch, nil
		}
		if err != nil {
			return next, epoch, onlyIO(err)
		}
		if next = h.lastOffset + 1; h.magic == record.Magic {
			epoch = max(epoch, record.Batch(scan.buf[h.position-scan.bufStart:scan.bufLen]).LeaderEpoch())
		}
	}
}

// lastIndexed returns the position of the last batch that a segment's index knows; 0 without
// an index, or if it is wrong.
func lastIndexed(fsys vfs.FS, log vfs.File, base kafka.Offset, size int64) int64 {
	final := strings.TrimSuffix(log.Name(), SwapSuffix)
	name, ok := strings.CutSuffix(final, LogSuffix)
	if !ok {
		return 0
	}
	f, err := fsys.OpenFile(name+IndexSuffix+log.Name()[len(final):], os.O_RDONLY, 0)
	if err != nil {
		return 0
	}
	defer f.Close()
	var b [offsetEntrySize]byte
	end, err := f.Size()
	if end -= end % offsetEntrySize; err != nil || end == 0 {
		return 0
	}
	if _, err := f.ReadAt(b[:], end-offsetEntrySize); err != nil {
		return 0
	}
	e := parseOffsetEntry(b[:])
	if e.position <= 0 || int64(e.position) >= size {
		return 0
	}
	scan := newScanner(log, int64(e.position), size)
	defer scan.release()
	if h, err := scan.next(); err != nil || h.lastOffset != base+kafka.Offset(e.relative) {
		return 0
	}
	return int64(e.position)
}
