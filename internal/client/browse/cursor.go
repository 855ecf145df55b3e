package browse

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"math"
)

// Cursor is where a reader of one topic stands, as text for URLs. In Base64:
//
//	the first 4 bytes of the topic's id | (partition, next offset) as unsigned varints ...
type Cursor string

// ErrCursor is the error of a cursor that no reader of the topic has given.
var ErrCursor = errors.New("the cursor is damaged, or of another topic, or the topic has been created anew: begin without it")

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
