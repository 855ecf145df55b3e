package fetch

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// firstVersionWithTopicIDs is the version from which Fetch identifies a topic by ID instead of by name (KIP-516).
const firstVersionWithTopicIDs = 13

// Request holds the settings of one Fetch request. The zero value reads committed records and does not wait.
type Request struct {
	// Uncommitted includes the records of open and aborted transactions.
	Uncommitted bool
	// MaxWait is how long the broker holds the request while it has no records. The wait delays the client's other
	// fetches from that broker.
	MaxWait time.Duration
	// MaxBytes limits the response, except for its first batch. Zero leaves only the limits of the cursors.
	MaxBytes int32
}

// Cursor is a partition in a Request.
type Cursor struct {
	Topic     string
	TopicID   [16]byte
	Partition int32
	// LeaderEpoch is the epoch of the leader, or -1. A broker that knows another epoch rejects the fetch (KIP-320).
	LeaderEpoch int32
	Position    Position
	MaxBytes    int32
}

// Position is the next offset to read. If it also has the leader epoch of the record before that offset, the leader
// can detect that it has lost that record, even if its log has grown again (KIP-595).
type Position struct {
	Offset int64
	// epochPlusOne makes the epoch of the zero value unknown.
	epochPlusOne int32
}

// NewPosition returns a position that follows a record of the given leader epoch, which is -1 if it is unknown.
func NewPosition(offset int64, epoch int32) Position { return Position{offset, max(epoch, -1) + 1} }

// Epoch returns the leader epoch of the position, or -1 if it is unknown.
func (p Position) Epoch() int32 { return p.epochPlusOne - 1 }

// Result is the part of a response that belongs to one cursor.
type Result struct {
	Cursor Cursor
	// Err is a *TruncatedError or a *kerr.Error. A partition that the response lacks has kerr.ThrottlingQuotaExceeded.
	// kerr.OffsetOutOfRange can mean that the offset was deleted, or that the log was truncated.
	Err error
	// End is the last stable offset, or the high watermark if the request was for uncommitted records.
	End int64
	// Data may have no batches although the position is below End. The response may have been full, or the broker may
	// still be loading the records from an object store. It is nil if the response lacks the partition.
	Data *kmsg.FetchResponseTopicPartition
	// Throttle is the time for which the broker accepts no further fetch (KIP-219). If the caller sends one earlier,
	// the client delays it, and also all its other requests to that broker.
	Throttle time.Duration
}

// TruncatedError means that a partition has lost records, for example in an unclean election or a power failure.
type TruncatedError struct {
	Partition int32
	// Offset is an offset that the log had reached.
	Offset int64
	// End is the offset from which all records are lost, or -1 if it is unknown. Earlier ones may be lost too.
	End int64
}

func (e *TruncatedError) Error() string {
	return fmt.Sprintf("partition %d has lost records before offset %d", e.Partition, e.Offset)
}

// Send fetches from one broker, and returns a result for each cursor in the same order. The broker fills its response
// in that order. Send returns an error only if the request has failed as a whole.
func (r Request) Send(ctx context.Context, broker kmsg.Requestor, cursors ...Cursor) ([]Result, error) {
	resp, err := r.build(cursors).RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return nil, err
	}
	type key struct {
		topic     string
		topicID   [16]byte
		partition int32
	}
	found := make(map[key]*kmsg.FetchResponseTopicPartition, len(cursors))
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			found[key{t.Topic, t.TopicID, t.Partitions[i].Partition}] = &t.Partitions[i]
		}
	}
	results := make([]Result, len(cursors))
	for i, c := range slices.Backward(cursors) {
		k := key{topic: c.Topic, partition: c.Partition}
		if resp.Version >= firstVersionWithTopicIDs {
			k = key{topicID: c.TopicID, partition: c.Partition}
		}
		results[i] = r.interpret(c, found[k])
		results[i].Throttle = time.Duration(resp.ThrottleMillis) * time.Millisecond
		delete(found, k) // If a partition has several cursors, the broker serves only the last one.
	}
	return results, nil
}

func (r Request) build(cursors []Cursor) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.MinBytes = 1
	req.MaxBytes = cmp.Or(r.MaxBytes, math.MaxInt32)
	req.MaxWaitMillis = int32(max(0, r.MaxWait.Milliseconds()))
	if !r.Uncommitted {
		req.IsolationLevel = readCommitted
	}
	for i, c := range cursors {
		if i == 0 || cursors[i-1].Topic != c.Topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: c.Topic, TopicID: c.TopicID})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = c.Partition
		p.CurrentLeaderEpoch = c.LeaderEpoch
		p.FetchOffset = c.Position.Offset
		p.LastFetchedEpoch = c.Position.Epoch()
		p.PartitionMaxBytes = c.MaxBytes
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, p)
	}
	return req
}

func (r Request) interpret(c Cursor, data *kmsg.FetchResponseTopicPartition) Result {
	if data == nil {
		// A broker that throttles a client sends a response without topics (KIP-219).
		return Result{Cursor: c, Err: kerr.ThrottlingQuotaExceeded}
	}
	result := Result{Cursor: c, Err: kerr.ErrorForCode(data.ErrorCode), End: data.LastStableOffset, Data: data}
	if r.Uncommitted {
		result.End = data.HighWatermark
	}
	if result.Err == nil && data.DivergingEpoch.EndOffset >= 0 {
		result.Err = &TruncatedError{c.Partition, c.Position.Offset, data.DivergingEpoch.EndOffset}
	}
	return result
}

// HasBatches reports whether the result has any record data.
func (r Result) HasBatches() bool { return r.Data != nil && len(r.Data.RecordBatches) > 0 }
