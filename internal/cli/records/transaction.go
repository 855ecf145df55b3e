package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/cli/cmdline"
)

// defaultTransactionTimeout is Kafka's transaction.timeout.ms.
const defaultTransactionTimeout = time.Minute

// abortTimeout bounds the wait for an abort, which the coordinator does by itself otherwise.
const abortTimeout = 5 * time.Second

// beginTransaction fences whoever has the transactional id.
func (c *produceCommand) beginTransaction(ctx context.Context, client *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, c.deliveryTimeout)
	defer cancel()
	_, _, err := client.ProducerID(ctx)
	if err == nil {
		err = client.BeginTransaction()
	}
	if err != nil {
		return fmt.Errorf("begin a transaction: %w", cmdline.KafkaError(err, ""))
	}
	return nil
}

// endTransaction commits unless there was a failure, and gives the error of the command.
func (c *produceCommand) endTransaction(ctx context.Context, client *kgo.Client, failure error) error {
	// An interrupt also ends the program that feeds a pipe, which looks like the end of the input.
	if failure = cmp.Or(failure, ctx.Err()); failure != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		if client.AbortBufferedRecords(ctx) == nil {
			_ = client.EndTransaction(ctx, kgo.TryAbort) // See abortTimeout.
		}
		c.env.Notef("nothing is committed")
		return failure
	}
	ctx, cancel := context.WithTimeout(ctx, c.deliveryTimeout)
	defer cancel()
	switch err := client.EndTransaction(ctx, kgo.TryCommit); {
	case err == nil:
		return nil
	case errors.Is(err, kerr.ProducerFenced), errors.Is(err, kerr.InvalidProducerEpoch), errors.Is(err, kerr.InvalidTxnState):
		return fmt.Errorf("commit: %w", cmdline.KafkaError(err, ""))
	default:
		return cmdline.WithHint(fmt.Errorf("commit: %w", cmdline.KafkaError(err, "")),
			"all records are committed or none: 'moldau transactions describe %s' tells which",
			human.ShellQuote(c.transactionalID))
	}
}
