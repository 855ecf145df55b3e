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
	// ErrEnding says that the request can be decided when the markers of the last transaction are written.
	ErrEnding = fmt.Errorf("the last transaction is still ending: %w", kerr.ConcurrentTransactions)
	// ErrNeedsProducerID says that the request can be decided with a Request.FreshID.
	ErrNeedsProducerID = errors.New("a new producer id is needed")
)

// Request is what all requests about a transactional id have.
type Request struct {
	TransactionalID string
	// Producer is who the client takes itself for; a new one is coordinator.NoProducer.
	Producer
	Version Version
	// Connection is that of a V1 client.
	Connection producerstate.Connection
	// FreshID is a producer id that nobody has had, or nil.
	FreshID *kafka.ProducerID
}

// Decision is what becomes of a request. Its Result is written, or waited for, also beside an
// error: a refusal too rests on records.
type Decision struct {
	Result
	// Producer is who the client is from now on, after InitProducerID and EndTxn.
	Producer Producer
	Err      error
}

func refuse(err error) Decision { return Decision{Err: err} }

// later is for what tells the client nothing, and so needs nothing committed.
func later(err error) Decision { return Decision{Result: Result{Soft: true}, Err: err} }

// InitProducerID makes the client the id's one producer, with a new epoch. An open transaction is
// aborted first. A client that says who it was gets on only if nobody has taken its place (KIP-360).
//
// Differs from Kafka: one that has been fenced cannot abort its successor's transaction by trying.
func (s *Shard) InitProducerID(now time.Time, req Request, timeoutMs int32) Decision {
	id, t := req.TransactionalID, s.transactions[req.TransactionalID]
	if t == nil {
		if req.FreshID == nil {
			return later(ErrNeedsProducerID)
		}
		t = &Transaction{Producer: Producer{ID: *req.FreshID, Epoch: kafka.NoProducerEpoch}, NextID: kafka.NoProducerID}
		req.Producer = coordinator.NoProducer // Whoever it was has expired.
	}
	owner := req.Producer == coordinator.NoProducer || req.Producer == t.Producer
	again := t.State != Ongoing && req.Epoch == t.previousEpoch && t.follows(req.Producer)
	switch {
	case t.ending():
		return later(ErrEnding)
	case !owner && !again:
		return refuse(kerr.ProducerFenced)
	case t.State == Ongoing:
		return Decision{Result: s.fence(now, id, t), Err: ErrEnding}
	}
	next := t.to(Empty, now.UnixMilli())
	next.TimeoutMs, next.StartMs, next.previousEpoch = timeoutMs, -1, req.Epoch
	switch {
	case again && t.Epoch <= lastEpoch:
		next.PreviousID = req.ID // This answer too may be lost.
	case t.Epoch < lastEpoch:
		next.Epoch++
	case req.FreshID == nil:
		return later(ErrNeedsProducerID)
	default:
		next.Producer = Producer{ID: *req.FreshID}
	}
	return Decision{Result: s.write(id, next), Producer: next.Producer}
}

// AddPartitions adds partitions to the producer's transaction, which begins with the first.
func (s *Shard) AddPartitions(now time.Time, req Request, partitions []kafka.TopicPartition) Decision {
	t, refusal := s.Owned(req)
	if t == nil {
		return refusal
	}
	if req.Version == V1 {
		var sender producerstate.Sender
		sender.Trust(req.Connection)
		s.senders[req.TransactionalID] = sender
	}
	if t.State == Ongoing && !slices.ContainsFunc(partitions, func(tp kafka.TopicPartition) bool { return !t.Has(tp) }) {
		return Decision{}
	}
	next := t.to(Ongoing, now.UnixMilli())
	next.Partitions, next.Version = Sorted(slices.Concat(t.Partitions, partitions)), req.Version
	if t.State != Ongoing {
		next.StartMs = next.UpdateMs
	}
	return Decision{Result: s.write(req.TransactionalID, next)}
}

// Owned returns the state of the id if the request is its producer's, and no transaction is ending;
// otherwise nil and the refusal.
func (s *Shard) Owned(req Request) (*Transaction, Decision) {
	switch t := s.transactions[req.TransactionalID]; {
	case t != nil && t.ending():
		return nil, later(ErrEnding)
	case t == nil || t.ID != req.ID:
		return nil, refuse(kerr.InvalidProducerIDMapping)
	case t.Epoch != req.Epoch || t.Epoch > lastEpoch:
		return nil, refuse(kerr.ProducerFenced)
	default:
		return t, Decision{}
	}
}

// Outcome is how a transaction ends.
type Outcome bool

// The outcomes.
const (
	Abort  Outcome = false
	Commit Outcome = true
)

// EndTxn decides the producer's transaction. The answer does not wait for the markers.
func (s *Shard) EndTxn(now time.Time, req Request, outcome Outcome) Decision {
	id := req.TransactionalID
	if t := s.transactions[id]; t != nil && t.endedBy(req) {
		return s.endAgain(now, req, t, outcome)
	}
	t, refusal := s.Owned(req)
	switch {
	case t == nil:
		return refusal
	case t.State != Ongoing && (req.Version == V1 || outcome == Commit):
		// A V2 client cannot know whether a write that failed has begun a transaction, so it may abort none.
		return refuse(kerr.InvalidTxnState)
	case req.Version == V1 && !s.admit(now, req, t):
		return later(kerr.ConcurrentTransactions)
	}
	next := t.decided(now, outcome, req.Version)
	if next.Epoch > lastEpoch {
		if req.FreshID == nil {
			return later(ErrNeedsProducerID)
		}
		next.NextID = *req.FreshID
	}
	return Decision{Result: s.write(id, next), Producer: next.successor()}
}

// endedBy reports whether an EndTxn is about the transaction that is complete.
func (t *Transaction) endedBy(req Request) bool {
	if req.Version == V1 {
		return t.complete() && t.Producer == req.Producer
	}
	return t.complete() && t.Version >= V2 && t.follows(req.Producer) // In V1 the epoch before is a fenced producer's.
}

// endAgain answers a client that has missed the end of its transaction.
func (s *Shard) endAgain(now time.Time, req Request, t *Transaction, outcome Outcome) Decision {
	switch {
	case outcome != (t.State == CompleteCommit):
		return refuse(kerr.InvalidTxnState)
	case t.Epoch <= lastEpoch:
		return Decision{Producer: t.Producer}
	case req.FreshID == nil: // A time-out has used up the epochs.
		return later(ErrNeedsProducerID)
	}
	next := t.to(t.State, now.UnixMilli())
	next.Producer = Producer{ID: *req.FreshID}
	return Decision{Result: s.write(req.TransactionalID, next), Producer: next.Producer}
}

// admit reports whether an EndTxn is certainly meant for the transaction that is open now.
func (s *Shard) admit(now time.Time, req Request, t *Transaction) bool {
	if req.Connection.OpenedMs > t.StartMs {
		return true
	}
	sender := s.senders[req.TransactionalID]
	admitted := sender.Admit(req.Connection, now.UnixMilli())
	s.senders[req.TransactionalID] = sender
	return admitted
}

// fence aborts an open transaction against its producer's will. It takes no new producer id when the
// epochs are used up: a time-out must not depend on the controller.
func (s *Shard) fence(now time.Time, id string, t *Transaction) Result {
	next := t.decided(now, Abort, V2)
	if s.level < int16(V2) {
		next.Version, next.previousEpoch = V1, kafka.NoProducerEpoch
	}
	return s.write(id, next)
}

func (t *Transaction) decided(now time.Time, outcome Outcome, version Version) *Transaction {
	next := t.to(PrepareAbort, now.UnixMilli())
	if outcome == Commit {
		next.State = PrepareCommit
	}
	if t.State != Ongoing {
		next.StartMs = next.UpdateMs
	}
	if next.Version = version; version == V2 {
		next.Epoch, next.previousEpoch = Fencing(t.Epoch), t.Epoch
	}
	return next
}

// Fencing returns the epoch of a marker after which a producer of that epoch cannot write.
func Fencing(epoch kafka.ProducerEpoch) kafka.ProducerEpoch { return min(epoch, lastEpoch) + 1 }
