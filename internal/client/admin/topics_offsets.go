package admin

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
)

// ListOffsetsRequest selects topics and the optional offsets to look up in their partitions.
type ListOffsetsRequest struct {
	Selection
	// At, if not zero, looks up the first record with this timestamp or a later one.
	At time.Time
	// MaxTimestamp, if true, also requests the offset of the record with the largest timestamp in each partition.
	MaxTimestamp bool
}

// PartitionOffsets holds the start and end offset of a partition, which are nil if unknown. At (the lookup by
// timestamp) and Max (the record with the largest timestamp) are set only if they were requested.
type PartitionOffsets struct {
	Topic       string           `json:"topic"`
	Partition   int32            `json:"partition"`
	StartOffset *int64           `json:"startOffset"`
	EndOffset   *int64           `json:"endOffset"`
	OffsetCount *int64           `json:"offsetCount"`
	At          *TimestampOffset `json:"at,omitempty"`
	Max         *TimestampOffset `json:"maxTimestamp,omitempty"`
	Error       *string          `json:"error,omitempty"`
}

// TimestampOffset is the result of looking up an offset by timestamp. If no record matches, Offset is the end of the
// log and Timestamp is nil.
type TimestampOffset struct {
	Offset    *int64  `json:"offset"`
	Timestamp *string `json:"timestamp"`
}

// ListOffsets returns the offsets of each partition of the selected topics. Unknown names and partitions whose end
// offset cannot be read are partial failures.
func (cl *Client) ListOffsets(ctx context.Context, req ListOffsetsRequest) (_ []PartitionOffsets, err error) {
	defer convertError(&err)
	names, failed, details, err := cl.selectTopics(ctx, req.Selection)
	if err != nil {
		return nil, err
	}
	details = filterTopics(details, names)
	logs := &partitionLogs{}
	var atTime, atMax kadm.ListedOffsets
	if len(names) > 0 {
		logs, err = cl.readOffsets(ctx, names)
		if err == nil && !req.At.IsZero() {
			atTime, err = cl.kadm.ListOffsetsAfterMilli(ctx, req.At.UnixMilli(), names...)
			err = ignorePartial(err)
		}
		if err == nil && req.MaxTimestamp {
			atMax, err = cl.kadm.ListMaxTimestampOffsets(ctx, names...)
			err = ignorePartial(err)
		}
		if err != nil {
			return nil, err
		}
	}
	rows := []PartitionOffsets{}
	for _, d := range details.Sorted() {
		for _, p := range d.Partitions.Sorted() {
			row := PartitionOffsets{
				Topic:       d.Topic,
				Partition:   p.Partition,
				OffsetCount: knownOrNil(logs.offsetCount(d.Topic, p.Partition)),
				StartOffset: knownOrNil(listedOffset(logs.starts, d.Topic, p.Partition)),
				EndOffset:   knownOrNil(listedOffset(logs.ends, d.Topic, p.Partition)),
				At:          timestampOffset(atTime, d.Topic, p.Partition),
				Max:         timestampOffset(atMax, d.Topic, p.Partition),
			}
			if l, ok := logs.ends.Lookup(d.Topic, p.Partition); !ok || l.Err != nil {
				err := errNoLeader()
				if ok {
					err = client.ExplainError(l.Err, "")
				}
				row.Error = errorText(err)
				failed.add(err, "offsets of %s-%d", d.Topic, p.Partition)
			}
			rows = append(rows, row)
		}
	}
	return rows, failed.partialError()
}

func timestampOffset(listed kadm.ListedOffsets, topic string, partition int32) *TimestampOffset {
	l, ok := listed.Lookup(topic, partition)
	if !ok || l.Err != nil {
		return nil
	}
	return &TimestampOffset{knownOrNil(l.Offset), textOrNil(human.Timestamp(l.Timestamp))}
}
