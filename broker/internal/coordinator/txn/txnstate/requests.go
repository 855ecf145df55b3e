package txnstate

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

var (
	// ErrEnding indicates that the previous transaction is still being committed or aborted. The request must be
	// retried after its markers are written.
	ErrEnding = fmt.Errorf("the last transaction is still ending: %w", kerr.ConcurrentTransactions)
	// ErrNeedsProducerID indicates that the request must be retried with Request.NewProducerID set.
	ErrNeedsProducerID = errors.New("a new producer id is needed")
)

// Request holds the fields common to all requests for a transactional ID.
type Request struct {
	TransactionalID string
	// Producer is the producer ID and epoch that the client sent. A new client sends coordinator.NoProducer.
	Producer
	Version Version
	// Connection identifies the network connection on which the request arrived. It is used only in transaction
	// protocol version 1.
	Connection producerstate.Connection
	// NewProducerID is an unused producer ID that the shard may assign to the client. It may be nil, in which case a
	// request that needs one fails with ErrNeedsProducerID.
	NewProducerID *kafka.ProducerID
}

// Decision is the outcome of a request. The caller must pass Result to the coordinator runtime even if Err is set,
// because a rejection may be based on records that are not committed yet.
type Decision struct {
	Result
	// Producer is the client's producer ID and epoch after InitProducerID or EndTxn.
	Producer Producer
	// Kept is the producer ID and epoch of the open transaction that KeepPrepared has kept, or nil.
	Kept *Producer
	Err  error
}

func reject(err error) Decision { return Decision{Err: err} }

// retryLater returns a retriable error. The response does not depend on the shard's state, so it need not wait for
// pending records to be committed.
func retryLater(err error) Decision { return Decision{Result: Result{Soft: true}, Err: err} }

// InitProducerID makes the client the only producer of the transactional ID and assigns a new epoch. It first aborts
// any open transaction. If the client sends its previous producer ID and epoch, the request succeeds only if no other
// producer has replaced it (KIP-360).
//
// Differs from Kafka: a fenced producer cannot abort its successor's transaction by calling InitProducerId.
func (s *Shard) InitProducerID(now time.Time, req Request, timeoutMs int32) Decision {
	id, t := req.TransactionalID, s.transactions[req.TransactionalID]
	if t == nil {
		if req.NewProducerID == nil {
			return retryLater(ErrNeedsProducerID)
		}
		t = &Transaction{
			Producer: Producer{ID: *req.NewProducerID, Epoch: kafka.NoProducerEpoch},
			NextID:   kafka.NoProducerID, NextEpoch: kafka.NoProducerEpoch,
		}
		// The transactional ID has expired, so treat the client as a new producer.
		req.Producer = coordinator.NoProducer
	}
	isOwner := req.Producer == coordinator.NoProducer || req.Producer == t.owner()
	isRetry := t.State != Ongoing && req.Epoch == t.previousEpoch && t.follows(req.Producer)
	switch {
	case t.isEnding():
		return retryLater(ErrEnding)
	case !isOwner && !isRetry:
		return reject(kerr.ProducerFenced)
	case t.State == Ongoing:
		return Decision{Result: s.fence(now, id, t), Err: ErrEnding}
	}
	next := t.transitionTo(Empty, now.UnixMilli())
	next.TimeoutMs = timeoutMs
	next.StartMs = -1
	next.previousEpoch = req.Epoch
	switch {
	case isRetry && t.Epoch <= lastEpoch:
		// This request is a retry. Remember the producer ID that it carries, so that a further retry is also accepted
		// if this response is lost too.
		next.PreviousID = req.ID
	case t.Epoch < lastEpoch:
		next.Epoch++
	case req.NewProducerID == nil:
		return retryLater(ErrNeedsProducerID)
	default:
		next.Producer = Producer{ID: *req.NewProducerID}
	}
	return Decision{Result: s.write(id, next), Producer: next.Producer}
}

// KeepPrepared is like InitProducerID, but keeps an open transaction, so that the client can commit or abort it
// (KIP-939).
//
// The transaction retains its producer ID and epoch, because its records carry them and the application has stored
// them to recognize it. The client gets the next epoch, which is stored in NextID and NextEpoch. That fences the
// producer that wrote the records, and every client that kept the transaction earlier.
//
// Differs from Kafka: InitProducerId with KeepPreparedTxn keeps the open transaction, as KIP-939 specifies, if
// transaction.two.phase.commit.enable is true. Kafka 4.4 responds with UNSUPPORTED_VERSION, so an application that
// restarts cannot commit the transaction that it has prepared.
func (s *Shard) KeepPrepared(now time.Time, req Request, timeoutMs int32) Decision {
	t := s.transactions[req.TransactionalID]
	if t == nil || t.State != Ongoing {
		return s.InitProducerID(now, req, timeoutMs)
	}
	next, owner := t.transitionTo(Ongoing, now.UnixMilli()), t.owner()
	next.TimeoutMs = timeoutMs
	switch {
	case req.Producer != coordinator.NoProducer && req.Producer != owner:
		return reject(kerr.ProducerFenced)
	case t.IsTwoPhase() && !next.IsTwoPhase():
		// A timeout could abort a transaction that the application has decided to commit.
		return reject(kerr.InvalidTxnState)
	case owner.Epoch < lastEpoch:
		next.NextID = owner.ID
		next.NextEpoch = owner.Epoch + 1
	case req.NewProducerID == nil:
		return retryLater(ErrNeedsProducerID)
	default:
		next.NextID = *req.NewProducerID
		next.NextEpoch = 0
	}
	return Decision{Result: s.write(req.TransactionalID, next), Producer: next.owner(), Kept: &next.Producer}
}

// AddPartitions adds partitions to the producer's transaction. Adding the first partition starts the transaction.
func (s *Shard) AddPartitions(now time.Time, req Request, partitions []kafka.TopicPartition) Decision {
	t, rejection := s.CheckProducer(req)
	if t == nil {
		return rejection
	}
	if req.Version == V1 {
		sender := txnSender{addedAt: now}
		sender.Trust(req.Connection)
		s.senders[req.TransactionalID] = sender
	}
	if t.State == Ongoing &&
		!slices.ContainsFunc(partitions, func(tp kafka.TopicPartition) bool { return !t.Has(tp) }) {
		return Decision{}
	}
	next := t.transitionTo(Ongoing, now.UnixMilli())
	next.Partitions = SortAndDedup(slices.Concat(t.Partitions, partitions))
	next.Version = req.Version
	if t.State != Ongoing {
		next.StartMs = next.UpdateMs
	}
	return Decision{Result: s.write(req.TransactionalID, next)}
}

// CheckProducer returns the state of the transactional ID if the request comes from its current producer and that
// producer may write. Otherwise it returns nil and the rejection.
func (s *Shard) CheckProducer(req Request) (*Transaction, Decision) {
	t, rejection := s.checkOwner(req)
	if t != nil && t.isKept() {
		// A kept transaction can only be committed or aborted.
		return nil, reject(kerr.InvalidTxnState)
	}
	return t, rejection
}

// checkOwner returns the state of the transactional ID if the request comes from its current producer and no
// transaction is ending. Otherwise it returns nil and the rejection.
func (s *Shard) checkOwner(req Request) (*Transaction, Decision) {
	switch t := s.transactions[req.TransactionalID]; {
	case t != nil && t.isEnding():
		return nil, retryLater(ErrEnding)
	case t == nil, t.ID != req.ID && t.owner().ID != req.ID:
		return nil, reject(kerr.InvalidProducerIDMapping)
	case t.owner() != req.Producer || req.Epoch > lastEpoch:
		return nil, reject(kerr.ProducerFenced)
	default:
		return t, Decision{}
	}
}

// Outcome indicates whether a transaction commits or aborts.
type Outcome bool

// These are the possible outcomes of a transaction.
const (
	Abort  Outcome = false
	Commit Outcome = true
)

// EndTxn commits or aborts the producer's transaction. The response does not wait for the markers.
func (s *Shard) EndTxn(now time.Time, req Request, outcome Outcome) Decision {
	id := req.TransactionalID
	if t := s.transactions[id]; t != nil && t.wasEndedBy(req) {
		return s.handleRepeatedEndTxn(now, req, t, outcome)
	}
	t, rejection := s.checkOwner(req)
	switch {
	case t == nil:
		return rejection
	case t.State != Ongoing && (req.Version == V1 || outcome == Commit):
		// If no transaction is open, accept only an abort with transaction protocol version 2. A version 2 client
		// cannot know whether its failed Produce request started a transaction.
		return reject(kerr.InvalidTxnState)
	case req.Version == V1 && !s.belongsToOpenTxn(now, req, t):
		return retryLater(kerr.ConcurrentTransactions)
	}
	next := t.prepared(now, outcome, req.Version)
	if next.successor().Epoch > lastEpoch {
		if req.NewProducerID == nil {
			return retryLater(ErrNeedsProducerID)
		}
		next.NextID = *req.NewProducerID
		if next.isKept() {
			next.NextEpoch = 0
		}
	}
	return Decision{Result: s.write(id, next), Producer: next.successor()}
}

// wasEndedBy reports whether t has completed and req is a retry of the EndTxn request that ended it.
func (t *Transaction) wasEndedBy(req Request) bool {
	if req.Version == V1 {
		return t.isComplete() && t.Producer == req.Producer
	}
	// Accept the previous producer epoch only if the transaction used protocol version 2 (KIP-890). In version 1, that
	// epoch belongs to a fenced producer.
	return t.isComplete() && t.Version >= V2 && t.follows(req.Producer)
}

// handleRepeatedEndTxn handles EndTxn from a client that does not know that its transaction has already completed.
func (s *Shard) handleRepeatedEndTxn(now time.Time, req Request, t *Transaction, outcome Outcome) Decision {
	switch {
	case outcome != (t.State == CompleteCommit):
		return reject(kerr.InvalidTxnState)
	case t.Epoch <= lastEpoch:
		return Decision{Producer: t.Producer}
	case req.NewProducerID == nil:
		// The client needs a new producer ID, because the abort after the transaction timeout used up the last producer
		// epoch.
		return retryLater(ErrNeedsProducerID)
	}
	next := t.transitionTo(t.State, now.UnixMilli())
	next.Producer = Producer{ID: *req.NewProducerID}
	return Decision{Result: s.write(req.TransactionalID, next), Producer: next.Producer}
}

// belongsToOpenTxn reports whether an EndTxn request of transaction protocol version 1 certainly belongs to the open
// transaction, and is not a delayed request for an earlier one.
func (s *Shard) belongsToOpenTxn(now time.Time, req Request, t *Transaction) bool {
	if req.Connection.OpenedMs > t.StartMs {
		return true
	}
	sender := s.senders[req.TransactionalID]
	// A fast client can open a connection within the millisecond in which the transaction started.
	if !sender.addedAt.IsZero() && req.Connection.OpenedAfter(sender.addedAt) {
		return true
	}
	admitted := sender.Admit(req.Connection, now.UnixMilli())
	s.senders[req.TransactionalID] = sender
	return admitted
}

// fence aborts an open transaction and bumps the epoch to fence its producer. Even if the epochs are exhausted, it does
// not allocate a new producer ID. That may need the controller, and aborting a timed-out transaction must work without
// it.
func (s *Shard) fence(now time.Time, id string, t *Transaction) Result {
	next := t.prepared(now, Abort, V2)
	if s.featureLevel < int16(V2) {
		next.Version = V1
		next.previousEpoch = kafka.NoProducerEpoch
	}
	return s.write(id, next)
}

func (t *Transaction) prepared(now time.Time, outcome Outcome, version Version) *Transaction {
	next := t.transitionTo(PrepareAbort, now.UnixMilli())
	if outcome == Commit {
		next.State = PrepareCommit
	}
	if t.State != Ongoing {
		next.StartMs = next.UpdateMs
	}
	next.Version = version
	switch {
	case t.isKept():
		// The markers fence the producer that wrote the records. The owner's epoch advances separately.
		next.Epoch = FencingEpoch(t.Epoch)
		next.PreviousID = t.NextID
		next.previousEpoch = kafka.NoProducerEpoch
		if version == V2 {
			next.previousEpoch = t.NextEpoch
			next.NextEpoch = FencingEpoch(t.NextEpoch)
		}
	case version == V2:
		next.previousEpoch = t.Epoch
		next.Epoch = FencingEpoch(t.Epoch)
	}
	return next
}

// FencingEpoch returns the marker epoch that fences a producer with the given epoch.
func FencingEpoch(epoch kafka.ProducerEpoch) kafka.ProducerEpoch { return min(epoch, lastEpoch) + 1 }
