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

// The timestamps that ListOffsets takes for the ends of a log.
const (
	listEnd   = -1
	listStart = -2
)

// leaderPatience bounds how long to wait for partitions whose leader is moving
// or new.
const leaderPatience = 15 * time.Second

// Resolver turns positions into offsets.
type Resolver struct {
	Client    *kgo.Client
	Isolation int8 // 0 reads uncommitted, 1 reads committed.

	starts, ends map[kafka.TopicPartition]int64 // Filled by the first need.
}

// Resolve returns the offset of a position in each of the partitions. It is within
// the log: an offset outside is moved to the nearer end.
func (r *Resolver) Resolve(ctx context.Context, p Position, partitions []kafka.TopicPartition) (map[kafka.TopicPartition]int64, error) {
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
			offset = end - min(p.n, end) // No overflow: end is not negative.
		case atTime:
			if found := at[id]; found >= 0 { // -1: no record is as young.
				offset = found
			}
		}
		offsets[id] = min(max(offset, start), end)
	}
	return offsets, nil
}

// load learns where the logs start and end, once: every position is about the
// same moment.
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

// list asks the leaders for offsets, and again where a leader is only moving.
func (r *Resolver) list(ctx context.Context, timestamp int64, partitions []kafka.TopicPartition) (map[kafka.TopicPartition]int64, error) {
	found := make(map[kafka.TopicPartition]int64, len(partitions))
	deadline := time.Now().Add(leaderPatience)
	for wanted := partitions; ; {
		again, err := r.listOnce(ctx, timestamp, wanted, found)
		if err == nil {
			return found, nil
		}
		if len(again) == 0 || time.Now().After(deadline) {
			return nil, err
		}
		if err := pause.For(ctx, retryPause); err != nil {
			return nil, err
		}
		wanted = again
	}
}

// listOnce asks once, adds the answers to found, and gives the partitions that
// are worth another attempt with the error of the last of them. An error
// without partitions is final.
func (r *Resolver) listOnce(ctx context.Context, timestamp int64, partitions []kafka.TopicPartition, found map[kafka.TopicPartition]int64) ([]kafka.TopicPartition, error) {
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

// PartitionError is why a partition cannot be read; with a negative number, a whole topic.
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

// retryPause is the time before something is asked again.
const retryPause = 100 * time.Millisecond
