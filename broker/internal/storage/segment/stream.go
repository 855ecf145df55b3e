package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Stream reads batches that are on their way to or from an object store, and verifies each one before it returns it.
// Set the exported fields before the first call of Next.
type Stream struct {
	Reader io.Reader
	// Name and Position identify the file or object, and the position of the first batch in it, for errors.
	Name     string
	Position int64
	// Size is the number of bytes to read. They must end at a batch boundary.
	Size int64
	// Start and End bound the offsets of the batches, with End exclusive. Start advances as batches are read.
	Start, End kafka.Offset
	// Dense rejects a gap in the offsets between two batches.
	Dense   bool
	EpochAt EpochFunc

	buf []byte
	// returned is the length of the prefix of buf that the previous call has returned.
	returned int
	started  bool
}

// Next returns one or more complete batches, which are valid until the next call. It returns io.EOF at the end, a
// *CorruptError for a damaged batch, and the errors of the Reader.
func (s *Stream) Next() ([]byte, error) {
	s.buf = s.buf[:copy(s.buf, s.buf[s.returned:])]
	s.Position += int64(s.returned)
	s.Size -= int64(s.returned)
	s.returned = 0
	if s.Size == 0 {
		return nil, io.EOF
	}
	if err := s.fill(readChunkSize); err != nil {
		return nil, err
	}
	for {
		h, err := parseHeader(s.buf[s.returned:], int64(s.returned))
		if err == nil && s.returned == 0 {
			if err := s.fill(h.size); err != nil {
				return nil, err
			}
		}
		if err == nil {
			err = s.check(h)
		}
		switch {
		case err == nil:
			s.returned = int(h.end())
			s.Start = h.lastOffset + 1
			s.started = true
		case s.returned > 0:
			return s.buf[:s.returned], nil // The next call reads the rest of this batch, or reports its damage.
		default:
			return nil, &CorruptError{File: s.Name, Position: s.Position, Err: err}
		}
	}
}

// fill reads until the buffer has n bytes or holds the rest of the stream.
func (s *Stream) fill(n int) error {
	n = int(min(int64(n), s.Size))
	if have := len(s.buf); have < n {
		s.buf = slices.Grow(s.buf, n-have)[:n]
		if _, err := io.ReadFull(s.Reader, s.buf[have:]); errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
	}
	return nil
}

func (s *Stream) check(h header) error {
	if h.end() > int64(len(s.buf)) {
		return errors.New("the length of a batch is wrong")
	}
	b := s.buf[h.position:h.end()]
	if err := checkBatch(h, b); err != nil {
		return err
	}
	if h.reference {
		return errors.New("a remote segment cannot hold the reference of a diskless topic")
	}
	breaksSequence := s.Dense && s.started && h.baseOffset != s.Start
	if h.baseOffset < s.Start || h.lastOffset >= s.End || breaksSequence {
		return fmt.Errorf("a batch has offsets %d to %d, but the expected range is %d to %d",
			h.baseOffset, h.lastOffset, s.Start, s.End-1)
	}
	if h.magic != record.Magic {
		return nil
	}
	return s.EpochAt.Check(b)
}

// headers calls each for the batches that a Stream has returned.
func headers(batches []byte, each func(header)) {
	for position := int64(0); position < int64(len(batches)); {
		h, _ := parseHeader(batches[position:], position) // The Stream has parsed the same header.
		each(h)
		position = h.end()
	}
}

// IndexBuilder builds the offset index and the time index of a segment in memory.
type IndexBuilder struct {
	Base kafka.Offset
	// Interval is index.interval.bytes.
	Interval int

	offsets, times []byte
	size, indexed  int64
	// largest is the largest timestamp so far, and lastTime that of the last entry in the time index.
	largest  timeEntry
	lastTime int64
}

// Add indexes the next batches of the segment, which must come from a Stream.
func (x *IndexBuilder) Add(batches []byte) {
	headers(batches, func(h header) {
		relative := int32(h.lastOffset - x.Base)
		if h.maxTimestamp > x.largest.timestamp {
			x.largest = timeEntry{timestamp: h.maxTimestamp, relative: relative}
		}
		if x.size-x.indexed > int64(x.Interval) {
			x.offsets = appendOffsetEntry(x.offsets, offsetEntry{relative: relative, position: int32(x.size)})
			x.indexed = x.size
			x.indexTime()
		}
		x.size += int64(h.size)
	})
}

func (x *IndexBuilder) indexTime() {
	if x.largest.timestamp > x.lastTime {
		x.times = appendTimeEntry(x.times, x.largest)
		x.lastTime = x.largest.timestamp
	}
}

// Finish returns the contents of the .index and .timeindex files.
func (x *IndexBuilder) Finish() (offsets, times []byte) {
	x.indexTime()
	return x.offsets, x.times
}

// Boundary is the position of a batch, and an offset that is not below the last offset of that batch.
type Boundary struct {
	Position int64
	Offset   kafka.Offset
}

// Boundaries splits a segment of the given size into parts of about step bytes. Element i of the result is the first
// entry of the offset index at or after position (i+1)*step. The result ends early if there is no such entry.
func Boundaries(offsetIndex []byte, base kafka.Offset, size, step int64) (all []Boundary) {
	for i := range countValidOffsetEntries(offsetIndex, size) {
		e := parseOffsetEntry(offsetIndex[i*offsetEntrySize:])
		for int64(e.position) >= int64(len(all)+1)*step {
			all = append(all, Boundary{Position: int64(e.position), Offset: base + kafka.Offset(e.relative)})
		}
	}
	return all
}

// OffsetBeforeTimestamp searches a time index. All records below the returned offset are older than timestamp.
func OffsetBeforeTimestamp(timeIndex []byte, base, end kafka.Offset, timestamp int64) kafka.Offset {
	valid := timeIndex[:countValidTimeEntries(timeIndex, int64(end-base))*timeEntrySize]
	e, ok := searchBuffer(valid, timeEntrySize, func(e []byte) bool { return parseTimeEntry(e).timestamp < timestamp })
	if !ok {
		return base
	}
	return base + kafka.Offset(binary.BigEndian.Uint32(e[8:]))
}

// ParseTxnIndex parses the transaction index of the segment with the given base offset.
func ParseTxnIndex(index []byte, base kafka.Offset) ([]AbortedTxn, error) {
	if len(index)%txnEntrySize != 0 {
		return nil, errors.New("the last entry of the transaction index is incomplete")
	}
	return parseTxnEntries(index, base)
}

// Summary describes a sequence of batches.
type Summary struct {
	// MaxTimestampMs is the largest timestamp in Unix milliseconds, or record.NoTimestamp.
	MaxTimestampMs int64
	// Dense is true if all batches have the current format and there is no gap between their offsets.
	Dense bool
}

// Summary reads the batch headers of a non-empty Slice that ends at a batch boundary.
func (s *Slice) Summary() (Summary, error) {
	sum := Summary{MaxTimestampMs: record.NoTimestamp, Dense: true}
	scan := s.seg.scan(s.seg.log.file, s.Position, s.Position+int64(s.Size))
	defer scan.release()
	for next := s.BaseOffset; scan.position < scan.limit; {
		h, err := scan.next()
		if err != nil {
			return sum, err
		}
		sum.MaxTimestampMs = max(sum.MaxTimestampMs, h.maxTimestamp)
		sum.Dense = sum.Dense && h.magic == record.Magic && h.baseOffset == next
		next = h.lastOffset + 1
	}
	return sum, nil
}

// NewTemporary returns an empty segment that is never synced, for caching records. Its file names begin with prefix.
// The first append creates its file.
func NewTemporary(dir *Dir, prefix string, base kafka.Offset) *Segment {
	own := &Dir{disk: dir.disk, handles: dir.handles, prefix: prefix}
	own.SetPath(dir.Path())
	s := New(own, base, 0)
	s.log.derived = true
	s.MarkNoTxnIndex()
	return s
}

// SkipPlaceholders returns the result of read(from) without the empty batches that compaction leaves to preserve
// offsets. It returns them only if they reach upTo, because a consumer could not otherwise advance its position.
func SkipPlaceholders(from, upTo kafka.Offset, read func(from kafka.Offset) (Slice, error)) (Slice, error) {
	for {
		slice, err := read(from)
		if err != nil {
			return Slice{}, err
		}
		if from, err = slice.AvoidPlaceholders(); err == nil && (from == kafka.UnknownOffset || from >= upTo) {
			return slice, nil
		}
		slice.Release()
		if err != nil {
			return Slice{}, err
		}
	}
}
