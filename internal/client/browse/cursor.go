package browse

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"math"
)

// Cursor is a reader's position in one topic, encoded as URL-safe Base64. The data consists of the first 4 bytes of the
// topic ID, followed by pairs of a partition number and its next offset, as unsigned varints.
type Cursor string

// ErrCursor indicates that a cursor is malformed or belongs to a different topic.
var ErrCursor = errors.New(
	"the cursor is invalid, belongs to another topic, or the topic was re-created: start again without it")

const cursorIDSize = 4

func newCursor(partitions []*partition) Cursor {
	var b []byte
	for i, p := range partitions {
		if i == 0 {
			b = append(b, p.topicID[:cursorIDSize]...)
		}
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(p.id.Partition)), uint64(p.position()))
	}
	return Cursor(base64.RawURLEncoding.EncodeToString(b))
}

func (c Cursor) offsets(topicID [16]byte) (map[int32]int64, error) {
	b, err := base64.RawURLEncoding.DecodeString(string(c))
	if err != nil || len(b) < cursorIDSize || string(b[:cursorIDSize]) != string(topicID[:cursorIDSize]) {
		return nil, ErrCursor
	}
	offsets := map[int32]int64{}
	for b = b[cursorIDSize:]; len(b) > 0; {
		partition, n := binary.Uvarint(b)
		offset, m := binary.Uvarint(b[max(n, 0):])
		if n <= 0 || m <= 0 || partition > math.MaxInt32 || offset > math.MaxInt64 {
			return nil, ErrCursor
		}
		offsets[int32(partition)], b = int64(offset), b[n+m:]
	}
	return offsets, nil
}
