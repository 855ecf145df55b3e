package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/fetch"
)

const (
	// chunkBytes is the size of one read of a cursor.
	chunkBytes = 1 << 20
	// sourceRetries lets a cursor outlast an election or a slow object store in the source for about ten seconds.
	sourceRetries = 16
)

// cursor reads the records of one log in offset order. It holds one chunk of them.
type cursor struct {
	// read returns the next records from an offset on, and the offset at which to continue.
	read func(from, end int64) ([]*kgo.Record, int64, error)
	// The offsets from next up to end have not been read.
	next, end int64
	chunk     []*kgo.Record
}

// peek returns the next record without consuming it, or nil at the end.
func (c *cursor) peek() (_ *kgo.Record, err error) {
	for len(c.chunk) == 0 {
		if c.next >= c.end {
			return nil, nil //nolint:nilnil // The end is not an error.
		}
		if c.chunk, c.next, err = c.read(c.next, c.end); err != nil {
			return nil, err
		}
	}
	return c.chunk[0], nil
}

// nextPair consumes the records at the lowest offset that one of two logs has. The record of a log that lacks this
// offset is nil, and both are nil at the end.
func nextPair(local, source *cursor) (ours, theirs *kgo.Record, err error) {
	if ours, err = local.peek(); err != nil {
		return nil, nil, fmt.Errorf("read the local log: %w", err)
	}
	if theirs, err = source.peek(); err != nil {
		return nil, nil, fmt.Errorf("read the source's log: %w", err)
	}
	if ours != nil && theirs != nil && ours.Offset < theirs.Offset {
		theirs = nil
	} else if ours != nil && theirs != nil && ours.Offset > theirs.Offset {
		ours = nil
	}
	if ours != nil {
		local.chunk = local.chunk[1:]
	}
	if theirs != nil {
		source.chunk = source.chunk[1:]
	}
	return ours, theirs, nil
}

// compareFirstShared compares the first offset for which both logs have a record.
func compareFirstShared(local, source *cursor) (content, error) {
	for {
		switch ours, theirs, err := nextPair(local, source); {
		case err != nil, ours == nil && theirs == nil:
			return contentUnknown, err
		case ours == nil || theirs == nil:
		case ours.Timestamp.Equal(theirs.Timestamp) && ours.ProducerID == theirs.ProducerID &&
			bytes.Equal(ours.Key, theirs.Key) && bytes.Equal(ours.Value, theirs.Value):
			return contentSame, nil
		default:
			return contentDiffers, nil
		}
	}
}

// lookUpTopic returns a reader for a topic of the source.
func (s *source) lookUpTopic(ctx context.Context, name string, options fetch.Options) (*fetch.Topic, error) {
	options.FetchSize = chunkBytes
	options.MaxBatchSize = maxSourceResponse
	options.Retries = sourceRetries
	return fetch.Lookup(ctx, s.client, name, options)
}

// sourceCursor reads a partition of the source. It fails if the source deletes offsets before it has read them.
func sourceCursor(ctx context.Context, topic *fetch.Topic, r fetch.Range) *cursor {
	return &cursor{next: r.Start, end: r.End, read: func(from, end int64) ([]*kgo.Record, int64, error) {
		chunk, err := topic.Next(ctx, r.Partition, fetch.Position{Offset: from}, end)
		if err == nil && chunk.SkipsDeleted {
			err = &fetch.DeletedError{Range: fetch.Range{Partition: r.Partition, Start: from, End: chunk.Next.Offset}}
		}
		return chunk.Records, chunk.Next.Offset, err
	}}
}

// abortedTransaction is a transaction whose records a cursor skips.
type abortedTransaction = kmsg.FetchResponseTopicPartitionAbortedTransaction

// localCursor reads a partition that this broker leads, including its records in the object store. It skips the aborted
// transactions, and those of the open ones that are in aborted.
func localCursor(ctx context.Context, r *replica.Replica, start, end int64, aborted []abortedTransaction) *cursor {
	return &cursor{next: start, end: end, read: func(from, end int64) ([]*kgo.Record, int64, error) {
		data, err := awaitLocal(ctx, r, kafka.Offset(from), chunkBytes)
		if err != nil {
			return nil, from, err
		} else if len(data.RecordBatches) == 0 {
			return nil, end, nil // Compaction has removed the remaining records.
		}
		data.AbortedTransactions = slices.Concat(data.AbortedTransactions, aborted)
		result := fetch.Result{Cursor: fetch.Cursor{Position: fetch.Position{Offset: from}}, Data: data}
		chunk, err := (&fetch.Decoder{MaxBatchSize: maxSourceResponse}).Decode(result, end)
		if err == nil && chunk.Next.Offset == from {
			err = fmt.Errorf("no valid batch at offset %d: %w", from, kerr.CorruptMessage)
		}
		return chunk.Records, chunk.Next.Offset, err
	}}
}

// awaitLocal is like readLocal, but waits for the records for up to syncTimeout.
func awaitLocal(
	ctx context.Context, r *replica.Replica, from kafka.Offset, maxBytes int,
) (data *kmsg.FetchResponseTopicPartition, err error) {
	deadline := time.Now().Add(syncTimeout)
	err = pollPolicy.Retry(ctx, func() (err error) {
		data, err = readLocal(r, from, maxBytes)
		return err
	}, func(err error, _ int) bool { return errors.Is(err, errNotReadable) && time.Now().Before(deadline) })
	return data, err
}

// errNotReadable means that a local read must be repeated.
var errNotReadable = errors.New("the local records are still being replicated, or read from the object store")

// readLocal returns at least one batch from an offset on, with the aborted transactions. It does not wait, and does not
// stop at an open transaction. It returns no batch only if the log has none from that offset on.
func readLocal(r *replica.Replica, from kafka.Offset, maxBytes int) (*kmsg.FetchResponseTopicPartition, error) {
	log := r.Log()
	// The object store knows the aborted transactions only for a committed read, and has no records above this offset.
	isolation, readable := replica.ReadCommitted, log.LastStableOffset()
	if from >= readable {
		isolation = replica.ReadUncommitted
		readable = log.HighWatermark()
	}
	got, err := r.ReadAsLeader(kafka.NoLeaderEpoch, isolation, from, maxBytes)
	defer got.Records.Release()
	endsEarly := got.Records.Size == 0 && readable < log.LogEndOffset()
	switch {
	case err != nil:
		return nil, err
	case endsEarly && !got.Pending && isolation == replica.ReadCommitted:
		return readLocal(r, readable, maxBytes) // A hole precedes the first open transaction.
	case endsEarly, got.Pending:
		return nil, errNotReadable
	case isolation == replica.ReadUncommitted && got.Records.Size > 0:
		if got.Aborted, err = log.AbortedIn(&got.Records, from); err != nil {
			return nil, err
		}
	}
	data := new(kmsg.FetchResponseTopicPartition)
	for _, t := range got.Aborted {
		data.AbortedTransactions = append(data.AbortedTransactions,
			abortedTransaction{ProducerID: int64(t.ProducerID), FirstOffset: int64(t.FirstOffset)})
	}
	data.RecordBatches, err = got.Records.ReadAll(nil)
	return data, err
}
