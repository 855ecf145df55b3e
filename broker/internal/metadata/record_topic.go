package metadata

import (
	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// TopicRecord creates a topic. Its partitions follow in separate PartitionRecords.
type TopicRecord struct {
	Name    string
	TopicID kafka.UUID
}

// Key returns KeyTopic.
func (*TopicRecord) Key() int16 { return KeyTopic }

// WireVersion returns 0, the only version of this record.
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

// Key returns KeyRemoveTopic.
func (*RemoveTopicRecord) Key() int16 { return KeyRemoveTopic }

// WireVersion returns 0, the only version of this record.
func (*RemoveTopicRecord) WireVersion() int16 { return 0 }

func (r *RemoveTopicRecord) code(c *codec) {
	c.UUID(&r.TopicID)
	c.Tags()
}

// LeaderRecoveryState indicates whether a partition's leader is recovering from an unclean election.
type LeaderRecoveryState int8

// These are the recovery states of a partition leader.
const (
	// RecoveryUnchanged keeps the current state. It is valid only in a PartitionChangeRecord.
	RecoveryUnchanged LeaderRecoveryState = -1
	// LeaderRecovered indicates that the leader was elected from the ISR, or has recovered from an unclean election.
	LeaderRecovered LeaderRecoveryState = 0
	// LeaderRecovering indicates that the leader was elected uncleanly and has not recovered yet.
	LeaderRecovering LeaderRecoveryState = 1
)

// PartitionRecord sets the complete state of a partition.
type PartitionRecord struct {
	// Version is the minimum version to encode the record in, from 0 to 2.
	Version             int16
	PartitionID         int32
	TopicID             kafka.UUID
	Replicas            []kafka.NodeID // Replicas is ordered by leader preference.
	ISR                 []kafka.NodeID
	RemovingReplicas    []kafka.NodeID
	AddingReplicas      []kafka.NodeID
	Leader              kafka.NodeID // Leader is kafka.NoNode if the partition has no leader.
	LeaderRecoveryState LeaderRecoveryState
	LeaderEpoch         kafka.LeaderEpoch
	PartitionEpoch      kafka.PartitionEpoch
	// Directories holds the log directory of each replica, in the order of Replicas. It was added in version 1.
	Directories []kafka.UUID
	// ELR and LastKnownELR are the fields of Partition with the same names, or nil if they are empty. They were added
	// in version 2.
	ELR, LastKnownELR []kafka.NodeID
	// FormerISR lists the replicas that have left the ISR and may hold acknowledged records which no leader has synced
	// yet (see Partition.FormerISR). It is nil if there are none.
	FormerISR []kafka.NodeID
	// MoveReason is set if the balancer started the reassignment that is in progress.
	MoveReason MoveReason
}

// Key returns KeyPartition.
func (*PartitionRecord) Key() int16 { return KeyPartition }

// WireVersion returns Version, or a newer version if the fields of the record require it.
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
	c.Tags(
		flex.Tagged(0, r.LeaderRecoveryState != LeaderRecovered, func() { c.Int8((*int8)(&r.LeaderRecoveryState)) }),
		flex.Tagged(1, r.ELR != nil, func() { c.nullableNodes(&r.ELR) }).If(c.version >= 2),
		flex.Tagged(2, r.LastKnownELR != nil, func() { c.nullableNodes(&r.LastKnownELR) }).If(c.version >= 2),
		flex.Tagged(extension.FormerISRTag, r.FormerISR != nil, func() { c.nullableNodes(&r.FormerISR) }),
		flex.Tagged(extension.MoveReasonTag, r.MoveReason != NoMoveReason, func() { c.Int8((*int8)(&r.MoveReason)) }),
	)
}

// LeaderUnchanged is the Leader value of a PartitionChangeRecord that keeps the current leader and leader epoch.
const LeaderUnchanged kafka.NodeID = -2

// PartitionChangeRecord changes parts of a partition's state. Every such record increments the partition epoch. A
// record that sets a leader also increments the leader epoch, even if the leader stays the same. Create it with
// NewPartitionChange, which initializes every field to "no change".
type PartitionChangeRecord struct {
	// Version is the minimum version to encode the record in, from 0 to 2.
	Version     int16
	PartitionID int32
	TopicID     kafka.UUID
	// In the following fields, a nil slice means no change, and an empty slice clears the list.
	ISR                 []kafka.NodeID
	Leader              kafka.NodeID // Leader is LeaderUnchanged, kafka.NoNode or a broker ID.
	Replicas            []kafka.NodeID
	RemovingReplicas    []kafka.NodeID
	AddingReplicas      []kafka.NodeID
	LeaderRecoveryState LeaderRecoveryState
	ELR, LastKnownELR   []kafka.NodeID // ELR and LastKnownELR were added in version 2 of the record.
	Directories         []kafka.UUID   // Directories was added in version 1 of the record.
	// FormerISR replaces the partition's list of replicas that left the ISR and may hold unsynced acknowledged records.
	FormerISR []kafka.NodeID
	// MoveReason is set if the balancer starts a reassignment with this record. It replaces the partition's reason if
	// the record changes Replicas, AddingReplicas or RemovingReplicas, and is ignored otherwise.
	MoveReason MoveReason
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

// Key returns KeyPartitionChange.
func (*PartitionChangeRecord) Key() int16 { return KeyPartitionChange }

// WireVersion returns Version, or a newer version if the fields of the record require it.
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
	c.Tags(
		flex.Tagged(0, r.ISR != nil, func() { c.nullableNodes(&r.ISR) }),
		flex.Tagged(1, r.Leader != LeaderUnchanged, func() { c.node(&r.Leader) }),
		flex.Tagged(2, r.Replicas != nil, func() { c.nullableNodes(&r.Replicas) }),
		flex.Tagged(3, r.RemovingReplicas != nil, func() { c.nullableNodes(&r.RemovingReplicas) }),
		flex.Tagged(4, r.AddingReplicas != nil, func() { c.nullableNodes(&r.AddingReplicas) }),
		flex.Tagged(5, r.LeaderRecoveryState != RecoveryUnchanged, func() { c.Int8((*int8)(&r.LeaderRecoveryState)) }),
		flex.Tagged(6, r.ELR != nil, func() { c.nullableNodes(&r.ELR) }).If(c.version >= 2),
		flex.Tagged(7, r.LastKnownELR != nil, func() { c.nullableNodes(&r.LastKnownELR) }).If(c.version >= 2),
		flex.Tagged(8, r.Directories != nil, func() { c.nullableUUIDs(&r.Directories) }).If(c.version >= 1),
		flex.Tagged(extension.FormerISRTag, r.FormerISR != nil, func() { c.nullableNodes(&r.FormerISR) }),
		flex.Tagged(extension.MoveReasonTag, r.MoveReason != NoMoveReason, func() { c.Int8((*int8)(&r.MoveReason)) }),
	)
}

// ClearElrRecord empties the eligible leader replicas of one topic, or of all
// topics when TopicName is empty.
type ClearElrRecord struct {
	TopicName string
}

// Key returns KeyClearElr.
func (*ClearElrRecord) Key() int16 { return KeyClearElr }

// WireVersion returns 0, the only version of this record.
func (*ClearElrRecord) WireVersion() int16 { return 0 }

func (r *ClearElrRecord) code(c *codec) {
	c.String(&r.TopicName)
	c.Tags()
}
