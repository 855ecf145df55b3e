package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// scratch is a buffer for short reads of batch headers and index entries.
type scratch [indexBufferSize]byte

var scratchPool = sync.Pool{New: func() any { return new(scratch) }}

// bufferPool holds the buffers of batch readers.
var bufferPool = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// header holds the position, size, offsets and timestamp of a batch.
type header struct {
	position int64
	size     int
	magic    int8
	// placeholder indicates a batch without records and producer ID. See compaction.Pass.Placeholder.
	placeholder  bool
	reference    bool         // reference is the result of record.Batch.IsReference.
	baseOffset   kafka.Offset // baseOffset equals lastOffset before magic 2, which does not store it.
	lastOffset   kafka.Offset
	maxTimestamp int64 // maxTimestamp is record.NoTimestamp for magic 0.
}

// end returns the file position after the batch.
func (h *header) end() int64 { return h.position + int64(h.size) }

// v1TimestampAt is the byte position of the timestamp in a message of magic 1.
const v1TimestampAt = 18

// parseHeader parses the batch header at the start of b. b does not need to contain the whole batch.
func parseHeader(b []byte, position int64) (header, error) {
	p, err := record.Peek(b)
	if err != nil {
		return header{}, err
	}
	h := header{
		position:     position,
		size:         p.Size,
		magic:        p.Magic,
		baseOffset:   p.Offset,
		lastOffset:   p.Offset,
		maxTimestamp: record.NoTimestamp,
	}
	switch p.Magic {
	case record.Magic:
		if len(b) < record.HeaderSize {
			return header{}, io.ErrUnexpectedEOF
		}
		v2 := record.Batch(b[:record.HeaderSize])
		h.lastOffset = v2.LastOffset()
		h.maxTimestamp = v2.MaxTimestamp()
		h.placeholder = IsPlaceholder(v2)
		h.reference = v2.IsReference()
	case 1:
		if len(b) < v1TimestampAt+8 {
			return header{}, io.ErrUnexpectedEOF
		}
		h.maxTimestamp = int64(binary.BigEndian.Uint64(b[v1TimestampAt:]))
	}
	return h, nil
}

// scanner reads the batch headers of a file from a position up to limit.
type scanner struct {
	file     vfs.File
	position int64 // position is the file position of the next header.
	limit    int64
	// low and high bound the valid offsets: the last offset of the next batch must be in [low, high).
	low, high kafka.Offset
	buf       *scratch
	bufStart  int64
	bufLen    int
}

// newScanner returns a scanner. The caller must release it.
func newScanner(f vfs.File, position, limit int64) scanner {
	return scanner{file: f, position: position, limit: limit, high: math.MaxInt64, buf: scratchPool.Get().(*scratch)}
}

// scan returns a scanner that checks offsets against the segment's range, because batch checksums do not cover the base
// offset. The caller must release it.
func (s *Segment) scan(f vfs.File, position, limit int64) scanner {
	scan := newScanner(f, position, limit)
	scan.low = s.base
	scan.high = s.NextOffset()
	return scan
}

func (s *scanner) release() {
	scratchPool.Put(s.buf)
	s.buf = nil
}

// next returns the next batch header. It returns io.EOF at the limit, and a *CorruptError if the remaining bytes do not
// start with a complete batch.
func (s *scanner) next() (header, error) {
	if s.position >= s.limit {
		// The position can be greater than the limit if the segment was truncated after the start position was looked
		// up in the index.
		return header{}, io.EOF
	}
	b := s.buffered()
	if len(b) < record.HeaderSize && s.bufStart+int64(s.bufLen) < s.limit {
		if err := s.fill(); err != nil {
			return header{}, err
		}
		b = s.buffered()
	}
	h, err := parseHeader(b, s.position)
	switch {
	case err != nil:
	case h.end() > s.limit:
		err = io.ErrUnexpectedEOF
	case h.lastOffset < s.low, h.lastOffset >= s.high:
		err = fmt.Errorf("offset %d is outside the expected range %d to %d", h.lastOffset, s.low, s.high-1)
	}
	if err != nil {
		return header{}, &CorruptError{File: s.file.Name(), Position: s.position, Err: err}
	}
	s.position = h.end()
	s.low = h.lastOffset + 1
	return h, nil
}

func (s *scanner) buffered() []byte {
	at := s.position - s.bufStart
	if at < 0 || at >= int64(s.bufLen) {
		return nil
	}
	return s.buf[at:s.bufLen]
}

func (s *scanner) fill() error {
	want := int(min(int64(len(s.buf)), s.limit-s.position))
	n, err := s.file.ReadAt(s.buf[:want], s.position)
	s.bufStart = s.position
	s.bufLen = n
	if n < want && !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// find returns the first batch at or after position whose last offset is at least target. It returns false if there is
// none before limit.
func (s *Segment) find(f vfs.File, position, limit int64, target kafka.Offset) (header, bool, error) {
	scan := s.scan(f, position, limit)
	defer scan.release()
	for {
		h, err := scan.next()
		switch {
		case errors.Is(err, io.EOF):
			return header{}, false, nil
		case err != nil:
			return header{}, false, err
		case h.lastOffset >= target:
			return h, true, nil
		}
	}
}

// IsPlaceholder reports whether b is a batch without records or a producer ID, which compaction leaves to preserve
// offsets. It reads only the header.
func IsPlaceholder(b record.Batch) bool { return b.Size() == record.HeaderSize && !b.HasProducerID() }
