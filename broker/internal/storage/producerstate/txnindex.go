package producerstate

import (
	"encoding/binary"
	"fmt"
	"io"
	"sort"

	"moldau.dev/moldau/internal/kafka"
)

// AbortedTxnSize is the size of an entry of a transaction index (.txnindex):
//
//	version int16 | producer id int64 | first offset int64 | last offset int64 | last stable offset int64
const AbortedTxnSize = 2 + 4*8

// abortedTxnVersion is the only version that exists.
const abortedTxnVersion = 0

// AbortedTxn is an entry of a transaction index. Consumers with isolation.level=read_committed must skip the producer's
// records in [FirstOffset, LastOffset]. Entries are in marker order, so LastOffset is strictly increasing.
type AbortedTxn struct {
	ProducerID  kafka.ProducerID
	FirstOffset kafka.Offset
	// LastOffset is the offset of the abort marker.
	LastOffset kafka.Offset
	// LastStableOffset is the last stable offset just after the abort marker. The transactions of all later index
	// entries start at or above it. A search for transactions below this offset can therefore stop at this entry.
	LastStableOffset kafka.Offset
}

// AppendTo appends the encoded entry to dst.
func (t AbortedTxn) AppendTo(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint16(dst, abortedTxnVersion)
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.ProducerID))
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.FirstOffset))
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.LastOffset))
	return binary.BigEndian.AppendUint64(dst, uint64(t.LastStableOffset))
}

// ParseAbortedTxn parses the entry at the start of b.
func ParseAbortedTxn(b []byte) (AbortedTxn, error) {
	if len(b) < AbortedTxnSize {
		return AbortedTxn{}, fmt.Errorf("transaction index entry: %w", io.ErrUnexpectedEOF)
	}
	if version := int16(binary.BigEndian.Uint16(b)); version != abortedTxnVersion {
		return AbortedTxn{}, fmt.Errorf("transaction index entry: unexpected version %d", version)
	}
	return AbortedTxn{
		ProducerID:       kafka.ProducerID(binary.BigEndian.Uint64(b[2:])),
		FirstOffset:      kafka.Offset(binary.BigEndian.Uint64(b[10:])),
		LastOffset:       kafka.Offset(binary.BigEndian.Uint64(b[18:])),
		LastStableOffset: kafka.Offset(binary.BigEndian.Uint64(b[26:])),
	}, nil
}

// IsAborted reports whether a producer's transactional batch at an offset belongs to one of the given transactions,
// which must be in the order of their markers.
func IsAborted(all []AbortedTxn, id kafka.ProducerID, offset kafka.Offset) bool {
	first := sort.Search(len(all), func(i int) bool { return all[i].LastOffset >= offset })
	for _, t := range all[first:] {
		if t.ProducerID == id && t.FirstOffset <= offset {
			return true
		}
		if t.LastStableOffset > offset {
			break
		}
	}
	return false
}
