package common

import (
	"iter"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Kind describes a group type (consumer, share or streams): its record formats and how to create a group. It is
// immutable.
type Kind struct {
	// Type is the group type and protocol type that ListGroups reports: "consumer", "share" or "streams".
	Type string
	// Formats holds the format of every record type of this kind.
	Formats map[RecordType]Format
	// These fields hold the __consumer_offsets record types that every group type defines. A tombstone of the Metadata
	// type deletes the group.
	Metadata, Member, TargetMetadata, Target, Current RecordType
	// CommitsOffsets indicates that groups of this kind commit offsets. Such a group can replace an empty classic
	// group, and can be replaced by one when it is empty. It is deleted when it is empty and its last offset has
	// expired.
	CommitsOffsets bool
	// New returns an empty group of this type. The caller passes the Kind itself as k.
	New func(k *Kind, id string, env *Env) Group
}

// Group is the shard's interface to a consumer, share or streams group. Base implements the methods from Kind to
// TopicsDeleted.
type Group interface {
	Kind() *Kind
	// Size returns the number of members.
	Size() int
	// Subscribed reports whether a member consumes the topic.
	Subscribed(topic string) bool
	Observe(now time.Time) observed.Group
	// TopicsDeleted handles the deletion of topics, given as a map from name to ID.
	TopicsDeleted(now time.Time, topics map[string]kafka.UUID)

	// State returns the name of the group's state as reported to clients.
	State() string
	// Replay applies a record. In a compacted log, records may come in any order, and a tombstone may refer to an entry
	// that does not exist.
	Replay(r Record)
	// Loaded sets the group's timers after the whole log has been replayed. It must not write records.
	Loaded(now time.Time)
	// Expire handles an expired timer. The timer may have been set by an earlier group with the same ID.
	Expire(now time.Time, key coordinator.TimerKey)
	// ValidateCommit checks an OffsetCommit or TxnOffsetCommit request. It is called only if Kind.CommitsOffsets is
	// set.
	ValidateCommit(c Commit) error
	// ValidateFetch checks an OffsetFetch request. It is called only if Kind.CommitsOffsets is set and the request has
	// a member ID or epoch.
	ValidateFetch(memberID string, memberEpoch int32) error
	// Tombstones returns the records that delete the group from the log.
	Tombstones() []Record
}

// Commit describes the sender and the partitions of an offset commit.
type Commit struct {
	MemberID   string
	InstanceID *string
	// MemberEpoch is the generation in the classic protocol. It is negative if the client is not a member.
	MemberEpoch   int32
	Transactional bool
	// Version is the API version of the request.
	Version int16
	// Partitions yields the topic name and partition of each offset in the commit request.
	Partitions iter.Seq2[string, Partition]
}

// A member sends these values as its epoch in a heartbeat to join or leave the group.
const (
	JoinEpoch  int32 = 0
	LeaveEpoch int32 = -1
	// StaticLeaveEpoch is the epoch of a static member that has left temporarily.
	StaticLeaveEpoch int32 = -2
)

// These are the timer kinds of members. Classic groups use kinds below SessionTimer.
const (
	// SessionTimer removes a member that has stopped sending heartbeats.
	SessionTimer coordinator.TimerKind = 16 + iota
	// RebalanceTimer removes a member that does not revoke its partitions or tasks in time.
	RebalanceTimer
	// FirstCustomTimer is the lowest timer kind that this package does not use. A group type may number its own timers
	// from it.
	FirstCustomTimer
)
