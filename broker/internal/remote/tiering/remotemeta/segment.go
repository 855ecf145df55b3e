package remotemeta

import (
	"bytes"
	"cmp"
	"fmt"

	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/kafka"
)

// Partition identifies a partition of one incarnation of a topic.
type Partition struct {
	Topic     string
	TopicID   kafka.UUID
	Partition int32
}

func (p Partition) String() string { return fmt.Sprintf("%s-%d", p.Topic, p.Partition) }

// State is a stage in the life of a remote segment. The values are Kafka's RemoteLogSegmentState.
type State int8

// These are the states of a remote segment, in the order in which it passes through them.
const (
	CopyStarted State = iota
	CopyFinished
	DeleteStarted
	DeleteFinished
)

// Segment describes a range of a partition's log that is stored in an object store. A Segment in an Index is never
// modified. Every broker keeps all segments of the cluster in memory, so the fields are ordered to avoid padding.
type Segment struct {
	// ID is new for every attempt to upload, so that no object is ever overwritten.
	ID kafka.UUID
	// Start and End are the offset range, with End exclusive. Kafka's records hold the last offset instead.
	Start, End kafka.Offset
	// MaxTimestampMs is the largest record timestamp. CreatedMs is the time at which the upload began, and UpdatedMs
	// that of the last change of State. All are in Unix milliseconds.
	MaxTimestampMs, CreatedMs, UpdatedMs int64
	// Extra holds the fields that most segments lack. It is nil if all of them are zero.
	Extra *Extra
	// Size is the size of the batches in bytes.
	Size   int32
	Broker kafka.NodeID
	// FirstEpoch is the leader epoch of the record at Start.
	FirstEpoch kafka.LeaderEpoch
	// UploaderEpoch is the leader epoch in which Moldau uploaded the segment, or kafka.NoLeaderEpoch if Apache Kafka
	// did.
	UploaderEpoch kafka.LeaderEpoch
	// TxnIndexCRC and EpochsCRC are the CRC-32C of the transaction index and of the leader epoch checkpoint, which have
	// no checksums of their own. They are valid only if ByMoldau returns true.
	TxnIndexCRC, EpochsCRC uint32
	State                  State
	// NoTxnIndex is true if the segment is known to have no abort markers.
	NoTxnIndex bool
	// Dense is true if the batches are known to cover the offset range without gaps.
	Dense bool
}

// Extra holds the rarely used fields of a Segment.
type Extra struct {
	// LaterEpochs lists the leader epochs that begin after Start.
	LaterEpochs []leaderepoch.Entry
	// Custom is the custom metadata of a storage plug-in (KIP-917).
	Custom []byte
	// CleanedEnd is the offset up to which the tier was compacted when this segment was written.
	CleanedEnd kafka.Offset
	// SeedEnd is set in the segments that hold the records which a compacted log had before it was tiered. It is the
	// end of those records.
	SeedEnd kafka.Offset
	// LogStart is the log start offset of a partition that was restored from a backup.
	LogStart kafka.Offset
}

// Extras returns s.Extra, or the zero value if it is nil.
func (s *Segment) Extras() Extra {
	if s.Extra == nil {
		return Extra{}
	}
	return *s.Extra
}

// SetExtras replaces s.Extra without modifying the old value.
func (s *Segment) SetExtras(e Extra) {
	s.Extra = nil
	if len(e.LaterEpochs) > 0 || e.Custom != nil || e.CleanedEnd != 0 || e.SeedEnd != 0 || e.LogStart != 0 {
		s.Extra = new(e)
	}
}

// ByMoldau reports whether Moldau uploaded the segment.
func (s *Segment) ByMoldau() bool { return s.UploaderEpoch != kafka.NoLeaderEpoch }

// Epochs returns the leader epochs of the segment's records. The first entry begins at s.Start.
func (s *Segment) Epochs() []leaderepoch.Entry {
	return append([]leaderepoch.Entry{{Epoch: s.FirstEpoch, StartOffset: s.Start}}, s.Extras().LaterEpochs...)
}

// EpochAt returns the leader epoch of the record at an offset within the segment.
func (s *Segment) EpochAt(offset kafka.Offset) kafka.LeaderEpoch {
	epoch := s.FirstEpoch
	for _, e := range s.Extras().LaterEpochs {
		if e.StartOffset <= offset {
			epoch = e.Epoch
		}
	}
	return epoch
}

// comparePrecedence returns a positive number if a takes precedence over b where they overlap. A later leader wins over
// an earlier one, and then a later upload wins. The order does not depend on when the uploads finish, so a former
// leader cannot replace the work of its successor.
func comparePrecedence(a, b *Segment) int {
	return cmp.Or(cmp.Compare(a.UploaderEpoch, b.UploaderEpoch), cmp.Compare(a.CreatedMs, b.CreatedMs),
		bytes.Compare(a.ID[:], b.ID[:]))
}
