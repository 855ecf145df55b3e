package schema

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// The headers that carry the id where it is not in front of the key or value.
const (
	KeyIDHeader   = "__key_schema_id"
	ValueIDHeader = "__value_schema_id"
)

// ID is how a record names its schema: by GUID unless that is zero, else by Number.
//
//	0x00 | number, 4 bytes, big-endian | Protobuf: message indexes | payload
//	0x01 | guid, 16 bytes              | Protobuf: message indexes | payload
type ID struct {
	Number int32
	GUID   GUID
}

func (id ID) String() string {
	if id.GUID != (GUID{}) {
		return id.GUID.String()
	}
	return strconv.Itoa(int(id.Number))
}

// GUID names a schema by its content, in every registry alike.
type GUID [16]byte

// ParseGUID reads 32 hexadecimal digits, with or without hyphens.
func ParseGUID(text string) (GUID, bool) {
	b, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
	if err != nil || len(b) != len(GUID{}) {
		return GUID{}, false
	}
	return GUID(b), true
}

func (g GUID) String() string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", g[:4], g[4:6], g[6:8], g[8:10], g[10:])
}

// ReadID takes the id off the front of a key, value or header. The rest aliases b.
func ReadID(b []byte) (id ID, rest []byte, ok bool) {
	switch {
	case len(b) >= 5 && b[0] == 0:
		return ID{Number: int32(binary.BigEndian.Uint32(b[1:]))}, b[5:], true
	case len(b) >= 17 && b[0] == 1:
		return ID{GUID: GUID(b[1:])}, b[17:], true
	}
	return ID{}, b, false
}

// AppendID appends the five bytes that name a schema by its number.
func AppendID(dst []byte, number int32) []byte {
	return binary.BigEndian.AppendUint32(append(dst, 0), uint32(number))
}

// ReadIndexes takes off what follows the id of a Protobuf schema: the way to a message in its
// file, as zigzag varints after their count. A count of 0 stands for the first message.
func ReadIndexes(b []byte) (indexes []int, rest []byte, ok bool) {
	count, n := binary.Varint(b)
	if n <= 0 || count < 0 || count > maxProtoDepth {
		return nil, b, false
	}
	indexes, rest = make([]int, max(count, 1)), b[n:]
	for i := range count {
		index, n := binary.Varint(rest)
		if n <= 0 || index < 0 || index > MaxSize {
			return nil, b, false
		}
		indexes[i], rest = int(index), rest[n:]
	}
	return indexes, rest, true
}

// AppendIndexes appends what ReadIndexes reads.
func AppendIndexes(dst []byte, indexes []int) []byte {
	if len(indexes) == 1 && indexes[0] == 0 {
		indexes = nil
	}
	dst = binary.AppendVarint(dst, int64(len(indexes)))
	for _, index := range indexes {
		dst = binary.AppendVarint(dst, int64(index))
	}
	return dst
}
