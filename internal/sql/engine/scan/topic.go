// Package scan reads the committed records that a topic has at one moment, as a stream or as a table.
//
// It sends Fetch requests itself, so any number of scans share one client, and a scan holds one response at a time.
// Unlike client.ScanTopic, it stops at the last stable offset, and so needs no memory for open transactions.
package scan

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
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
)

const (
	// FetchSize is the size in bytes of the response that a scan asks for.
	FetchSize = 1 << 20
	// maxBatchSize limits the decompressed size of a record batch.
	maxBatchSize = 16 << 20
	// maxRetries lets a request wait about 20 seconds for the election of a leader.
	maxRetries = 25
)

// ErrNoTopic means that a topic does not exist, or that it was deleted during a scan.
var ErrNoTopic = errors.New("the topic does not exist")

// Topic has the bounds that the partitions of a topic had when it was opened. It is not safe for concurrent use.
type Topic struct {
	Name string
	ID   [16]byte
	// Partitions is indexed by partition number.
	Partitions []Range

	client  *kgo.Client
	leaders map[int32]int32
}

// Range is a half-open range of offsets.
type Range struct {
	Partition  int32
	Start, End int64
}

// Open returns a topic whose partitions end at their last stable offsets.
func Open(ctx context.Context, cl *kgo.Client, name string) (*Topic, error) {
	return open(ctx, cl, name, readCommitted)
}

// OpenToHighWatermark returns a topic whose partitions end at their high watermarks. Reading it waits for the
// transactions that are open now, and fails if they take too long.
func OpenToHighWatermark(ctx context.Context, cl *kgo.Client, name string) (*Topic, error) {
	return open(ctx, cl, name, readUncommitted)
}

// These are the isolation levels and the special timestamps of the protocol.
const (
	readUncommitted, readCommitted = 0, 1
	earliest, latest               = -2, -1
)

func open(ctx context.Context, cl *kgo.Client, name string, isolation int8) (*Topic, error) {
	t := &Topic{Name: name, client: cl}
	return t, t.retry(ctx, func() error {
		starts, err := t.listOffsets(ctx, earliest, isolation)
		if err != nil {
			return err
		}
		ends, err := t.listOffsets(ctx, latest, isolation)
		if err != nil {
			return err
		}
		for p := range int32(len(t.leaders)) {
			t.Partitions = append(t.Partitions, Range{p, starts[p], ends[p]})
		}
		return nil
	})
}

// Ends returns the end offset of each partition.
func (t *Topic) Ends() map[int32]int64 {
	ends := map[int32]int64{}
	for _, r := range t.Partitions {
		ends[r.Partition] = r.End
	}
	return ends
}

// Read calls visit for each committed record of the ranges in turn, and returns the first error of visit unchanged. It
// skips the records that retention or compaction removes in the meantime.
func (t *Topic) Read(ctx context.Context, ranges []Range, visit func(*kgo.Record) error) error {
	for _, rest := range ranges {
		for rest.Start < rest.End {
			var records []*kgo.Record
			err := t.retry(ctx, func() (err error) {
				records, err = t.advance(ctx, &rest)
				return err
			})
			for i := 0; err == nil && i < len(records) && records[i].Offset < rest.End; i++ {
				err = visit(records[i])
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// advance returns the next records of a range, and moves its start past them.
func (t *Topic) advance(ctx context.Context, rest *Range) ([]*kgo.Record, error) {
	response, err := t.fetch(ctx, rest.Partition, rest.Start, 0)
	if errors.Is(err, kerr.OffsetOutOfRange) {
		starts, listErr := t.listOffsets(ctx, earliest, readCommitted)
		if listErr == nil && starts[rest.Partition] > rest.Start {
			rest.Start = starts[rest.Partition]
			return nil, nil
		}
		err = cmp.Or(listErr, err)
	}
	if err != nil {
		return nil, err
	}
	decoder := client.FetchDecoder{MaxBatchSize: maxBatchSize}
	fetched, next := decoder.Decode(kgo.ProcessFetchPartitionOpts{
		Topic: t.Name, Partition: rest.Partition, Offset: rest.Start, IsolationLevel: kgo.ReadCommitted(),
	}, response)
	switch {
	case fetched.Err != nil:
		return nil, fetched.Err
	case next > rest.Start:
		rest.Start = next
	case response.LastStableOffset < rest.End:
		return nil, kerr.OffsetNotAvailable // A transaction is open, or the leader is new.
	default:
		rest.Start = rest.End // Compaction has removed the rest.
	}
	return fetched.Records, nil
}

// Await blocks until a partition has grown since Open, or for at most the timeout. It delays the other fetches of the
// client. It may return early.
func (t *Topic) Await(ctx context.Context, partition int32, timeout time.Duration) error {
	return t.retry(ctx, func() error {
		_, err := t.fetch(ctx, partition, t.Partitions[partition].End, timeout)
		return err
	})
}

// retry calls attempt until it succeeds or fails for good. It looks up the leaders again after each failure.
func (t *Topic) retry(ctx context.Context, attempt func() error) error {
	policy := backoff.Policy{Min: 10 * time.Millisecond, Max: time.Second}
	for retry := 0; ; retry++ {
		var err error
		if t.leaders == nil || retry > 0 {
			err = t.findLeaders(ctx)
		}
		if err == nil {
			if err = attempt(); err == nil {
				return nil
			}
		}
		if !kerr.IsRetriable(err) || retry == maxRetries || pause.For(ctx, policy.Delay(retry)) != nil {
			return fmt.Errorf("read topic %s: %w", t.Name, err)
		}
	}
}

func (t *Topic) findLeaders(ctx context.Context) error {
	metadata, err := client.DescribeTopic(ctx, t.client, t.Name, false)
	if errors.Is(err, kerr.UnknownTopicOrPartition) || err == nil && t.leaders != nil && metadata.TopicID != t.ID {
		return ErrNoTopic
	} else if err != nil {
		return err
	}
	t.ID, t.leaders = metadata.TopicID, map[int32]int32{}
	for _, p := range metadata.Partitions {
		t.leaders[p.Partition] = p.Leader
	}
	return nil
}

// listOffsets does not use package kadm, whose cached metadata may describe an earlier topic of the same name.
func (t *Topic) listOffsets(ctx context.Context, timestamp int64, isolation int8) (map[int32]int64, error) {
	byLeader := map[int32][]kmsg.ListOffsetsRequestTopicPartition{}
	for partition, leader := range t.leaders {
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition, p.Timestamp = partition, timestamp
		byLeader[leader] = append(byLeader[leader], p)
	}
	offsets := map[int32]int64{}
	for leader, partitions := range byLeader {
		req := kmsg.NewPtrListOffsetsRequest()
		req.IsolationLevel = isolation
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: t.Name, Partitions: partitions}}
		resp, err := t.request(ctx, leader, req)
		if err != nil {
			return nil, err
		}
		for _, topic := range resp.(*kmsg.ListOffsetsResponse).Topics {
			for _, p := range topic.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					return nil, err
				}
				offsets[p.Partition] = p.Offset
			}
		}
	}
	if len(offsets) == 0 || len(offsets) < len(t.leaders) {
		return nil, kerr.LeaderNotAvailable
	}
	return offsets, nil
}

func (t *Topic) fetch(
	ctx context.Context, partition int32, offset int64, maxWait time.Duration,
) (*kmsg.FetchResponseTopicPartition, error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.FetchOffset, p.PartitionMaxBytes = partition, offset, FetchSize
	req := kmsg.NewPtrFetchRequest()
	req.IsolationLevel, req.MinBytes, req.MaxWaitMillis = readCommitted, 1, int32(maxWait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: t.Name, TopicID: t.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}
	generic, err := t.request(ctx, t.leaders[partition], req)
	if err != nil {
		return nil, err
	}
	resp := generic.(*kmsg.FetchResponse)
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		// A broker sends an empty response when it throttles the client.
		return nil, cmp.Or(kerr.ErrorForCode(resp.ErrorCode), error(kerr.ThrottlingQuotaExceeded))
	}
	result := &resp.Topics[0].Partitions[0]
	return result, kerr.ErrorForCode(result.ErrorCode)
}

func (t *Topic) request(ctx context.Context, leader int32, req kmsg.Request) (kmsg.Response, error) {
	if leader < 0 {
		return nil, kerr.LeaderNotAvailable
	}
	resp, err := t.client.Broker(int(leader)).Request(ctx, req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", kerr.NetworkException, err)
	}
	return resp, nil
}
