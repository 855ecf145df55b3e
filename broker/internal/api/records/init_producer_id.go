package records

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/coordinator/txn"
	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/acl"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// IDBlock is a range [First, First+Size) of producer IDs that the controller has allocated to this broker.
type IDBlock struct {
	First kafka.ProducerID
	Size  int32
}

// ProducerIDs assigns producer IDs from blocks that the controller allocates (KIP-730). No ID is assigned twice in the
// lifetime of the cluster.
type ProducerIDs struct {
	// Allocate requests a new block of producer IDs from the controller.
	Allocate func(ctx context.Context) (IDBlock, error)
	// Floor is the lowest ID that may still be assigned. A block below it is discarded.
	Floor atomic.Int64

	// mu is a channel with capacity 1 that is used as a mutex, so that waiting for it can be canceled. once creates the
	// channel. The lock is held during Allocate, so that concurrent producers share one new block of producer IDs.
	once  sync.Once
	mu    chan struct{}
	block IDBlock
}

// Next returns a unique producer ID. IDs that remain unused, for example at a restart, are never reused. If no block
// can be allocated, Next returns COORDINATOR_LOAD_IN_PROGRESS, which producers retry.
func (p *ProducerIDs) Next(ctx context.Context) (kafka.ProducerID, error) {
	p.once.Do(func() { p.mu = make(chan struct{}, 1) })
	select {
	case p.mu <- struct{}{}:
	case <-ctx.Done():
		return kafka.NoProducerID, kafka.Errorf(kerr.CoordinatorLoadInProgress, "no producer IDs are available: %v",
			ctx.Err())
	}
	defer func() { <-p.mu }()
	if p.block.Size == 0 || int64(p.block.First) < p.Floor.Load() {
		block, err := p.Allocate(ctx)
		if err != nil {
			return kafka.NoProducerID, kafka.Errorf(kerr.CoordinatorLoadInProgress, "no producer IDs are available: %v",
				err)
		}
		p.block = block
	}
	id := p.block.First
	p.block.First++
	p.block.Size--
	return id, nil
}

// InitProducerID assigns a producer ID and epoch to an idempotent or transactional producer. It serves the older
// versions as requests of version 6 without two-phase commit.
func (h *Handlers) InitProducerID(ctx context.Context, rc *request.Context, req kmsg.Request) (kmsg.Response, error) {
	old, isOld := req.(*kmsg.InitProducerIDRequest)
	if !isOld {
		return h.initProducerID(ctx, rc, req.(*protocol.InitProducerIDV6Request))
	}
	assigned, err := h.initProducerID(ctx, rc, &protocol.InitProducerIDV6Request{
		TransactionalID: old.TransactionalID, TransactionTimeoutMillis: old.TransactionTimeoutMillis,
		ProducerID: old.ProducerID, ProducerEpoch: old.ProducerEpoch,
	})
	if err != nil {
		return nil, err
	}
	resp := old.ResponseKind().(*kmsg.InitProducerIDResponse)
	resp.ProducerID = assigned.ProducerID
	resp.ProducerEpoch = assigned.ProducerEpoch
	return resp, nil
}

func (h *Handlers) initProducerID(
	ctx context.Context, rc *request.Context, req *protocol.InitProducerIDV6Request,
) (*protocol.InitProducerIDV6Response, error) {
	err := authorizeProducer(rc, req)
	var p txnstate.Producer
	kept := txnstate.Producer{ID: kafka.NoProducerID, Epoch: kafka.NoProducerEpoch}
	hasID := req.ProducerID != int64(kafka.NoProducerID)
	hasEpoch := req.ProducerEpoch != int16(kafka.NoProducerEpoch)
	switch {
	case err != nil:
	case rc.Version >= 3 && hasID != hasEpoch:
		err = kerr.InvalidRequest
	case req.TransactionalID != nil:
		p, kept, err = h.InitTransactions(ctx, rc.Transaction(*req.TransactionalID, req.ProducerID, req.ProducerEpoch),
			txn.InitOptions{
				TimeoutMs:      req.TransactionTimeoutMillis,
				TwoPhaseCommit: req.Enable2PC,
				KeepPrepared:   req.KeepPreparedTxn,
			})
	default:
		if p.ID, err = h.ProducerIDs.Next(ctx); err != nil {
			h.Logger.Warn("Cannot assign a producer ID; the producer will retry", "error", err)
		}
	}
	if err != nil {
		return nil, rc.TransactionError(err)
	}
	return &protocol.InitProducerIDV6Response{
		ProducerID: int64(p.ID), ProducerEpoch: int16(p.Epoch),
		OngoingTxnProducerID: int64(kept.ID), OngoingTxnProducerEpoch: int16(kept.Epoch),
	}, nil
}

// authorizeProducer checks that the client may use its transactional ID, and two-phase commit if it asks for that. A
// client without a transactional ID needs IDEMPOTENT_WRITE on the cluster or WRITE on at least one topic.
func authorizeProducer(rc *request.Context, req *protocol.InitProducerIDV6Request) error {
	if req.TransactionalID != nil {
		id := request.TransactionalID(*req.TransactionalID)
		if err := rc.Authorize(kmsg.ACLOperationWrite, id); err != nil || !req.Enable2PC {
			return err
		}
		return rc.Authorize(acl.TwoPhaseCommit, id)
	}
	if rc.Allows(kmsg.ACLOperationIdempotentWrite, request.Cluster) ||
		rc.Authorize(kmsg.ACLOperationWrite, request.AnyTopic) == nil {
		return nil
	}
	return kerr.ClusterAuthorizationFailed
}
