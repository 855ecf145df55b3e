package common

import (
	"iter"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/observed"
)

// Kind describes a type of groups. It is a constant.
type Kind struct {
	// Type is the group type and the protocol type, as ListGroups has them: consumer, share, streams.
	Type string
	// Formats has all its records.
	Formats map[RecordType]Format
	// The records that every kind has. The tombstone of Metadata ends the group.
	Metadata, Member, TargetMetadata, Target, Current RecordType
	// Offsets says that its groups commit offsets. They take the place of an empty classic group and
	// give theirs to one, and go when they are empty and their last offset has expired.
	Offsets bool
	// New returns a group of which the log says nothing yet; k is this Kind.
	New func(k *Kind, id string, env *Env) Group
}

// Group is what a shard needs of a group. Base has the methods down to TopicsDeleted.
type Group interface {
	Kind() *Kind
	// Size is the number of members.
	Size() int
	// Subscribed reports whether a member consumes the topic.
	Subscribed(topic string) bool
	Observe(now time.Time) observed.Group
	// TopicsDeleted decides what follows from that; it gets their ids by name.
	TopicsDeleted(now time.Time, topics map[string]kafka.UUID)

	// State is the state's name as clients see it.
	State() string
	// Replay applies a record. In a compacted log they come in any order, and tombstones of what is not there.
	Replay(r Record)
	// Loaded sets the timers, when the whole log is replayed. It writes nothing.
	Loaded(now time.Time)
	// Expire decides what follows from a timer, which may be of an earlier group with that id.
	Expire(now time.Time, key coordinator.TimerKey)
	// ValidateCommit returns the error of OffsetCommit and TxnOffsetCommit, if the kind has offsets.
	ValidateCommit(c Commit) error
	// ValidateFetch returns the error of OffsetFetch, if the kind has offsets and the request names a member or an epoch.
	ValidateFetch(memberID string, memberEpoch int32) error
	// Tombstones are the records that delete the group from the log.
	Tombstones() []Record
}

// Commit is who commits offsets, and for what.
type Commit struct {
	MemberID   string
	InstanceID *string
	// MemberEpoch is the generation in the classic protocol; negative from who is no member.
	MemberEpoch   int32
	Transactional bool
	// Version is the request's.
	Version int16
	// Partitions yields each with the name of its topic.
	Partitions iter.Seq2[string, Partition]
}

// The member epochs of a heartbeat that are none.
const (
	JoinEpoch  int32 = 0
	LeaveEpoch int32 = -1
	// AwayEpoch is that of a static member that has left and means to come back.
	AwayEpoch int32 = -2
)

// The timers of members. Those of classic groups are below SessionTimer.
const (
	// SessionTimer removes a member that is silent.
	SessionTimer coordinator.TimerKind = 16 + iota
	// RebalanceTimer removes a member that does not give up what it must.
	RebalanceTimer
	// OwnTimers is the first that a kind may give a meaning of its own.
	OwnTimers
)
