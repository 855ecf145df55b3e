package kafka

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strconv"
)

// Offset is the position of a record in its partition. Offsets are assigned consecutively, starting at 0.
type Offset int64

// UnknownOffset is the protocol's value for a missing offset.
const UnknownOffset Offset = -1

// LeaderEpoch numbers the successive leaders of one partition. The controller increments it at each leader change, and
// the leader writes it into every batch.
type LeaderEpoch int32

// NoLeaderEpoch is the protocol's value for an unknown leader epoch. It disables epoch fencing.
const NoLeaderEpoch LeaderEpoch = -1

// PartitionEpoch is the version of a partition's metadata. It increases with every change to the partition.
type PartitionEpoch int32

// BrokerEpoch identifies one registration of a broker: the offset of its
// RegisterBrokerRecord in the metadata log.
type BrokerEpoch int64

// NodeID identifies a broker or controller in its cluster. Valid IDs are not negative.
type NodeID int32

// NoNode is the protocol's value for a missing node, such as the leader of an offline partition.
const NoNode NodeID = -1

// ProducerID identifies an idempotent or transactional producer.
type ProducerID int64

// NoProducerID marks batches of producers that are not idempotent.
const NoProducerID ProducerID = -1

// ProducerEpoch fences older instances of a producer.
type ProducerEpoch int16

// NoProducerEpoch is the producer epoch of a batch without a producer ID.
const NoProducerEpoch ProducerEpoch = -1

// NoSequence is the base sequence of a batch without a producer ID.
const NoSequence int32 = -1

// TopicPartition names one partition of a topic.
type TopicPartition struct {
	Topic     string
	Partition int32
}

// String returns the name of the partition's directory: topic-partition.
func (tp TopicPartition) String() string {
	return tp.Topic + "-" + strconv.Itoa(int(tp.Partition))
}

// Compare orders by topic, then partition.
func (tp TopicPartition) Compare(other TopicPartition) int {
	switch {
	case tp.Topic < other.Topic:
		return -1
	case tp.Topic > other.Topic:
		return 1
	default:
		return int(tp.Partition) - int(other.Partition)
	}
}

// UUID is Kafka's 128-bit identifier of topics, directories and clusters.
// The zero value means "none".
type UUID [16]byte

// MetadataTopicID is the fixed topic ID of __cluster_metadata.
var MetadataTopicID = UUID{15: 1}

// These log directory IDs have special meanings. Kafka reserves the IDs below 100
// (org.apache.kafka.common.DirectoryId).
var (
	// UnassignedDirectory indicates that a replica has no log directory yet.
	UnassignedDirectory = UUID{}
	// LostDirectory indicates that a replica's log directory is offline.
	LostDirectory = UUID{15: 1}
	// MigratingDirectory indicates that a replica's log directory is not tracked.
	MigratingDirectory = UUID{15: 2}
)

// NewUUID returns a random UUID (version 4) that is not reserved and whose
// text form does not start with a dash, since tools would take it for a flag.
func NewUUID() UUID {
	for {
		var u UUID
		_, _ = rand.Read(u[:]) // crypto/rand.Read never fails.
		u[6] = u[6]&0x0f | 0x40
		u[8] = u[8]&0x3f | 0x80
		if u.String()[0] != '-' {
			return u
		}
	}
}

// IsZero reports whether u is the zero UUID, which represents a missing ID.
func (u UUID) IsZero() bool { return u == UUID{} }

// String returns Kafka's text form of the UUID, which is 22 characters of unpadded URL-safe base64.
func (u UUID) String() string { return base64.RawURLEncoding.EncodeToString(u[:]) }

// ParseUUID parses the text form that UUID.String returns.
func ParseUUID(s string) (UUID, error) {
	b, err := base64.RawURLEncoding.DecodeString(s)
	if err != nil || len(b) != 16 {
		return UUID{}, fmt.Errorf("%q is not a Kafka id (22 characters of URL-safe base64)", s)
	}
	return UUID(b), nil
}

// RestoreEpochGap is the least amount by which a restore from a backup raises the leader epoch of each partition.
// So does the end of mirroring.
const RestoreEpochGap = 10_000
