package client

import (
	"context"
	"errors"
	"slices"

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

// IsFencingError reports whether another producer with the same transactional ID has made an operation fail.
func IsFencingError(err error) bool {
	return slices.ContainsFunc([]error{
		kerr.ProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping, kerr.InvalidTxnState,
		kerr.ConcurrentTransactions, kerr.TransactionAbortable,
	}, func(target error) bool { return errors.Is(err, target) })
}
