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
	"moldau.dev/moldau/internal/client"
)

// defaultTransactionTimeout is Kafka's default for transaction.timeout.ms.
const defaultTransactionTimeout = time.Minute

// abortTimeout limits the wait for an abort. If the abort fails, the coordinator aborts the transaction when it times
// out.
const abortTimeout = 5 * time.Second

// beginTransaction fences any earlier producer with the same transactional ID and begins a transaction.
func (c *produceCommand) beginTransaction(ctx context.Context, producer *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, c.deliveryTimeout)
	defer cancel()
	_, _, err := producer.ProducerID(ctx)
	if err == nil {
		err = producer.BeginTransaction()
	}
	if err != nil {
		return fmt.Errorf("begin a transaction: %w", cmdline.KafkaError(err, ""))
	}
	return nil
}

// endTransaction commits the transaction, or aborts it after a failure or an interrupt. It returns the error of the
// command.
func (c *produceCommand) endTransaction(ctx context.Context, producer *kgo.Client, failure error) error {
	// Abort the transaction if ctx was canceled, even if the input ended normally. Ctrl-C also stops the process that
	// writes to standard input, which looks like a normal EOF.
	failure = cmp.Or(failure, ctx.Err())
	if failure != nil {
		client.AbortTransaction(ctx, producer, abortTimeout)
		c.env.Notef("nothing is committed")
		return failure
	}
	ctx, cancel := context.WithTimeout(ctx, c.deliveryTimeout)
	defer cancel()
	switch err := client.CommitTransaction(ctx, producer); {
	case err == nil:
		return nil
	case errors.Is(err, kerr.ProducerFenced), errors.Is(err, kerr.InvalidProducerEpoch),
		errors.Is(err, kerr.InvalidTxnState):
		return fmt.Errorf("commit: %w", cmdline.KafkaError(err, ""))
	default:
		return cmdline.WithHint(fmt.Errorf("commit: %w", cmdline.KafkaError(err, "")),
			"either all records or none are committed: check with 'moldau transactions describe %s'",
			human.ShellQuote(c.transactionalID))
	}
}
