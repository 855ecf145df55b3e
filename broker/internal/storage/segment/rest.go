package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Rest is what lies in the file of a recovered segment behind its last whole batch;
// zero if there is nothing.
type Rest struct {
	// Bytes is how many there are.
	Bytes int64
	// Unwritten says that they look as if a disk had lost the last writes to it: where
	// the next batch should be there are zeros, or the file ends.
	Unwritten bool
	// Err tells why no batch begins there.
	Err error
}

// Cut removes the rest that Recover has found. It does so durably: a second crash
// must not bring the bytes back, below a recovery point that has moved on.
func (s *Segment) Cut() error {
	f, err := s.openLog()
	if err != nil {
		return err
	}
	defer s.dir.handles.unpin(&s.log)
	if err := f.Truncate(s.Size()); err != nil {
		return err
	}
	return f.Sync()
}

// sectorSize is the least that a disk writes as a whole.
const sectorSize = 512

// restOf looks at the bytes from position to size, where a batch with offset next
// should begin.
func restOf(f vfs.File, position, size int64, next kafka.Offset, wrong error) (Rest, error) {
	rest := Rest{Bytes: size - position, Err: wrong}
	if corrupt := (*CorruptError)(nil); errors.As(wrong, &corrupt) {
		rest.Err = corrupt.Err
	}
	r := newBatchReader(f, position, size)
	defer r.release()
	b, err := r.atLeast(record.HeaderSize)
	if err != nil {
		return rest, err
	}
	h, err := parseHeader(b, position)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		rest.Unwritten = true
		return rest, nil
	case err != nil: // Its size is not known.
		h.size = min(len(b), record.HeaderSize)
	default:
		if b, err = r.atLeast(int(min(int64(h.size), rest.Bytes))); err != nil {
			return rest, err
		}
	}
	b = b[:min(h.size, len(b))]
	rest.Unwritten = lacksSector(b, position, next) || h.size > len(b) && !holdsUpTo(b, h.lastOffset+1)
	return rest, nil
}

// lacksSector reports whether all that a sector has of the batch at position is zero.
func lacksSector(b []byte, position int64, next kafka.Offset) bool {
	at := 0
	if len(b) >= 8 && binary.BigEndian.Uint64(b) == uint64(next) {
		at = 8 // An offset begins with zeros that are right.
	}
	for at < len(b) {
		end := min(at+sectorSize-int((position+int64(at))%sectorSize), len(b))
		if len(bytes.Trim(b[at:end], "\x00")) == 0 {
			return true
		}
		at = end
	}
	return false
}

// holdsUpTo reports whether a batch whose size leads beyond the end of the file is
// whole all the same: its checksum is right up to the end, or up to a place where a
// batch with offset next may begin. Then not its end is missing, but its size is wrong.
func holdsUpTo(b []byte, next kafka.Offset) bool {
	following := binary.BigEndian.AppendUint64(nil, uint64(next))
	for end := record.HeaderSize; end < len(b); end++ {
		i := bytes.Index(b[end:], following)
		if i < 0 {
			break
		}
		if end += i; record.Batch(b[:end]).ChecksumHolds() {
			return true
		}
	}
	return len(b) >= record.HeaderSize && record.Batch(b).ChecksumHolds()
}
