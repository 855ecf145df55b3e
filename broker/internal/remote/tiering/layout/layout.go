package layout

import (
	"context"
	"errors"
	"io"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/kafka"
)

// ErrDamaged indicates that an object exists, but is malformed or shorter than its metadata says.
var ErrDamaged = errors.New("the object is damaged")

// Index names one of the auxiliary files of a segment. Their formats are those of the local files.
type Index int

// These are the indexes of a remote segment, in the order in which Aiven's layout stores them.
const (
	OffsetIndex Index = iota
	TimeIndex
	ProducerSnapshot
	LeaderEpochs
	TxnIndex
	numIndexes
)

// Indexes holds the content of all indexes of a segment. The transaction index is empty for most segments.
type Indexes [numIndexes][]byte

// Layout maps remote segments to objects. It is safe for concurrent use.
type Layout interface {
	// Write uploads a segment whose s.Size bytes of batches come from log. It calls indexes after log has been read to
	// its end. After an error, some objects may exist, and the caller must delete them.
	Write(
		ctx context.Context, p remotemeta.Partition, s *remotemeta.Segment, log io.Reader, indexes func() Indexes,
	) error
	// Open prepares reads of a segment. It may download a manifest.
	Open(ctx context.Context, p remotemeta.Partition, s *remotemeta.Segment) (Reader, error)
	// Keys returns the keys of the objects that a segment may have, beginning with the object that holds the batches.
	Keys(p remotemeta.Partition, s *remotemeta.Segment) []Key
	// SegmentID returns the ID of the segment that an object belongs to. It returns false if the key does not have the
	// form of this layout.
	SegmentID(key string) (kafka.UUID, bool)
}

// Key names an object of a segment.
type Key struct {
	Name string
	// Optional is true if an intact segment may lack the object.
	Optional bool
}

// Reader reads one remote segment. It holds no connection and little memory, and is safe for concurrent use. Its errors
// match fs.ErrNotExist if an object is missing, and ErrDamaged if one is malformed.
type Reader interface {
	// Log returns length bytes of the batches from position on, decrypted and decompressed. The result is shorter only
	// if the range exceeds the size of the segment.
	Log(ctx context.Context, position, length int64) (io.ReadCloser, error)
	// Index returns one index. The result is empty if the segment has no transaction index.
	Index(ctx context.Context, index Index) ([]byte, error)
}
