// Package observed defines diagnostic data about consumers for which the Kafka protocol has no fields: the clients that
// fetch from a partition, the recent events of a group, and the progress of its commits.
//
// The data is sent as JSON in one tagged field (KIP-482) of five APIs, and only if the client sets that field in its
// request. Apache Kafka ignores unknown tags.
//
//	API                        Request payload                  Response payload
//	DescribeGroups             true (request for one group)     Group, in the group
//	DescribeProducers          PartitionOffsets, in each topic  Partition, in each partition
//	                           ShareGroup, at the top level     the same, with Partition.Queue
//	ListOffsets                Offsets, in each partition       Timestamps, in each partition (two fields)
//	OffsetFetch                true, in each group              Scope, in each group
//	DescribeShareGroupOffsets  true, in each group              Scope, in each group
//
// The permissions of these APIs apply: Describe on the group, and Read or Describe on the topic. All times except
// record timestamps are sent as ages in nanoseconds, so that the clocks of nodes and clients need not agree.
package observed

import (
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/kafka/extension"
)

// Value is a type constraint that lists the payload types which this package's tagged field can carry.
type Value interface {
	bool | ShareGroup | PartitionOffsets | Group | Partition | Offsets | Timestamps | Scope
}

// Put stores a value in the tagged field.
func Put[T Value](tags *kmsg.Tags, value T) {
	extension.PutJSON(tags, extension.DiagnosticsTag, value)
}

// maxRequestPayload bounds the encoded size in bytes of PartitionOffsets and Offsets. It allows about 30,000 partitions
// per topic.
const maxRequestPayload = 1 << 20

// Get decodes the tagged field. It returns false if the field is missing, too large, or not a valid T.
func Get[T Value](tags *kmsg.Tags) (value T, ok bool) {
	limit := math.MaxInt
	switch any(value).(type) {
	case PartitionOffsets, Offsets:
		limit = maxRequestPayload
	}
	return extension.GetJSON[T](tags, extension.DiagnosticsTag, limit)
}

// Client is a client ID and host. It is the only link between a fetch and a group member, because a fetch request names
// neither the group nor the member.
type Client struct {
	ID   string `json:"clientId"`
	Host string `json:"host"`
}

// NewClient returns a Client whose ID is shortened by Truncate.
func NewClient(id, host string) Client { return Client{ID: Truncate(id), Host: host} }

// Truncate truncates a client-supplied string to 160 bytes. A truncated result does not retain the memory of s.
func Truncate(s string) string {
	const limit = 160
	if len(s) <= limit {
		return s
	}
	return strings.Clone(human.Truncate(s, limit))
}

// Mark is a sample of an offset. Ago is the time since the sample was taken.
type Mark struct {
	Ago    time.Duration `json:"ago"`
	Offset int64         `json:"offset"`
}

// Group holds the lag diagnostics that a group coordinator reports for a group, such as its recent rebalances and
// commits.
type Group struct {
	// InState is the time that the group has spent in its current state, or 0 if that is unknown.
	InState time.Duration `json:"inState"`
	// Topics are the topics that the members subscribe to, or last subscribed to.
	Topics []string `json:"topics"`
	// Events are the most recent events since this node became the coordinator, oldest first.
	Events []Event `json:"events"`
	// Commits holds up to three offset commits per topic and partition, oldest first. Commits that did not change the
	// offset are omitted. The last entry is the current committed offset.
	Commits map[string]map[int32][]Mark `json:"commits"`
	// HasHiddenTopics is true if Topics or Commits lacks a topic that the client may not describe.
	HasHiddenTopics bool `json:"hasHiddenTopics,omitempty"`
}

// Scope tells a client how to interpret the list of all offsets of a group.
type Scope struct {
	// HasHiddenTopics is true if the list lacks a topic that the client may not describe.
	HasHiddenTopics bool `json:"hasHiddenTopics,omitempty"`
	// ReadsAborted is true for a share group with the isolation level read_uncommitted.
	ReadsAborted bool `json:"readsAborted,omitempty"`
}

// Event is a membership change or a rebalance of a group.
type Event struct {
	Ago  time.Duration `json:"ago"`
	Kind Kind          `json:"kind"`
	// Client identifies the member. It is the zero value for Rebalance.
	Client Client `json:"client"`
	// Reason is the coordinator's reason for a Rebalance. For other events it is the reason that the member sent
	// (KIP-800), if any.
	Reason string `json:"reason"`
}

// Kind is the type of a group event. Its value is a verb phrase, so that it forms a sentence when it is printed after
// the name of the member or group.
type Kind string

// These are the event kinds.
const (
	Rebalance         Kind = "began to rebalance"
	Joined            Kind = "joined"
	Rejoined          Kind = "requested a rebalance"
	Left              Kind = "left"
	Restarted         Kind = "was restarted"
	SessionExpired    Kind = "sent no heartbeat for session.timeout.ms"
	RebalanceTimedOut Kind = "missed a rebalance for max.poll.interval.ms"
)

// IsDeparture reports whether the event removed a member from the group.
func (k Kind) IsDeparture() bool {
	return k == Left || k == Restarted || k == SessionExpired || k == RebalanceTimedOut
}

// PartitionOffsets maps each partition of a topic to the next offset that a group will read. The broker assumes the log
// start offset for a partition that is not in the map.
type PartitionOffsets map[int32]int64

// Offsets lists the positions of consumer groups in one partition. A client sends it with ListOffsets to request the
// timestamps at those offsets.
type Offsets []int64

// Timestamps maps each requested offset to the timestamp, in milliseconds, of the first batch in the log at or after
// that offset, apart from transaction markers and aborted batches. The value is NoRecord if there is no such batch. The
// entry is missing if the timestamp is unknown.
type Timestamps map[int64]int64

// Waiting holds the timestamps of the records that wait at the requested offsets of a partition.
type Waiting struct {
	Committed Timestamps
	// Aborted has an entry for each offset whose first record is aborted. It has the timestamp of that record.
	Aborted Timestamps
}

// GetWaiting decodes the tagged fields of a partition in a ListOffsets response.
func GetWaiting(tags *kmsg.Tags) (w Waiting) {
	w.Committed, _ = Get[Timestamps](tags)
	w.Aborted, _ = extension.GetJSON[Timestamps](tags, extension.AbortedTimestampsTag, math.MaxInt)
	return w
}

// Put stores w in the tagged fields of a partition in a ListOffsets response.
func (w Waiting) Put(tags *kmsg.Tags) {
	Put(tags, w.Committed)
	if len(w.Aborted) > 0 {
		extension.PutJSON(tags, extension.AbortedTimestampsTag, w.Aborted)
	}
}

// For returns the timestamps that apply to a group at an offset.
func (w Waiting) For(group Scope, offset int64) Timestamps {
	if _, ok := w.Aborted[offset]; ok && group.ReadsAborted {
		return w.Aborted
	}
	return w.Committed
}

// NoRecord is later than any timestamp, so that earlier releases also derive the age 0 from it.
const NoRecord = math.MaxInt64

// Age returns the age of the first record that waits at an offset, or 0 if none waits. ok is false if it is unknown.
func (t Timestamps) Age(offset int64, now time.Time) (age time.Duration, ok bool) {
	ms, ok := t[offset]
	if !ok {
		return 0, false
	}
	return time.Duration(max(0, now.UnixMilli()-ms)) * time.Millisecond, true
}

// Partition holds the lag diagnostics that a broker reports for its replica of a partition: log offsets, retention, and
// the consumers that fetch from it.
type Partition struct {
	LogStartOffset   int64 `json:"logStartOffset"`
	LastStableOffset int64 `json:"lastStableOffset"`
	HighWatermark    int64 `json:"highWatermark"`
	// Unread is the offset of the next record that the group would receive. The broker starts from the group's offset
	// in the request (see PartitionOffsets) and skips transaction markers. It also skips aborted records, unless the
	// group is a share group that receives them.
	Unread int64 `json:"unread"`
	// IsUnreadUnknown is true if there were too many batches to skip. Unread is then only a lower bound.
	IsUnreadUnknown bool `json:"isUnreadUnknown,omitempty"`
	// UnreadAge is the age of the record batch at offset Unread. UnstableAge is the age of the batch at
	// LastStableOffset. Both are computed from the batch's timestamp, and are 0 if it has none.
	UnreadAge   time.Duration `json:"unreadAge"`
	UnstableAge time.Duration `json:"unstableAge"`
	// Retention is the zero value if the topic never deletes records, or if the client is not allowed to describe the
	// topic's configuration.
	Retention Retention `json:"retention"`
	// Growth holds samples of the high watermark taken during fetches, oldest first.
	Growth  []Mark   `json:"growth"`
	Readers []Reader `json:"readers"`
	// HasUntrackedReaders is true if the list Readers is incomplete, because the broker tracks only a limited number of
	// consumers per partition.
	HasUntrackedReaders bool `json:"hasUntrackedReaders"`
	// Queue is the state of the share group that the request asked about. It is nil if the request named no share
	// group, or if that group does not fetch from this partition leader.
	Queue *Queue `json:"queue,omitempty"`
	// DeadLetterProblem tells why the settings or the ACLs keep the dead letters of that share group from being
	// written. It is set only for a client that may describe the group's configuration.
	DeadLetterProblem string `json:"deadLetterProblem,omitempty"`
}

// ShareGroup is a share group ID. A client sends it with DescribeProducers to request that group's delivery state
// (Queue) for each partition.
type ShareGroup string

// Queue is the delivery state of a share group (KIP-932) in one partition, as reported by the partition leader.
type Queue struct {
	// Records in the range [StartOffset, EndOffset) are in flight. At most MaxInFlight records can be in flight.
	StartOffset int64 `json:"startOffset"`
	EndOffset   int64 `json:"endOffset"`
	MaxInFlight int64 `json:"maxInFlight"`
	// Lag is the number of records that the share group still has to process. Acquired is the number of records that
	// are currently locked by its members.
	Lag      int64 `json:"lag"`
	Acquired int64 `json:"acquired"`
	// Retrying is the part of Lag that waits for the end of a back-off.
	Retrying int64 `json:"retrying"`
	// ExpiredRecords counts the records that the group has skipped because of their age or their expires-at header.
	ExpiredRecords int64 `json:"expiredRecords"`
	// DeadLetters counts the records that the group has passed to its dead-letter queue. Like ExpiredRecords, it starts
	// at 0 when the group's offsets are reset.
	DeadLetters int64 `json:"deadLetters"`
	// HasBackoff is set if the group has a back-off. MaxInFlight then limits only the acquired records.
	HasBackoff bool `json:"hasBackoff,omitempty"`
	// AtRetryLimit is set if so many records wait for a retry that the partition delivers no new ones.
	AtRetryLimit bool `json:"atRetryLimit,omitempty"`
	// Idle is set if no member fetches from the partition. All following fields are then zero.
	Idle bool `json:"idle,omitempty"`
	// AcquiredBy is the ID of the member that has acquired the record at StartOffset, if any. Deliveries is that
	// record's delivery count.
	AcquiredBy string `json:"acquiredBy"`
	Deliveries int    `json:"deliveries"`
	// Age is the length of the period that the counters Accepted, Released, Rejected and Expired cover. They count the
	// outcomes of record deliveries on this partition leader.
	Age      time.Duration `json:"age"`
	Accepted int64         `json:"accepted"`
	Released int64         `json:"released"`
	Rejected int64         `json:"rejected"`
	Expired  int64         `json:"expired"`
	// FetchedAgo and AcknowledgedAgo are the times since the share group last fetched and last acknowledged records. If
	// it never has, the value is the length of the observation period (Age).
	FetchedAgo      time.Duration `json:"fetchedAgo"`
	AcknowledgedAgo time.Duration `json:"acknowledgedAgo"`
}

// Retention holds a log's retention limits and its current size. A limit of 0 or less means no limit.
type Retention struct {
	Time      time.Duration `json:"time"`
	Bytes     int64         `json:"bytes"`
	SizeBytes int64         `json:"sizeBytes"`
}

// Reader is one connection that has fetched from a partition.
type Reader struct {
	Client Client `json:"client"`
	// Last is the offset and age of the consumer's most recent fetch. Incremental fetches (KIP-227) do not update it
	// while the partition has no new records.
	Last Mark `json:"last"`
	// Start is the offset of the consumer's first fetch, or of its last backward seek. Starts counts how often the
	// consumer has started from this offset while records were available there.
	Start         Mark `json:"start"`
	Starts        int  `json:"starts"`
	ReadCommitted bool `json:"readCommitted"`
	// Throttle is the most recent throttle time that a quota imposed on the consumer. ThrottledAgo is the time since
	// then. Both are 0 if the consumer was never throttled.
	Throttle     time.Duration `json:"throttle"`
	ThrottledAgo time.Duration `json:"throttledAgo"`
}
