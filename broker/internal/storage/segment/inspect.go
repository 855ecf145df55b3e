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

// These are the sizes of the index file entries in bytes.
const (
	OffsetIndexEntrySize = offsetEntrySize
	TimeIndexEntrySize   = timeEntrySize
)

// OffsetIndexEntry is a decoded entry of an .index file, for inspection tools.
type OffsetIndexEntry struct {
	// Offset is the last offset of the batch at Position.
	Offset   kafka.Offset
	Position int64
}

// ParseOffsetIndexEntry decodes an .index entry of the segment with the given base offset. b must have at least
// OffsetIndexEntrySize bytes.
func ParseOffsetIndexEntry(base kafka.Offset, b []byte) OffsetIndexEntry {
	e := parseOffsetEntry(b)
	return OffsetIndexEntry{Offset: base + kafka.Offset(e.relative), Position: int64(e.position)}
}

// ParseTimeIndexEntry decodes a .timeindex entry of the segment with the given base offset. b must have at least
// TimeIndexEntrySize bytes.
func ParseTimeIndexEntry(base kafka.Offset, b []byte) TimestampOffset {
	e := parseTimeEntry(b)
	return TimestampOffset{Timestamp: e.timestamp, Offset: base + kafka.Offset(e.relative)}
}

// FindEnd returns the offset after the last complete batch of a .log file, and the file's latest leader epoch. The file
// must not belong to an open log. FindEnd scans from the last index entry, if there is one, and modifies nothing.
func FindEnd(fsys vfs.FS, path string, base kafka.Offset) (next kafka.Offset, epoch kafka.LeaderEpoch, err error) {
	next = base
	epoch = kafka.NoLeaderEpoch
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
			return next, epoch, ignoreCorruption(err)
		}
		next = h.lastOffset + 1
		if h.magic == record.Magic {
			epoch = max(epoch, record.Batch(scan.buf[h.position-scan.bufStart:scan.bufLen]).LeaderEpoch())
		}
	}
}

// lastIndexed returns the position of the last indexed batch of a segment, or 0 if the index is missing or invalid.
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
	end -= end % offsetEntrySize
	if err != nil || end == 0 {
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
