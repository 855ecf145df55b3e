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

// TrailingBytes describes the bytes that follow the last valid batch in the file of a recovered segment. The zero value
// means that there are none.
type TrailingBytes struct {
	// Bytes is the number of trailing bytes.
	Bytes int64
	// Unwritten indicates that the trailing bytes look like a write that a crash interrupted: the batch that starts
	// there contains a disk sector of zeros, or extends past the end of the file.
	Unwritten bool
	// Err is the reason why the bytes are not a valid batch.
	Err error
}

// DropTrailingBytes truncates the trailing bytes that Recover has found. It syncs the file, so that a second crash
// cannot restore them below a later recovery point.
func (s *Segment) DropTrailingBytes() error {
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

// sectorSize is the smallest unit that a disk writes atomically.
const sectorSize = 512

// classifyTrailing examines the bytes from position to size, where a batch with base offset next was expected.
func classifyTrailing(f vfs.File, position, size int64, next kafka.Offset, cause error) (TrailingBytes, error) {
	trailing := TrailingBytes{Bytes: size - position, Err: cause}
	if corrupt := (*CorruptError)(nil); errors.As(cause, &corrupt) {
		trailing.Err = corrupt.Err
	}
	r := newBatchReader(f, position, size)
	defer r.release()
	b, err := r.peek(record.HeaderSize)
	if err != nil {
		return trailing, err
	}
	h, err := parseHeader(b, position)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		trailing.Unwritten = true
		return trailing, nil
	case err != nil:
		// The batch header is invalid and its size field cannot be trusted, so examine only the header's bytes.
		h.size = min(len(b), record.HeaderSize)
	default:
		if b, err = r.peek(int(min(int64(h.size), trailing.Bytes))); err != nil {
			return trailing, err
		}
	}
	b = b[:min(h.size, len(b))]
	trailing.Unwritten = hasZeroSector(b, position, next)
	if !trailing.Unwritten && h.size > len(b) {
		trailing.Unwritten = !hasCorruptLength(b, h.lastOffset+1)
	}
	return trailing, nil
}

// hasZeroSector reports whether the part of the batch in any one disk sector is all zeros. The batch starts at the
// given file position.
func hasZeroSector(b []byte, position int64, next kafka.Offset) bool {
	at := 0
	if len(b) >= 8 && binary.BigEndian.Uint64(b) == uint64(next) {
		// Exclude a correct base offset from the search for zeroed sectors, because its leading bytes are legitimately
		// zero.
		at = 8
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

// hasCorruptLength reports whether the batch at the start of b is complete but has a corrupt length field. It is called
// when that field points past the end of the file. It looks for an end position at which the batch's checksum is valid.
// It tries the end of b and each occurrence of next, which is the expected base offset of the following batch.
func hasCorruptLength(b []byte, next kafka.Offset) bool {
	following := binary.BigEndian.AppendUint64(nil, uint64(next))
	for end := record.HeaderSize; end < len(b); end++ {
		i := bytes.Index(b[end:], following)
		if i < 0 {
			break
		}
		end += i
		if record.Batch(b[:end]).HasValidChecksum() {
			return true
		}
	}
	return len(b) >= record.HeaderSize && record.Batch(b).HasValidChecksum()
}
