package record

import (
	"encoding/binary"
	"io"
	"math"

	"moldau.dev/moldau/internal/kafka"
)

// These are the minimum sizes in bytes of a message with magic 0 and 1, including LogOverhead.
const (
	minSizeV0 = LogOverhead + 14
	minSizeV1 = LogOverhead + 22
)

// Peeked holds the fields in the first PeekLen bytes of a batch of any format version.
type Peeked struct {
	// Offset is the base offset for magic 2, and the last offset for magic 0 and 1.
	Offset kafka.Offset
	// Size is the size of the batch in bytes, including LogOverhead.
	Size int
	// Magic is the format version: 0, 1 or 2.
	Magic int8
}

// Peek parses the first PeekLen bytes of a batch or legacy message. It returns io.ErrUnexpectedEOF if header is
// shorter, and a *CorruptError if the length or magic byte is invalid.
func Peek(header []byte) (Peeked, error) {
	if len(header) < PeekLen {
		return Peeked{}, io.ErrUnexpectedEOF
	}
	length := int32(binary.BigEndian.Uint32(header[offLength:]))
	magic := int8(header[offMagic])
	smallest := HeaderSize
	switch magic {
	case 0:
		smallest = minSizeV0
	case 1:
		smallest = minSizeV1
	case Magic:
	default:
		return Peeked{}, corruptf(offMagic, "unknown magic %d", magic)
	}
	if int64(length)+LogOverhead < int64(smallest) || int64(length)+LogOverhead > math.MaxInt32 {
		return Peeked{}, corruptf(offLength, "length %d is impossible for magic %d", length, magic)
	}
	return Peeked{
		Offset: kafka.Offset(binary.BigEndian.Uint64(header)),
		Size:   int(length) + LogOverhead,
		Magic:  magic,
	}, nil
}

// PeekSize returns the size in bytes, including LogOverhead, of the batch that starts with header. It accepts any
// format version and returns the same errors as Peek.
func PeekSize(header []byte) (int, error) {
	p, err := Peek(header)
	return p.Size, err
}

// Read returns the first batch in b and the remaining bytes. The batch aliases b, and its capacity equals its length.
// Read returns io.EOF if b is empty, io.ErrUnexpectedEOF if b ends inside the batch, and a *CorruptError if the length
// or magic byte is invalid. It does not verify the checksum; see Batch.Check.
func Read(b []byte) (batch Batch, rest []byte, err error) {
	if len(b) == 0 {
		return nil, nil, io.EOF
	}
	p, err := Peek(b)
	if err != nil {
		return nil, b, err
	}
	if p.Magic != Magic {
		return nil, b, corruptf(offMagic, "magic %d is not %d", p.Magic, Magic)
	}
	if p.Size > len(b) {
		return nil, b, io.ErrUnexpectedEOF
	}
	return Batch(b[:p.Size:p.Size]), b[p.Size:], nil
}
