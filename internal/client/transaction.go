package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// ProduceAll is like ProduceSync, but returns when ctx ends. An idempotent producer does not give up a record that it
// has sent, so ProduceSync would wait for an unavailable broker.
func ProduceAll(ctx context.Context, producer *kgo.Client, records []*kgo.Record) error {
	// Get the producer ID first. With buffered records and no reachable broker, the client would request the ID again
	// and again without a back-off.
	if _, _, err := producer.ProducerID(ctx); err != nil {
		return err
	}
	result := make(chan error, 1)
	go func() { result <- producer.ProduceSync(ctx, records...).FirstErr() }()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// CommitTransaction commits the producer's open transaction. The caller must have checked the results of all records,
// and must not produce during the call.
//
// It works around a race in franz-go 1.22, which sends the first records of a topic before it has stored the topic's
// partitions. If EndTransaction runs in between, it finds no partition with records. It then aborts the transaction and
// returns nil. AbortBufferedRecords has nothing to abort after a flush, but it acquires unknownTopicsMu, and so waits
// until franz-go's storePartitionsUpdate has returned.
func CommitTransaction(ctx context.Context, producer *kgo.Client) error {
	if err := producer.Flush(ctx); err != nil {
		return err
	}
	if err := producer.AbortBufferedRecords(ctx); err != nil {
		return err
	}
	return producer.EndTransaction(ctx, kgo.TryCommit) //nolint:forbidigo // This is the safe wrapper.
}

// AbortTransaction discards the producer's buffered records, and tries to abort its open transaction. It does so even
// if ctx has ended, for at most timeout. If it fails, the coordinator aborts the transaction when that times out.
func AbortTransaction(ctx context.Context, producer *kgo.Client, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()
	if producer.AbortBufferedRecords(ctx) == nil {
		_ = producer.EndTransaction(ctx, kgo.TryAbort)
	}
}

// IsFencingError reports whether another producer with the same transactional ID has made an operation fail.
func IsFencingError(err error) bool {
	return slices.ContainsFunc([]error{
		kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping, kerr.InvalidTxnState,
		kerr.ConcurrentTransactions, kerr.TransactionAbortable,
	}, func(target error) bool { return errors.Is(err, target) })
}
