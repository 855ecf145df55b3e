package txn

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// Write describes the transactional record batches of one request, which must be verified before they are appended.
type Write struct {
	txnstate.Request
	// SupportsAbortable indicates that the client supports TRANSACTION_ABORTABLE.
	SupportsAbortable bool
	Batches           map[kafka.TopicPartition]Batch
}

// Batch is the record batch for one partition in a transactional write request (Write).
type Batch struct {
	BaseSequence int32
	// IsStarted is true if another broker leads the partition, and has started the verification. The caller of
	// Service.Verify must then set Proof.Guard.
	IsStarted bool
	// Proof and Err hold the result of Service.Verify, which sets one of them. Proof must be passed to the log append.
	// If the coordinator is unavailable, Err is NOT_ENOUGH_REPLICAS, which all producers retry.
	Proof producerstate.VerificationResult
	Err   error
}

// Verify ensures that the coordinator will send a marker to each partition of a write (KIP-890). It blocks no longer
// than an append does. It calls done exactly once: directly if the transaction is already open in all partitions, and
// otherwise on another goroutine. done may block.
func (s *Service) Verify(ctx context.Context, w *Write, done func()) {
	unknown := s.startVerification(w)
	if len(unknown) == 0 {
		done()
		return
	}
	s.spawn(func() {
		start := time.Now()
		failures := s.sendToCoordinator(ctx, Addition{w.Request, txnstate.SortAndDedup(unknown)})
		s.Stats.VerificationTime.Observe(time.Since(start))
		s.Stats.VerificationFailures.Add(int64(len(failures)))
		for tp, err := range failures {
			w.Batches[tp] = Batch{Err: w.produceError(err)}
		}
		done()
	})
}

// startVerification returns the partitions that must be verified with the coordinator.
func (s *Service) startVerification(w *Write) (unknown []kafka.TopicPartition) {
	if w.Version == txnstate.V1 && !s.opts.Config().TransactionPartitionVerificationEnable {
		return nil
	}
	v := producerstate.Verification{
		ProducerID:        w.ID,
		ProducerEpoch:     w.Epoch,
		SupportsEpochBump: w.Version == txnstate.V2,
		NowMs:             time.Now().UnixMilli(),
	}
	for tp, b := range w.Batches {
		v.BaseSequence = b.BaseSequence
		if !b.IsStarted {
			b.Proof.Guard, b.Err = s.opts.Replicas.StartVerification(tp, v)
		}
		if b.Proof.Guard != producerstate.NoGuard {
			unknown = append(unknown, tp)
		}
		if w.Version == txnstate.V1 {
			b.Proof.Connection = w.Connection
		}
		w.Batches[tp] = b
	}
	return unknown
}

// produceError maps a transaction coordinator error to an error code that the client can handle in the response to its
// write.
func (w *Write) produceError(err error) error {
	switch {
	case errors.Is(err, kerr.ProducerFenced):
		return kerr.InvalidProducerEpoch
	case errors.Is(err, kerr.TransactionAbortable) && !w.SupportsAbortable:
		return kafka.Errorf(kerr.InvalidTxnState, "Partition was not added to the transaction")
	case isCoordinatorUnavailable(err), errors.Is(err, kerr.OperationNotAttempted),
		errors.Is(err, kerr.ConcurrentTransactions) && w.Version == txnstate.V1:
		return kafka.Errorf(kerr.NotEnoughReplicas,
			"The transaction coordinator cannot currently verify that the partition is part of the transaction: %v",
			err)
	default:
		return err
	}
}
