package records

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/api/request"
	"moldau.dev/moldau/broker/internal/txn/txnstate"
	"moldau.dev/moldau/internal/kafka"
)

// IDBlock is a range [First, First+Size) of producer ids that the controller
// has set aside for this broker.
type IDBlock struct {
	First kafka.ProducerID
	Size  int32
}

// ProducerIDs hands out producer ids, each once in the life of the cluster, from
// blocks that the controller allocates (KIP-730).
type ProducerIDs struct {
	// Allocate asks the controller for a block.
	Allocate func(ctx context.Context) (IDBlock, error)

	// mu is a lock that can be waited for with a context: holding it means
	// having taken the one token. It is held while the controller is asked, so
	// that many producers that come at once share one block.
	once  sync.Once
	mu    chan struct{}
	block IDBlock
}

// Next returns a producer id that nobody else has. An id that is not used, for
// instance after a restart, is lost, not reused. While the controller has none,
// the error is COORDINATOR_LOAD_IN_PROGRESS, on which producers try again.
func (p *ProducerIDs) Next(ctx context.Context) (kafka.ProducerID, error) {
	p.once.Do(func() { p.mu = make(chan struct{}, 1) })
	select {
	case p.mu <- struct{}{}:
	case <-ctx.Done():
		return kafka.NoProducerID, kafka.Errorf(kerr.CoordinatorLoadInProgress, "no producer ids are at hand: %v", ctx.Err())
	}
	defer func() { <-p.mu }()
	if p.block.Size == 0 {
		block, err := p.Allocate(ctx)
		if err != nil {
			return kafka.NoProducerID, kafka.Errorf(kerr.CoordinatorLoadInProgress, "no producer ids are at hand: %v", err)
		}
		p.block = block
	}
	id := p.block.First
	p.block.First++
	p.block.Size--
	return id, nil
}

// InitProducerID returns an idempotent or transactional producer its id and epoch.
func (h *Handlers) InitProducerID(ctx context.Context, rc *request.Context, req *kmsg.InitProducerIDRequest) (*kmsg.InitProducerIDResponse, error) {
	err := authorizeProducer(rc, req)
	var p txnstate.Producer
	hasID, hasEpoch := req.ProducerID != int64(kafka.NoProducerID), req.ProducerEpoch != int16(kafka.NoProducerEpoch)
	switch {
	case err != nil:
	case req.Version >= 3 && hasID != hasEpoch:
		err = kerr.InvalidRequest
	case req.TransactionalID != nil:
		p, err = h.InitTransactions(ctx, rc.Transaction(*req.TransactionalID, req.ProducerID, req.ProducerEpoch), req.TransactionTimeoutMillis)
	default:
		if p.ID, err = h.ProducerIDs.Next(ctx); err != nil {
			h.Logger.Warn("A producer waits for its id", "error", err)
		}
	}
	if err != nil {
		return nil, rc.TransactionError(err)
	}
	resp := req.ResponseKind().(*kmsg.InitProducerIDResponse)
	resp.ProducerID, resp.ProducerEpoch = int64(p.ID), int16(p.Epoch)
	return resp, nil
}

// authorizeProducer refuses who may write nothing.
func authorizeProducer(rc *request.Context, req *kmsg.InitProducerIDRequest) error {
	if req.TransactionalID != nil {
		return rc.Authorize(kmsg.ACLOperationWrite, request.TransactionalID(*req.TransactionalID))
	}
	if rc.Allows(kmsg.ACLOperationIdempotentWrite, request.Cluster) || rc.Authorize(kmsg.ACLOperationWrite, request.AnyTopic) == nil {
		return nil
	}
	return kerr.ClusterAuthorizationFailed
}
