package transactions

import (
	"context"
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// AddPartitionsToTxn adds partitions to transactions. Clients use versions up to 3. Brokers use version 4 and later,
// which batch multiple transactions. For each transaction, either all partitions are added or none.
func (h *Handlers) AddPartitionsToTxn(
	ctx context.Context, rc *request.Context, req *kmsg.AddPartitionsToTxnRequest,
) (*kmsg.AddPartitionsToTxnResponse, error) {
	if req.Version >= 4 {
		return h.addForBroker(ctx, rc, req)
	}
	if err := rc.Authorize(kmsg.ACLOperationWrite, request.TransactionalID(req.TransactionalID)); err != nil {
		return nil, err
	}
	var partitions []kafka.TopicPartition
	denied := map[string]bool{}
	for _, t := range req.Topics {
		partitions = txnstate.AppendTopic(partitions, t.Topic, t.Partitions)
		if kafka.IsCoordinatorTopic(t.Topic) || rc.Authorize(kmsg.ACLOperationWrite, request.Topic(t.Topic)) != nil {
			denied[t.Topic] = true
		}
	}
	partitions = txnstate.SortAndDedup(partitions)
	failures := h.checkPartitions(partitions, denied)
	if failures == nil {
		err := h.Transactions.AddPartitions(ctx, rc.Transaction(req.TransactionalID, req.ProducerID, req.ProducerEpoch),
			partitions)
		if err != nil {
			return nil, rc.TransactionError(err)
		}
	}
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	for topic, ids := range txnstate.ByTopic(partitions) {
		resp.Topics = append(resp.Topics, kmsg.AddPartitionsToTxnResponseTopic{
			Topic:      topic,
			Partitions: partitionResults[kmsg.AddPartitionsToTxnResponseTopicPartition](topic, ids, failures),
		})
	}
	return resp, nil
}

func (h *Handlers) addForBroker(
	ctx context.Context, rc *request.Context, req *kmsg.AddPartitionsToTxnRequest,
) (*kmsg.AddPartitionsToTxnResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationClusterAction, request.Cluster); err != nil {
		return nil, err
	}
	resp := req.ResponseKind().(*kmsg.AddPartitionsToTxnResponse)
	addResult := func(a txn.Addition, failures txn.Failures) {
		t := kmsg.AddPartitionsToTxnResponseTransaction{TransactionalID: a.TransactionalID}
		for topic, ids := range txnstate.ByTopic(a.Partitions) {
			t.Topics = append(t.Topics, kmsg.AddPartitionsToTxnResponseTransactionTopic{
				Topic: topic,
				Partitions: partitionResults[kmsg.AddPartitionsToTxnResponseTransactionTopicPartition](topic, ids,
					failures),
			})
		}
		resp.Transactions = append(resp.Transactions, t)
	}
	var additions []txn.Addition
	for _, t := range req.Transactions {
		a := txn.Addition{Request: rc.Transaction(t.TransactionalID, t.ProducerID, t.ProducerEpoch)}
		if !t.VerifyOnly {
			a.Version = txnstate.V2
		}
		for _, topic := range t.Topics {
			a.Partitions = txnstate.AppendTopic(a.Partitions, topic.Topic, topic.Partitions)
		}
		a.Partitions = txnstate.SortAndDedup(a.Partitions)
		if failures := h.checkPartitions(a.Partitions, nil); failures != nil {
			addResult(a, failures)
		} else {
			additions = append(additions, a)
		}
	}
	for i, failures := range h.Transactions.AddOrVerify(ctx, additions) {
		addResult(additions[i], failures)
	}
	return resp, nil
}

// checkPartitions returns nil if all partitions exist and are authorized. Otherwise it returns an error for every
// partition, using OPERATION_NOT_ATTEMPTED for the valid ones.
func (h *Handlers) checkPartitions(partitions []kafka.TopicPartition, denied map[string]bool) txn.Failures {
	image, rejected := h.Image(), txn.Failures{}
	for _, tp := range partitions {
		switch {
		case denied[tp.Topic]:
			rejected[tp] = kerr.TopicAuthorizationFailed
		case image.Partition(tp) == nil:
			rejected[tp] = kerr.UnknownTopicOrPartition
		}
	}
	if len(rejected) == 0 {
		return nil
	}
	all := txn.FailAll(partitions, kerr.OperationNotAttempted)
	maps.Copy(all, rejected)
	return all
}

// partitionResult is the underlying type of the per-partition result in several kmsg responses.
type partitionResult = struct {
	Partition   int32
	ErrorCode   int16
	UnknownTags kmsg.Tags
}

func partitionResults[A ~partitionResult](topic string, partitions []int32, failures txn.Failures) []A {
	all := make([]A, len(partitions))
	for i, p := range partitions {
		all[i] = A{Partition: p, ErrorCode: protocol.Code(failures[kafka.TopicPartition{Topic: topic, Partition: p}])}
	}
	return all
}
