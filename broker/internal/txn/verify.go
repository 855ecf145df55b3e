package txn

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/txn/txnstate"
	"moldau.dev/moldau/internal/kafka"
)

// Write is what one request wants to append in a transaction.
type Write struct {
	txnstate.Request
	// KnowsAbortable says that the client understands TRANSACTION_ABORTABLE.
	KnowsAbortable bool
	Batches        map[kafka.TopicPartition]Batch
}

// Batch is one partition's part of a Write.
type Batch struct {
	BaseSequence int32
	// Verify sets Proof, which goes with the append, or Err. That is NOT_ENOUGH_REPLICAS, on which all
	// producers try again, if the coordinator cannot tell now.
	Proof producerstate.Proof
	Err   error
}

// Verify makes sure that the coordinator will send a marker to each partition of a write (KIP-890).
// It waits for no more than an append does. done is called once, and may block: at once if the transaction is open in all
// partitions, otherwise on another goroutine.
func (s *Service) Verify(ctx context.Context, w *Write, done func()) {
	unknown := s.startVerification(w)
	if len(unknown) == 0 {
		done()
		return
	}
	s.spawn(func() {
		begun := time.Now()
		failures := s.askCoordinator(ctx, Addition{w.Request, txnstate.Sorted(unknown)})
		s.Stats.VerificationTime.Observe(time.Since(begun))
		s.Stats.VerificationFailures.Add(int64(len(failures)))
		for tp, err := range failures {
			w.Batches[tp] = Batch{Err: w.refusal(err)}
		}
		done()
	})
}

// startVerification returns the partitions that the coordinator has to be asked about.
func (s *Service) startVerification(w *Write) (unknown []kafka.TopicPartition) {
	if w.Version == txnstate.V1 && !s.opts.Config().TransactionPartitionVerificationEnable {
		return nil
	}
	v := producerstate.Verification{ProducerID: w.ID, ProducerEpoch: w.Epoch, SupportsEpochBump: w.Version == txnstate.V2, NowMs: time.Now().UnixMilli()}
	for tp, b := range w.Batches {
		v.BaseSequence = b.BaseSequence
		if b.Proof.Guard, b.Err = s.opts.Replicas.StartVerification(tp, v); b.Proof.Guard != producerstate.NoGuard {
			unknown = append(unknown, tp)
		}
		if w.Version == txnstate.V1 {
			b.Proof.Connection = w.Connection
		}
		w.Batches[tp] = b
	}
	return unknown
}

// refusal returns a coordinator's error as one that the client expects of a write.
func (w *Write) refusal(err error) error {
	switch {
	case errors.Is(err, kerr.ProducerFenced):
		return kerr.InvalidProducerEpoch
	case errors.Is(err, kerr.TransactionAbortable) && !w.KnowsAbortable:
		return kafka.Errorf(kerr.InvalidTxnState, "Partition was not added to the transaction")
	case unavailable(err), errors.Is(err, kerr.OperationNotAttempted), errors.Is(err, kerr.ConcurrentTransactions) && w.Version == txnstate.V1:
		return kafka.Errorf(kerr.NotEnoughReplicas, "The transaction coordinator cannot tell now whether the partition is in the transaction: %v", err)
	default:
		return err
	}
}
