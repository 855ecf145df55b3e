package metadata

import (
	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// TopicRecord creates a topic; its partitions follow as records of their own.
type TopicRecord struct {
	Name    string
	TopicID kafka.UUID
}

// Key gives KeyTopic.
func (*TopicRecord) Key() int16 { return KeyTopic }

// WireVersion gives 0, the only version.
func (*TopicRecord) WireVersion() int16 { return 0 }

func (r *TopicRecord) code(c *codec) {
	c.String(&r.Name)
	c.UUID(&r.TopicID)
	c.Tags()
}

// RemoveTopicRecord deletes a topic with its partitions and its configs.
type RemoveTopicRecord struct {
	TopicID kafka.UUID
}

// Key gives KeyRemoveTopic.
func (*RemoveTopicRecord) Key() int16 { return KeyRemoveTopic }

// WireVersion gives 0, the only version.
func (*RemoveTopicRecord) WireVersion() int16 { return 0 }

func (r *RemoveTopicRecord) code(c *codec) {
	c.UUID(&r.TopicID)
	c.Tags()
}

// LeaderRecoveryState says whether a partition's leader was elected cleanly.
type LeaderRecoveryState int8

// The recovery states of a partition's leader.
const (
	// RecoveryUnchanged only stands in a PartitionChangeRecord.
	RecoveryUnchanged LeaderRecoveryState = -1
	// LeaderRecovered says that the leader came from the in-sync replicas, or
	// has recovered from an unclean election.
	LeaderRecovered LeaderRecoveryState = 0
	// LeaderRecovering says that the leader was elected uncleanly and has not
	// recovered yet.
	LeaderRecovering LeaderRecoveryState = 1
)

// PartitionRecord says the whole state of a partition.
type PartitionRecord struct {
	// Version is the oldest version to encode in, 0 to 2.
	Version             int16
	PartitionID         int32
	TopicID             kafka.UUID
	Replicas            []kafka.NodeID // In the order of preference.
	ISR                 []kafka.NodeID
	RemovingReplicas    []kafka.NodeID
	AddingReplicas      []kafka.NodeID
	Leader              kafka.NodeID // kafka.NoNode when there is none.
	LeaderRecoveryState LeaderRecoveryState
	LeaderEpoch         kafka.LeaderEpoch
	PartitionEpoch      kafka.PartitionEpoch
	// Directories holds the log directory of each replica, in the order of
	// Replicas. From version 1.
	Directories []kafka.UUID
	// ELR holds the eligible leader replicas, LastKnownELR those before the
	// last unclean shutdowns; nil when there are none. From version 2.
	ELR, LastKnownELR []kafka.NodeID
	// FormerISR is Partition.FormerISR; nil when it is empty.
	FormerISR []kafka.NodeID
}

// Key gives KeyPartition.
func (*PartitionRecord) Key() int16 { return KeyPartition }

// WireVersion returns the version it is encoded in.
func (r *PartitionRecord) WireVersion() int16 {
	switch {
	case r.ELR != nil || r.LastKnownELR != nil:
		return max(r.Version, 2)
	case len(r.Directories) > 0:
		return max(r.Version, 1)
	default:
		return r.Version
	}
}

func (r *PartitionRecord) code(c *codec) {
	c.Int32(&r.PartitionID)
	c.UUID(&r.TopicID)
	c.nodes(&r.Replicas)
	c.nodes(&r.ISR)
	c.nodes(&r.RemovingReplicas)
	c.nodes(&r.AddingReplicas)
	c.node(&r.Leader)
	c.Int32((*int32)(&r.LeaderEpoch))
	c.Int32((*int32)(&r.PartitionEpoch))
	if c.version >= 1 {
		c.uuids(&r.Directories)
	}
	known := []flex.Tag{flex.Tagged(0, r.LeaderRecoveryState != LeaderRecovered, func() { c.Int8((*int8)(&r.LeaderRecoveryState)) })}
	if c.version >= 2 {
		known = append(
			known,
			flex.Tagged(1, r.ELR != nil, func() { c.nullableNodes(&r.ELR) }),
			flex.Tagged(2, r.LastKnownELR != nil, func() { c.nullableNodes(&r.LastKnownELR) }),
		)
	}
	known = append(known, flex.Tagged(extension.FormerISRTag, r.FormerISR != nil, func() { c.nullableNodes(&r.FormerISR) }))
	c.Tags(known...)
}

// LeaderUnchanged in a PartitionChangeRecord keeps leader and leader epoch.
const LeaderUnchanged kafka.NodeID = -2

// PartitionChangeRecord changes parts of a partition. Every one raises the
// partition epoch; one with a leader, even the same as before, raises the
// leader epoch. Build it with NewPartitionChange, which sets "no change" everywhere.
type PartitionChangeRecord struct {
	// Version is the oldest version to encode in, 0 to 2.
	Version     int16
	PartitionID int32
	TopicID     kafka.UUID
	// Nil slices mean no change, empty ones mean none.
	ISR                 []kafka.NodeID
	Leader              kafka.NodeID // LeaderUnchanged, kafka.NoNode or a broker.
	Replicas            []kafka.NodeID
	RemovingReplicas    []kafka.NodeID
	AddingReplicas      []kafka.NodeID
	LeaderRecoveryState LeaderRecoveryState
	ELR, LastKnownELR   []kafka.NodeID // From version 2.
	Directories         []kafka.UUID   // From version 1.
	FormerISR           []kafka.NodeID // See Partition.FormerISR.
}

// NewPartitionChange returns a record that changes nothing yet.
func NewPartitionChange(version int16, partition int32, topicID kafka.UUID) *PartitionChangeRecord {
	return &PartitionChangeRecord{
		Version:             version,
		PartitionID:         partition,
		TopicID:             topicID,
		Leader:              LeaderUnchanged,
		LeaderRecoveryState: RecoveryUnchanged,
	}
}

// Key gives KeyPartitionChange.
func (*PartitionChangeRecord) Key() int16 { return KeyPartitionChange }

// WireVersion returns the version it is encoded in.
func (r *PartitionChangeRecord) WireVersion() int16 {
	switch {
	case r.ELR != nil || r.LastKnownELR != nil:
		return max(r.Version, 2)
	case r.Directories != nil:
		return max(r.Version, 1)
	default:
		return r.Version
	}
}

func (r *PartitionChangeRecord) code(c *codec) {
	c.Int32(&r.PartitionID)
	c.UUID(&r.TopicID)
	known := []flex.Tag{
		flex.Tagged(0, r.ISR != nil, func() { c.nullableNodes(&r.ISR) }),
		flex.Tagged(1, r.Leader != LeaderUnchanged, func() { c.node(&r.Leader) }),
		flex.Tagged(2, r.Replicas != nil, func() { c.nullableNodes(&r.Replicas) }),
		flex.Tagged(3, r.RemovingReplicas != nil, func() { c.nullableNodes(&r.RemovingReplicas) }),
		flex.Tagged(4, r.AddingReplicas != nil, func() { c.nullableNodes(&r.AddingReplicas) }),
		flex.Tagged(5, r.LeaderRecoveryState != RecoveryUnchanged, func() { c.Int8((*int8)(&r.LeaderRecoveryState)) }),
	}
	if c.version >= 2 {
		known = append(
			known,
			flex.Tagged(6, r.ELR != nil, func() { c.nullableNodes(&r.ELR) }),
			flex.Tagged(7, r.LastKnownELR != nil, func() { c.nullableNodes(&r.LastKnownELR) }),
		)
	}
	if c.version >= 1 {
		known = append(known, flex.Tagged(8, r.Directories != nil, func() { c.nullableUUIDs(&r.Directories) }))
	}
	known = append(known, flex.Tagged(extension.FormerISRTag, r.FormerISR != nil, func() { c.nullableNodes(&r.FormerISR) }))
	c.Tags(known...)
}

// ClearElrRecord empties the eligible leader replicas of one topic, or of all
// topics when TopicName is empty.
type ClearElrRecord struct {
	TopicName string
}

// Key gives KeyClearElr.
func (*ClearElrRecord) Key() int16 { return KeyClearElr }

// WireVersion gives 0, the only version.
func (*ClearElrRecord) WireVersion() int16 { return 0 }

func (r *ClearElrRecord) code(c *codec) {
	c.String(&r.TopicName)
	c.Tags()
}
