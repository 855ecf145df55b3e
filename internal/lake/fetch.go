package lake

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/lake/source"
	"moldau.dev/moldau/internal/lake/table"
)

const (
	fetchBytes     = 1 << 20
	fetchMaxWaitMs = 100
	readCommitted  = 1
)

// input is a committed record of the topic.
type input struct {
	record.Record
	partition   int32
	offset      kafka.Offset
	timestampMs int64
	// keyPrefix is the number of bytes at the start of Key that do not identify the row. See decoder.keyPrefix.
	keyPrefix int
}

// rowKey returns the value of the column _key. It is nil if the record has no key.
func (in *input) rowKey() []byte { return in.Key[in.keyPrefix:] }

// cursor is the position of one round in one partition.
type cursor struct {
	source.Partition
	// from and fromEpoch are the table's offset and leader epoch when the round began.
	from      kafka.Offset
	fromEpoch kafka.LeaderEpoch
	// next is the first offset that has not been read, and epoch is the leader epoch of the batch before it.
	next  kafka.Offset
	epoch kafka.LeaderEpoch
	// skipped counts the offsets without a committed record. missing counts those that the log no longer had.
	skipped, missing int64
	// hasMoved is true if next was ever changed. isDone is true if the round reads no more from the partition.
	hasMoved, isDone bool
}

// newCursor returns the position at which a partition continues.
func newCursor(p source.Partition, checkpoint table.Checkpoint) *cursor {
	c := &cursor{Partition: p, from: checkpoint.Offsets[p.Index], fromEpoch: checkpoint.LeaderEpoch(p.Index)}
	c.next, c.epoch = c.from, c.fromEpoch
	c.skipDeleted(p.Start)
	// After a leader change, the log may have lost records and have grown to the same offset. Only a fetch shows that.
	mayHaveDiverged := c.epoch != kafka.NoLeaderEpoch && c.epoch < p.LeaderEpoch
	// If the table has records of a later leader, this broker has been replaced and does not know it yet. It must not
	// conclude from its shorter log that records were lost.
	c.isDone = c.next == p.Stable && !mayHaveDiverged || c.epoch > p.LeaderEpoch
	return c
}

// skipDeleted moves the cursor to the log start offset if it is below that.
func (c *cursor) skipDeleted(logStart kafka.Offset) {
	if c.next < logStart {
		if c.next > 0 { // A table that begins after offset 0 has missed nothing.
			c.missing += int64(logStart - c.next)
		}
		c.skipTo(logStart)
		c.epoch = kafka.NoLeaderEpoch
	}
}

func (c *cursor) skipTo(offset kafka.Offset) {
	c.skipped += int64(offset - c.next)
	c.next, c.hasMoved = offset, true
}

// fetch reads the next batches of the partition. It returns no batches if the cursor had to be corrected first, or if
// the records are still being loaded from the object store.
func (c *cursor) fetch(
	ctx context.Context, broker kmsg.Requestor, topic source.Topic, logger *slog.Logger,
) (*kmsg.FetchResponseTopicPartition, error) {
	req, p := kmsg.NewFetchRequest(), kmsg.NewFetchRequestTopicPartition()
	p.Partition, p.CurrentLeaderEpoch, p.PartitionMaxBytes = c.Index, int32(c.LeaderEpoch), fetchBytes
	p.FetchOffset, p.LastFetchedEpoch = int64(c.next), int32(c.epoch)
	req.Topics = []kmsg.FetchRequestTopic{{
		Topic: topic.Name, TopicID: topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{p},
	}}
	req.IsolationLevel, req.SessionEpoch = readCommitted, -1
	if c.next < c.Stable {
		req.MinBytes, req.MaxWaitMillis = 1, fetchMaxWaitMs
	}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 { // A quota has throttled the request.
		return new(kmsg.FetchResponseTopicPartition), kerr.ErrorForCode(resp.ErrorCode)
	}
	result := &resp.Topics[0].Partitions[0]
	switch err = kerr.ErrorForCode(result.ErrorCode); {
	case err == nil && result.DivergingEpoch.EndOffset >= 0:
		if end := kafka.Offset(result.DivergingEpoch.EndOffset); end < c.next {
			logger.Warn("A partition has lost records that are in its Iceberg table. Their rows stay, and their "+
				"offsets will appear again with new records.",
				"partition", c.Index, "from", int64(end), "to", int64(c.next))
			c.next, c.hasMoved = end, true
		}
		c.epoch = kafka.NoLeaderEpoch
	case errors.Is(err, kerr.OffsetOutOfRange) && c.next < kafka.Offset(result.LogStartOffset):
		c.skipDeleted(kafka.Offset(result.LogStartOffset))
	case errors.Is(err, kerr.NotLeaderForPartition), errors.Is(err, kerr.FencedLeaderEpoch),
		errors.Is(err, kerr.UnknownLeaderEpoch), errors.Is(err, kerr.OffsetNotAvailable):
		c.isDone = true // The leader has just changed, so the next round continues.
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return nil, fmt.Errorf("%w Add the inter-broker principal to super.users, or allow it to read the topic", err)
	case err != nil:
		return nil, err
	default:
		c.isDone = c.next >= c.Stable
	}
	return result, nil
}

// errFull is the result of a function that does not accept a record, because the round has done enough.
var errFull = errors.New("the round is full")

// consume calls accept with each committed record of a fetch result, and moves the cursor past the records that it has
// accepted. The record is valid only during the call. consume returns the errors of accept unchanged.
func (c *cursor) consume(result *kmsg.FetchResponseTopicPartition, accept func(*input) error) error {
	pending := result.AbortedTransactions
	slices.SortFunc(pending, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	// aborted holds the producers that are inside an aborted transaction at the current batch.
	aborted := map[kafka.ProducerID]bool{}
	for rest := result.RecordBatches; len(rest) > 0; {
		batch, after, err := record.Read(rest)
		if err != nil && len(rest) < len(result.RecordBatches) {
			break // The last batch of a response may be cut off. The next fetch begins with it.
		}
		if err != nil || !batch.HasValidChecksum() {
			return &damageError{c.Index, c.next}
		}
		rest = after
		for len(pending) > 0 && kafka.Offset(pending[0].FirstOffset) <= batch.LastOffset() {
			aborted[kafka.ProducerID(pending[0].ProducerID)], pending = true, pending[1:]
		}
		if batch.IsControl() {
			delete(aborted, batch.ProducerID())
		} else if !batch.IsTransactional() || !aborted[batch.ProducerID()] {
			if err := c.consumeBatch(batch, accept); err != nil {
				return err
			}
		}
		if batch.NextOffset() > c.next {
			c.skipTo(batch.NextOffset())
			c.epoch = batch.LeaderEpoch()
		}
	}
	c.isDone = c.isDone || c.next >= c.Stable && len(result.RecordBatches) > 0
	return nil
}

func (c *cursor) consumeBatch(batch record.Batch, accept func(*input) error) error {
	in := input{partition: c.Index}
	for r, err := range batch.Records(record.MaxStoredDecompressed) {
		if err != nil {
			return &damageError{c.Index, c.next}
		}
		in.Record = r
		in.offset, in.timestampMs = batch.Offset(&in.Record), batch.Timestamp(&in.Record)
		if in.offset < c.next {
			continue
		}
		if err := accept(&in); err != nil {
			return err
		}
		c.skipTo(in.offset)
		c.next, c.epoch = in.offset+1, batch.LeaderEpoch()
	}
	return nil
}

// damageError indicates that a batch of the log cannot be read. It stops only its own partition.
type damageError struct {
	partition int32
	offset    kafka.Offset
}

func (e *damageError) Error() string {
	return fmt.Sprintf("partition %d is damaged at offset %d: 'moldau partitions scrub' can repair it",
		e.partition, e.offset)
}
