package browse

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
)

// These are the special ListOffsets timestamps for the end and the start of a log.
const (
	listEnd   = -1
	listStart = -2
)

// leaderTimeout limits the wait for a partition whose leader is changing or not yet elected.
const leaderTimeout = 15 * time.Second

// Resolver converts a Position, such as a timestamp or the log end, to an offset in each partition.
type Resolver struct {
	Client    *kgo.Client
	Isolation int8 // Isolation is 0 for read_uncommitted and 1 for read_committed.

	// starts and ends cache the start and end offset of each partition. They are fetched on first use.
	starts, ends map[kafka.TopicPartition]int64
}

// Resolve returns the offset of a position in each partition. Offsets outside a log are clamped to its start or end.
func (r *Resolver) Resolve(
	ctx context.Context, p Position, partitions []kafka.TopicPartition,
) (map[kafka.TopicPartition]int64, error) {
	if err := r.load(ctx, partitions); err != nil {
		return nil, err
	}
	var at map[kafka.TopicPartition]int64
	if p.kind == atTime {
		var err error
		if at, err = r.list(ctx, max(p.at.UnixMilli(), 0), partitions); err != nil {
			return nil, err
		}
	}
	offsets := make(map[kafka.TopicPartition]int64, len(partitions))
	for _, id := range partitions {
		start, end := r.starts[id], r.ends[id]
		offset := end
		switch p.kind {
		case atStart:
			offset = start
		case atOffset:
			offset = p.n
		case beforeEnd:
			offset = end - min(p.n, end) // Go back n records from the end offset, but not below offset 0.
		case atTime:
			if found := at[id]; found >= 0 { // The broker returns -1 if all records are older than the timestamp.
				offset = found
			}
		}
		offsets[id] = min(max(offset, start), end)
	}
	return offsets, nil
}

// load fetches and caches the partitions' start and end offsets, so that every Position is resolved against the same
// values.
func (r *Resolver) load(ctx context.Context, partitions []kafka.TopicPartition) (err error) {
	if r.starts != nil {
		return nil
	}
	if r.ends, err = r.list(ctx, listEnd, partitions); err != nil {
		return err
	}
	r.starts, err = r.list(ctx, listStart, partitions)
	return err
}

// list sends ListOffsets requests to the leaders, and retries partitions with retriable errors.
func (r *Resolver) list(
	ctx context.Context, timestamp int64, partitions []kafka.TopicPartition,
) (map[kafka.TopicPartition]int64, error) {
	found := make(map[kafka.TopicPartition]int64, len(partitions))
	deadline := time.Now().Add(leaderTimeout)
	for wanted := partitions; ; {
		again, err := r.listOnce(ctx, timestamp, wanted, found)
		if err == nil {
			return found, nil
		}
		if len(again) == 0 || time.Now().After(deadline) {
			return nil, err
		}
		if err := pause.For(ctx, retryBackoff); err != nil {
			return nil, err
		}
		wanted = again
	}
}

// listOnce sends ListOffsets for the partitions once and adds the results to found. It returns the partitions to retry
// and the last error. If it returns an error but no partitions, the error is not retriable.
func (r *Resolver) listOnce(
	ctx context.Context, timestamp int64, partitions []kafka.TopicPartition, found map[kafka.TopicPartition]int64,
) ([]kafka.TopicPartition, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = r.Isolation
	topics := map[string]int{}
	for _, id := range partitions {
		at, ok := topics[id.Topic]
		if !ok {
			at = len(req.Topics)
			topics[id.Topic] = at
			topic := kmsg.NewListOffsetsRequestTopic()
			topic.Topic = id.Topic
			req.Topics = append(req.Topics, topic)
		}
		partition := kmsg.NewListOffsetsRequestTopicPartition()
		partition.Partition, partition.Timestamp = id.Partition, timestamp
		req.Topics[at].Partitions = append(req.Topics[at].Partitions, partition)
	}
	var again []kafka.TopicPartition
	var last error
	for _, shard := range r.Client.RequestSharded(ctx, req) {
		if shard.Err != nil && !errors.Is(shard.Err, kerr.LeaderNotAvailable) {
			return nil, fmt.Errorf("list offsets: %w", shard.Err)
		}
		if shard.Err != nil {
			for _, topic := range shard.Req.(*kmsg.ListOffsetsRequest).Topics {
				for _, p := range topic.Partitions {
					again = append(again, kafka.TopicPartition{Topic: topic.Topic, Partition: p.Partition})
				}
			}
			last = client.ExplainError(shard.Err, "")
			continue
		}
		for _, topic := range shard.Resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range topic.Partitions {
				id := kafka.TopicPartition{Topic: topic.Topic, Partition: p.Partition}
				err := kerr.ErrorForCode(p.ErrorCode)
				if err == nil {
					found[id] = p.Offset
					continue
				}
				last = &PartitionError{id, err}
				if !kerr.IsRetriable(err) {
					return nil, last
				}
				again = append(again, id)
			}
		}
	}
	return again, last
}

// PartitionError is an error in reading a partition. A negative partition number means the whole topic.
type PartitionError struct {
	kafka.TopicPartition
	Err error
}

func (e *PartitionError) Error() string {
	if e.Partition < 0 {
		return fmt.Sprintf("read %s: %v", e.Topic, e.Err)
	}
	return fmt.Sprintf("read %v: %v", e.TopicPartition, e.Err)
}

func (e *PartitionError) Unwrap() error { return e.Err }

// retryBackoff is the delay before a failed request is retried.
const retryBackoff = 100 * time.Millisecond
