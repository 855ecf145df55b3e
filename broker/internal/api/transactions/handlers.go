package transactions

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/api/routing"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// Handlers serves the transaction APIs. Its exported fields must not change after serving begins.
type Handlers struct {
	Transactions *txn.Service
	// Image returns the newest metadata.
	Image func() *metadata.Image
	// Router, if not nil, keeps the clients of diskless topics in their racks.
	Router *routing.Router
	// PartitionOfGroup returns the partition of the offsets topic that stores a group's offsets.
	PartitionOfGroup func(id string) kafka.TopicPartition

	// mu guards markerSenders, which tracks the connection on which each broker sends transaction markers.
	mu            sync.Mutex
	markerSenders map[kafka.NodeID]*producerstate.Sender
}

// AddOffsetsToTxn adds the partition that stores a group's offsets to a transaction.
func (h *Handlers) AddOffsetsToTxn(
	ctx context.Context, rc *request.Context, req *kmsg.AddOffsetsToTxnRequest,
) (*kmsg.AddOffsetsToTxnResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationWrite, request.TransactionalID(req.TransactionalID)); err != nil {
		return nil, err
	}
	if err := rc.Authorize(kmsg.ACLOperationRead, request.Group(req.Group)); err != nil {
		return nil, err
	}
	offsets := []kafka.TopicPartition{h.PartitionOfGroup(req.Group)}
	err := h.Transactions.AddPartitions(ctx, rc.Transaction(req.TransactionalID, req.ProducerID, req.ProducerEpoch),
		offsets)
	if err != nil {
		return nil, rc.TransactionError(err)
	}
	return req.ResponseKind().(*kmsg.AddOffsetsToTxnResponse), nil
}

// EndTxn commits or aborts a transaction.
func (h *Handlers) EndTxn(
	ctx context.Context, rc *request.Context, req *kmsg.EndTxnRequest,
) (*kmsg.EndTxnResponse, error) {
	if err := rc.Authorize(kmsg.ACLOperationWrite, request.TransactionalID(req.TransactionalID)); err != nil {
		return nil, err
	}
	next, err := h.Transactions.EndTxn(ctx, rc.Transaction(req.TransactionalID, req.ProducerID, req.ProducerEpoch),
		txnstate.Outcome(req.Commit))
	if err != nil {
		return nil, rc.TransactionError(err)
	}
	resp := req.ResponseKind().(*kmsg.EndTxnResponse)
	resp.ProducerID = int64(next.ID)
	resp.ProducerEpoch = int16(next.Epoch)
	return resp, nil
}
