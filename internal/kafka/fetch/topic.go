package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/kafka/record"
)

// These are the isolation level and the special timestamps of the protocol.
const (
	readCommitted = 1

	latest        = -1
	earliest      = -2
	earliestLocal = -4 // This is the first offset that is not only in the object store (KIP-405).
)

// maxOutdated is the number of successive responses with outdated metadata that a Topic ignores. They usually come from
// one isolated broker. If they persist, the cluster itself has gone back, for example to a backup.
const maxOutdated = 5

var (
	// ErrNoTopic means that a topic does not exist, or that it was deleted while it was read.
	ErrNoTopic = errors.New("the topic does not exist")
	// ErrRecreated means that another topic has replaced the topic that was read. It wraps ErrNoTopic.
	ErrRecreated = fmt.Errorf("%w any more, and a new topic has its name", ErrNoTopic)
)

// DeletedError means that retention or DeleteRecords has removed offsets before the reader reached them.
type DeletedError struct{ Range }

func (e *DeletedError) Error() string {
	return fmt.Sprintf("offsets %d to %d of partition %d were deleted before they were read",
		e.Start, e.End-1, e.Partition)
}

// IsLoss reports whether err wraps a *TruncatedError or a *DeletedError. The records that were read before such an
// error differ from those that a new reader would get.
func IsLoss(err error) bool {
	return errors.As(err, new(*TruncatedError)) || errors.As(err, new(*DeletedError))
}

// IsTransient reports whether a request that has failed with err may succeed when it is repeated.
func IsTransient(err error) bool { return kerr.IsRetriable(err) || kgo.IsRetryableBrokerErr(err) }

// Options configures a Topic. The zero value reads committed records up to the last stable offset, and does not retry.
type Options struct {
	// Uncommitted reads up to the high watermark, and includes the records of open and aborted transactions.
	Uncommitted bool
	// AwaitTransactions reads committed records up to the high watermark. An open transaction is a transient error.
	AwaitTransactions bool
	// KeepMarkers includes the control records that end transactions.
	KeepMarkers bool
	// FetchSize is the number of bytes that one fetch requests from a partition. The default is 1 MiB.
	FetchSize int32
	// MaxBatchSize is as in Decoder. The default allows every batch that a broker can store.
	MaxBatchSize int
	// Retries limits the successive retries after transient errors. The first 7 take about a second together, and each
	// further one takes about a second.
	Retries int
}

// Topic reads the partitions of one topic. Any number of Topics can share a client. A Topic is not safe for concurrent
// use, but its copies are independent. Its methods block, and their errors name the topic.
type Topic struct {
	Metadata
	// OnDeleted, if set, receives the offsets for which Read would return a *DeletedError. Read then continues.
	OnDeleted func(Range)

	client  *kgo.Client
	options Options
	// needsRefresh makes the next attempt look up the leaders. outdated counts toward maxOutdated.
	needsRefresh bool
	outdated     int
}

// Range is a half-open range of offsets.
type Range struct {
	Partition  int32
	Start, End int64
}

// NewTopic returns a Topic for metadata that the caller has looked up.
func NewTopic(cl *kgo.Client, m Metadata, o Options) *Topic {
	o.FetchSize = cmp.Or(o.FetchSize, 1<<20)
	o.MaxBatchSize = cmp.Or(o.MaxBatchSize, record.MaxStoredDecompressed)
	return &Topic{Metadata: m, client: cl, options: o}
}

// Lookup returns the Topic that has a name now. The error wraps ErrNoTopic if there is none.
func Lookup(ctx context.Context, cl *kgo.Client, name string, o Options) (*Topic, error) {
	t := NewTopic(cl, Metadata{Name: name}, o)
	return t, t.retry(ctx, func() error { return t.refresh(ctx) })
}

// Ranges returns the offsets that each partition has now, indexed by partition number.
func (t *Topic) Ranges(ctx context.Context) (ranges []Range, _ error) {
	err := t.retry(ctx, func() error {
		starts, err := t.listAll(ctx, earliest)
		if err != nil {
			return err
		}
		ends, err := t.listAll(ctx, latest)
		for partition, end := range ends {
			ranges = append(ranges, Range{int32(partition), starts[partition], end})
		}
		return err
	})
	return ranges, err
}

// EndOffsets is like Ranges, but returns only the ends. Unlike the end in a Result, they are never lower than the ends
// that an earlier leader has reported, unless records were lost (KIP-207).
func (t *Topic) EndOffsets(ctx context.Context) (ends []int64, _ error) {
	err := t.retry(ctx, func() (err error) {
		ends, err = t.listAll(ctx, latest)
		return err
	})
	return ends, err
}

// Read calls visit for each record of the ranges in turn, and returns the first error of visit unchanged. It skips the
// records that compaction removes in the meantime. If records are deleted instead, the error wraps a *DeletedError.
func (t *Topic) Read(ctx context.Context, ranges []Range, visit func(*kgo.Record) error) error {
	for _, r := range ranges {
		for at := (Position{Offset: r.Start}); at.Offset < r.End; {
			chunk, err := t.Next(ctx, r.Partition, at, r.End)
			if err != nil {
				return err
			}
			if chunk.SkipsDeleted {
				deleted := Range{r.Partition, at.Offset, min(chunk.Next.Offset, r.End)}
				if t.OnDeleted == nil {
					return fmt.Errorf("read topic %s: %w", t.Name, &DeletedError{deleted})
				}
				t.OnDeleted(deleted)
			}
			for _, record := range chunk.Records {
				if err := visit(record); err != nil {
					return err
				}
			}
			at = chunk.Next
		}
	}
	return nil
}

// Next returns the records of one fetch. end must be NoEnd, or at most a high watermark that a leader has reported. If
// from is below end, the chunk advances the position. Otherwise Next only checks that the log has not been truncated.
func (t *Topic) Next(ctx context.Context, partition int32, from Position, end int64) (chunk Chunk, _ error) {
	err := t.retry(ctx, func() error {
		results, err := t.fetch(ctx, 0, t.Cursor(partition, from, t.options.FetchSize))
		if err != nil {
			return err
		}
		chunk, err = t.decode(ctx, t.newDecoder(), results[0], end)
		if err == nil && chunk.Next == from {
			chunk.Next, err = t.skipGap(ctx, results[0], end)
		}
		return err
	})
	return chunk, err
}

// Await blocks until a partition has grown beyond an offset, or for at most the timeout. It may return early. It delays
// the other fetches of the client.
func (t *Topic) Await(ctx context.Context, partition int32, offset int64, timeout time.Duration) error {
	return t.retry(ctx, func() error {
		results, err := t.fetch(ctx, timeout, t.Cursor(partition, Position{Offset: offset}, 1))
		if err != nil {
			return err
		}
		return results[0].Err
	})
}

// retry calls attempt until it succeeds or fails for good. It looks up the leaders again after each failure.
func (t *Topic) retry(ctx context.Context, attempt func() error) error {
	err := backoff.Policy{Min: 10 * time.Millisecond, Max: time.Second}.Retry(ctx, func() error {
		if t.needsRefresh {
			if err := t.refresh(ctx); err != nil {
				return err
			}
		}
		return attempt()
	}, func(err error, retry int) bool {
		t.needsRefresh = true
		return IsTransient(err) && retry < t.options.Retries
	})
	if err != nil {
		return fmt.Errorf("read topic %s: %w", t.Name, err)
	}
	return nil
}

func (t *Topic) refresh(ctx context.Context) error {
	described, err := Describe(ctx, t.client, t.Name)
	if err != nil || len(described) != 1 {
		return cmp.Or(err, error(kerr.UnknownServerError))
	}
	switch found := described[0]; {
	case errors.Is(found.Err, kerr.UnknownTopicOrPartition) && t.Leaders != nil && t.outdated < maxOutdated:
		// This broker may not yet know a new topic. Wrapping found.Err makes IsTransient report true.
		t.outdated++
		return fmt.Errorf("%w (%w)", ErrNoTopic, found.Err)
	case errors.Is(found.Err, kerr.UnknownTopicOrPartition):
		return ErrNoTopic
	case found.Err != nil || len(found.Leaders) == 0:
		return cmp.Or(found.Err, error(kerr.LeaderNotAvailable))
	case t.Leaders != nil && found.ID != t.ID:
		return ErrRecreated
	case found.isOlderThan(t.Metadata) && (t.outdated < maxOutdated || len(found.Leaders) < len(t.Leaders)):
		t.outdated++
		return kerr.FencedLeaderEpoch
	default:
		t.Metadata = found.Metadata
		t.needsRefresh = false
		t.outdated = 0
		return nil
	}
}

// fetch sends one request for partitions that have the same leader.
func (t *Topic) fetch(ctx context.Context, maxWait time.Duration, cursors ...Cursor) ([]Result, error) {
	request := Request{Uncommitted: t.options.Uncommitted, MaxWait: maxWait}
	return request.Send(ctx, t.leaderOf(cursors[0].Partition), cursors...)
}

func (t *Topic) newDecoder() *Decoder {
	return &Decoder{MaxBatchSize: t.options.MaxBatchSize, KeepMarkers: t.options.KeepMarkers}
}

// decode is like Decoder.Decode, but resolves kerr.OffsetOutOfRange. That needs a further request, because Apache Kafka
// does not send the log start offset with this error.
func (t *Topic) decode(ctx context.Context, d *Decoder, r Result, end int64) (Chunk, error) {
	if !errors.Is(r.Err, kerr.OffsetOutOfRange) {
		return d.Decode(r, end)
	}
	partition, offset := r.Cursor.Partition, r.Cursor.Position.Offset
	starts, err := t.list(ctx, earliest, 0, partition)
	if err != nil {
		return Chunk{}, err
	}
	if offset >= starts[partition] {
		return Chunk{}, &TruncatedError{partition, offset, -1}
	}
	return Chunk{Partition: partition, Next: Position{Offset: starts[partition]}, SkipsDeleted: true}, nil
}

// skipGap returns the position after a result that has not advanced its cursor. It moves to end only if compaction has
// removed all records between the cursor and end. In every other case, records are still to come or were lost.
func (t *Topic) skipGap(ctx context.Context, r Result, end int64) (Position, error) {
	partition, from := r.Cursor.Partition, r.Cursor.Position
	switch {
	case from.Offset >= end && r.End >= from.Offset:
		return from, nil
	case from.Offset < end && r.HasBatches():
		return from, fmt.Errorf("partition %d has no valid batch at offset %d", partition, from.Offset)
	case from.Offset >= end || end == NoEnd:
		return from, kerr.OffsetNotAvailable
	case r.End < end:
		highWatermarks, err := t.list(ctx, latest, 0, partition)
		if err == nil && highWatermarks[partition] < end {
			err = &TruncatedError{partition, end, highWatermarks[partition]}
		}
		// Unless records were lost, a transaction is open, or a new leader has not yet learned how much is committed.
		return from, cmp.Or(err, error(kerr.OffsetNotAvailable))
	}
	localStarts, err := t.list(ctx, earliestLocal, 0, partition)
	if err != nil || from.Offset < localStarts[partition] {
		// The broker is still loading the records from the object store.
		return from, cmp.Or(err, error(kerr.OffsetNotAvailable))
	}
	return Position{Offset: end}, nil
}

// listAll returns the offset for a special timestamp in each partition.
func (t *Topic) listAll(ctx context.Context, timestamp int64) ([]int64, error) {
	var isolation int8
	if !t.options.Uncommitted && !t.options.AwaitTransactions {
		isolation = readCommitted
	}
	all := make([]int64, len(t.Leaders))
	for _, partitions := range t.byLeader() {
		offsets, err := t.list(ctx, timestamp, isolation, partitions...)
		if err != nil {
			return nil, err
		}
		for _, partition := range partitions {
			all[partition] = offsets[partition]
		}
	}
	return all, nil
}

// list sends one ListOffsets request for partitions that have the same leader.
func (t *Topic) list(
	ctx context.Context, timestamp int64, isolation int8, partitions ...int32,
) (map[int32]int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.IsolationLevel = isolation
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: t.Name}}
	for _, partition := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{
			Partition: partition, CurrentLeaderEpoch: t.Leaders[partition].Epoch, Timestamp: timestamp,
		})
	}
	resp, err := req.RequestWith(ctx, t.leaderOf(partitions[0]))
	if err != nil {
		return nil, err
	}
	offsets := map[int32]int64{}
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, err
			}
			offsets[p.Partition] = p.Offset
		}
	}
	if len(offsets) < len(partitions) {
		return nil, kerr.LeaderNotAvailable
	}
	return offsets, nil
}

func (t *Topic) leaderOf(partition int32) kmsg.Requestor {
	return leaderRequestor{t.client, t.Leaders[partition].Broker}
}

// leaderRequestor sends requests to a leader. It makes a failure to reach that broker transient, because the next
// attempt may find a new leader.
type leaderRequestor struct {
	client *kgo.Client
	broker int32
}

// Request implements kmsg.Requestor.
func (l leaderRequestor) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	if l.broker < 0 {
		return nil, kerr.LeaderNotAvailable
	}
	resp, err := l.client.Broker(int(l.broker)).Request(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", kerr.NetworkException, err)
	}
	return resp, nil
}
