// Package delaytag defines the private calls with which clients ask a broker about delay topics (ADR 26).
// rpc.Table has their permissions.
package delaytag

import (
	"time"

	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// Status returns the partitions of delay topics that the broker leads. It omits topics that the caller may not
// describe.
var Status = rpc.Method[struct{}, []PartitionStatus]{Name: "delay.status"}

// Topics returns the delay topics in the broker's metadata, including those without a leader. It omits a topic if the
// caller may describe neither it nor its target.
var Topics = rpc.Method[struct{}, []Topic]{Name: "delay.topics"}

// Hidden replaces the name of a topic.
const Hidden = "[hidden]"

// Topic is a delay topic. Name is Hidden if the caller may not describe it. Target is as in PartitionStatus.
type Topic struct {
	Name   string `json:"name"`
	Target string `json:"target"`
}

// PartitionStatus describes one partition of a delay topic.
type PartitionStatus struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Target is the topic that receives the records. It is Hidden if the caller may neither describe it nor read Topic.
	Target string `json:"target"`
	// Waiting is the number of records that are not delivered yet. Limit is the partition's share of
	// moldau.delay.max.records.
	Waiting int64 `json:"waiting"`
	Limit   int64 `json:"limit"`
	// Unindexed is the number of offsets that the leader has not read yet. The other fields do not include them.
	Unindexed int64 `json:"unindexed"`
	// NextDue is the due time of the first waiting record. OverdueMs is the time since then, or 0 before it.
	NextDue   time.Time `json:"nextDue,omitzero"`
	OverdueMs int64     `json:"overdueMs"`
	// Delivered, Replaced and Canceled count records while this process has been the leader.
	Delivered int64 `json:"delivered"`
	Replaced  int64 `json:"replaced"`
	Canceled  int64 `json:"canceled"`
	// Problem says why the partition delivers no records, and what to do.
	Problem string `json:"problem,omitempty"`
	// ClockOffsetMs is the broker's system clock minus the time that deliveries follow. A clock jump changes it.
	ClockOffsetMs int64 `json:"clockOffsetMs"`
}

// List returns a page of a partition's waiting records, ordered by due time and offset. The result includes every
// write that was acknowledged with acks=all before the call. The caller needs READ on the delay topic. A broker that
// is not the leader returns NOT_LEADER_OR_FOLLOWER, and one that cannot catch up in time returns REQUEST_TIMED_OUT.
var List = rpc.Method[ListArgs, Page]{Name: "delay.list"}

// ListArgs selects waiting records.
type ListArgs struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Key, if not nil, selects the record with that key.
	Key []byte `json:"key"`
	// Cursor is Page.Next of the previous page.
	Cursor []byte `json:"cursor,omitempty"`
	// Limit is the maximum number of records. A page has at most 1,000 records, and ends after 1 MiB.
	Limit int `json:"limit"`
}

// Page is the result of List. Next is nil on the last page.
type Page struct {
	Records []Record `json:"records"`
	Next    []byte   `json:"next,omitempty"`
}

// Record is a waiting record. Its headers are those that the target will receive.
type Record struct {
	Offset  int64     `json:"offset"`
	Due     time.Time `json:"due"`
	Key     []byte    `json:"key"`
	Value   []byte    `json:"value"`
	Headers []Header  `json:"headers,omitempty"`
}

// Header is a header of a Record.
type Header struct {
	Key   string `json:"key"`
	Value []byte `json:"value"`
}
