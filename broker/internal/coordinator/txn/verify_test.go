package txn

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// verify returns the result for a batch in the partition local.
func (f *fixture) verify(req txnstate.Request) Batch {
	w := &Write{req, req.Version == txnstate.V2, map[kafka.TopicPartition]Batch{local: {}}}
	done := make(chan struct{})
	f.Verify(f.t.Context(), w, func() { close(done) })
	<-done
	return w.Batches[local]
}

func TestVerificationTranslatesTheResponseOfTheCoordinator(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		const v1, v2 = txnstate.V1, txnstate.V2
		const latency = 10 * time.Millisecond
		var response error
		var isVerifyOnly bool
		serve(f, func(req *kmsg.AddPartitionsToTxnRequest) kmsg.Response {
			time.Sleep(latency)
			isVerifyOnly = req.Transactions[0].VerifyOnly
			topics := []kmsg.AddPartitionsToTxnResponseTransactionTopic{{Topic: local.Topic}}
			topics[0].Partitions = []kmsg.AddPartitionsToTxnResponseTransactionTopicPartition{
				{ErrorCode: protocol.Code(response)},
			}
			return &kmsg.AddPartitionsToTxnResponse{
				Version:      req.Version,
				Transactions: []kmsg.AddPartitionsToTxnResponseTransaction{{TransactionalID: remoteID, Topics: topics}},
			}
		})
		for _, test := range []struct {
			version        txnstate.Version
			response, want error
			// retries take the time of one backoff each.
			retries time.Duration
		}{
			{v1, nil, nil, 0},
			{v2, nil, nil, 0},
			{v2, kerr.ProducerFenced, kerr.InvalidProducerEpoch, 0},
			{v1, kerr.TransactionAbortable, kerr.InvalidTxnState, 0},
			{v2, kerr.TransactionAbortable, kerr.TransactionAbortable, 0},
			{v1, kerr.InvalidProducerIDMapping, kerr.InvalidProducerIDMapping, 0},
			{v1, kerr.ConcurrentTransactions, kerr.NotEnoughReplicas, 0},
			{v2, kerr.ConcurrentTransactions, kerr.ConcurrentTransactions, 5},
			{v2, kerr.NotCoordinator, kerr.NotEnoughReplicas, 0},
			{v2, kerr.CoordinatorNotAvailable, kerr.NotEnoughReplicas, 0},
			{v2, kerr.CoordinatorLoadInProgress, kerr.NotEnoughReplicas, 0},
			{v2, kerr.NetworkException, kerr.NotEnoughReplicas, 0},
		} {
			response = test.response
			began := time.Now()
			got := f.verify(txnstate.Request{TransactionalID: remoteID, Version: test.version})
			wantError(t, "the batch", got.Err, test.want)
			wantEqual(t, "the batch has a guard", got.Proof.Guard != producerstate.NoGuard, test.want == nil)
			wantEqual(t, "the request only verifies", isVerifyOnly, test.version == v1)
			wantEqual(t, "the time", time.Since(began)-latency,
				test.retries*f.opts.Config().AddPartitionsToTxnRetryBackoff)
		}
	})
}

func TestVerificationAddsThePartitionOnlyInVersion2(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		v2 := f.begin(remote)
		v2.Connection = producerstate.Connection{Number: 7}
		v1 := v2
		v1.Version = txnstate.V1
		wantError(t, "version 1", f.verify(v1).Err, kerr.InvalidTxnState)
		f.configure(func(c *config.TransactionSettings) { c.TransactionPartitionVerificationEnable = false })
		wantEqual(t, "version 1 without verification", f.verify(v1), Batch{})
		added := f.verify(v2)
		wantEqual(t, "version 2", added, Batch{Proof: producerstate.VerificationResult{Guard: added.Proof.Guard}})
		f.configure(func(c *config.TransactionSettings) { c.TransactionPartitionVerificationEnable = true })
		wantEqual(t, "version 1 after the addition", f.verify(v1).Proof.Connection, v1.Connection)
		v1.Epoch++
		wantError(t, "another epoch", f.verify(v1).Err, kerr.InvalidProducerEpoch)
	})
}

func TestFirstBatchInVersion2MustHaveTheFirstSequenceNumber(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		w := &Write{Request: f.begin(local), Batches: map[kafka.TopicPartition]Batch{local: {BaseSequence: 5}}}
		f.startVerification(w)
		wantError(t, "the append", f.append(w.Producer, 5, w.Batches[local].Proof.Guard), kerr.OutOfOrderSequenceNumber)
	})
}

func TestVerificationWithoutACoordinatorFailsUnlessTheTransactionIsOpen(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		req := txnstate.Request{TransactionalID: remoteID}
		wantError(t, "an unreachable coordinator", f.verify(req).Err, kerr.NotEnoughReplicas)
		f.apply(election(f.runtime.PartitionOf(remoteID), kafka.NoNode))
		failures := f.sendToCoordinator(t.Context(), Addition{req, []kafka.TopicPartition{local}})
		wantError(t, "no coordinator", failures[local], kerr.CoordinatorNotAvailable)
		f.produce(req.Producer)
		wantEqual(t, "an open transaction", f.verify(req), Batch{})
	})
}
