package txn

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/kafka"
)

// Addition is an AddPartitionsToTxn request from a partition leader to the coordinator. In transaction protocol version
// 2, it adds the partitions to the transaction. In version 1, it verifies that the client has added them. Partitions
// must be sorted.
type Addition struct {
	txnstate.Request
	Partitions []kafka.TopicPartition
}

// AddPartitions adds partitions to a transaction at its client's request.
func (s *Service) AddPartitions(ctx context.Context, req txnstate.Request, partitions []kafka.TopicPartition) error {
	return s.addPartitions(ctx, req, partitions, clientWaitTimeout)
}

func (s *Service) addPartitions(
	ctx context.Context, req txnstate.Request, partitions []kafka.TopicPartition, timeout time.Duration,
) error {
	return s.decide(ctx, req, timeout, func(sh *shard, now time.Time, req txnstate.Request) txnstate.Decision {
		return sh.AddPartitions(now, req, partitions)
	}).Err
}

// AddOrVerify handles the AddPartitionsToTxn requests that another broker sent as a batch, and returns their results in
// the same order. If a producer's previous transaction is still ending, it waits only briefly, because the wait delays
// all producers of that broker.
func (s *Service) AddOrVerify(ctx context.Context, all []Addition) []Failures {
	failures := make([]Failures, len(all))
	var running sync.WaitGroup
	for i, a := range all {
		handle := func() { failures[i] = s.addOrVerify(ctx, a, s.opts.Config().AddPartitionsToTxnRetryBackoff) }
		if n := i + 1; n < len(all) && n%maxBatched != 0 {
			running.Go(handle)
			continue
		}
		handle()
		running.Wait()
	}
	return failures
}

func (s *Service) addOrVerify(ctx context.Context, a Addition, timeout time.Duration) (failures Failures) {
	if a.Version == txnstate.V2 {
		return FailAll(a.Partitions, s.addPartitions(ctx, a.Request, a.Partitions, timeout))
	}
	var t *txnstate.Transaction
	if err := s.decide(ctx, a.Request, 0, func(sh *shard, _ time.Time, req txnstate.Request) (d txnstate.Decision) {
		t, d = sh.CheckProducer(req)
		return d
	}).Err; err != nil {
		return FailAll(a.Partitions, err)
	}
	for _, tp := range a.Partitions {
		if !t.Has(tp) {
			failures.add(tp, kerr.TransactionAbortable)
		}
	}
	return failures
}

// sendToCoordinator sends an AddPartitionsToTxn request to the transaction coordinator, which may be on this broker.
// While the producer's previous transaction is still ending, it retries for up to
// add.partitions.to.txn.retry.backoff.max.ms.
func (s *Service) sendToCoordinator(ctx context.Context, a Addition) Failures {
	c := s.opts.Config()
	for start := time.Now(); ; {
		p := s.opts.Replicas.Image().Partition(s.runtime.PartitionOf(a.TransactionalID))
		switch {
		case p == nil || p.Leader == kafka.NoNode:
			return FailAll(a.Partitions, kerr.CoordinatorNotAvailable)
		case p.Leader == s.opts.NodeID || !isValidID(a.TransactionalID):
			// An invalid ID is rejected locally, so that it cannot fail a request shared with other producers.
			return s.addOrVerify(ctx, a, c.AddPartitionsToTxnRetryBackoffMax)
		}
		sentAt := time.Now()
		failures := s.sendAddition(p.Leader, a.TransactionalID, a.Partitions, a).await(ctx)
		if a.Version == txnstate.V1 || failures.count(kerr.ConcurrentTransactions) == 0 ||
			time.Since(start) >= c.AddPartitionsToTxnRetryBackoffMax ||
			pause.For(ctx, c.AddPartitionsToTxnRetryBackoff-time.Since(sentAt)) != nil {
			return failures
		}
	}
}

func additionsRequest(all []Addition) kmsg.Request {
	req := &kmsg.AddPartitionsToTxnRequest{Version: 5}
	for _, a := range all {
		t := kmsg.AddPartitionsToTxnRequestTransaction{
			TransactionalID: a.TransactionalID,
			ProducerID:      int64(a.ID),
			ProducerEpoch:   int16(a.Epoch),
			VerifyOnly:      a.Version == txnstate.V1,
		}
		for topic, partitions := range txnstate.ByTopic(a.Partitions) {
			t.Topics = append(t.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{
				Topic:      topic,
				Partitions: partitions,
			})
		}
		req.Transactions = append(req.Transactions, t)
	}
	return req
}

func parseAdditionsResponse(resp kmsg.Response, each func(string, kafka.TopicPartition, int16)) error {
	added := resp.(*kmsg.AddPartitionsToTxnResponse)
	for _, a := range added.Transactions {
		for _, t := range a.Topics {
			for _, p := range t.Partitions {
				each(a.TransactionalID, kafka.TopicPartition{Topic: t.Topic, Partition: p.Partition}, p.ErrorCode)
			}
		}
	}
	return kerr.ErrorForCode(added.ErrorCode)
}
