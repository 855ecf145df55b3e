package txnstate

import (
	"iter"
	"log/slog"
	"maps"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
)

// Result is what a Shard has decided.
type Result = coordinator.Result[Record]

// Options configures a Shard. All fields are required.
type Options struct {
	coordinator.Env
	IDExpiration              time.Duration // transactional.id.expiration.ms
	IDExpirationCheckInterval time.Duration // transaction.remove.expired.transaction.cleanup.interval.ms
	// SendMarkers has the markers of a decided transaction written, however long that takes, and
	// then MarkersWritten called. It must not block.
	SendMarkers func(id string, t *Transaction)
	Logger      *slog.Logger
}

// Shard is the state machine of one partition of __transaction_state. See coordinator.Shard for
// who calls it.
type Shard struct {
	opts Options
	// level is the cluster's transaction.version.
	level int16

	// transactions is what the log says, by transactional id.
	transactions map[string]*Transaction

	// Soft state: how far the markers of decided transactions are, and where the V1 producers of
	// open ones.
	markers map[string]markers
	senders map[string]producerstate.Sender
}

// markers says that those of a transaction were sent.
type markers struct {
	of      *Transaction
	written bool
}

const (
	// transactionTimer is when the coordinator itself has to move an id's transaction on.
	transactionTimer coordinator.TimerKind = iota
	// expirationTimer is when unused ids are looked for.
	expirationTimer
)

// retryBackoff is when the coordinator tries again what it could not write.
const retryBackoff = 250 * time.Millisecond

// NewShard returns an empty shard.
func NewShard(opts Options) *Shard {
	return &Shard{opts: opts, transactions: map[string]*Transaction{}, markers: map[string]markers{}, senders: map[string]producerstate.Sender{}}
}

// Replay is coordinator.Shard's.
func (s *Shard) Replay(_ kafka.Offset, _ Producer, r Record) {
	if r.Transaction == nil {
		coordinator.Delete(s.opts.Journal, s.transactions, r.TransactionalID)
		return
	}
	coordinator.Set(s.opts.Journal, s.transactions, r.TransactionalID, r.Transaction)
}

// ReplayEndTransaction is coordinator.Shard's. No transaction writes to this log.
func (*Shard) ReplayEndTransaction(Producer, bool) {}

// Loaded is coordinator.Shard's: it takes up what the coordinator before has left.
func (s *Shard) Loaded(now time.Time) {
	s.opts.Timers.Set(coordinator.TimerKey{Kind: expirationTimer}, now, s.opts.IDExpirationCheckInterval)
	for _, id := range s.where(func(t *Transaction) bool { return t.State == Ongoing || t.ending() }) {
		s.watch(now, id, 0)
	}
}

// Follow is coordinator.Shard's. Open transactions need not care for a new transaction.version:
// each request says which protocol it speaks.
func (s *Shard) Follow(_ time.Time, _ []metadata.TopicChange, image *metadata.Image) Result {
	s.level = image.Feature(metadata.FeatureTransactionVersion)
	return Result{Soft: true}
}

// Get returns the state of a transactional id, nil if it is not known.
func (s *Shard) Get(id string) *Transaction { return s.transactions[id] }

// All returns every transactional id, in no order.
func (s *Shard) All() iter.Seq2[string, *Transaction] { return maps.All(s.transactions) }

// Expire is coordinator.Shard's.
//
// Differs from Kafka: a transaction is aborted at its time-out, not up to
// transaction.abort.timed.out.transaction.cleanup.interval.ms later.
func (s *Shard) Expire(now time.Time, key coordinator.TimerKey) Result {
	if key.Kind == expirationTimer {
		s.opts.Timers.Set(key, now, s.opts.IDExpirationCheckInterval)
		return s.expireIDs(now)
	}
	id, t := key.ID, s.transactions[key.ID]
	switch {
	case t == nil:
		return Result{Soft: true}
	case t.State == Ongoing && (timeLeft(now, t) <= 0 || now.UnixMilli() < t.StartMs): // See timeLeft.
		s.opts.Logger.Info("Rolling back an ongoing transaction due to timeout", "transactional.id", id, "transaction.timeout.ms", t.TimeoutMs)
		return s.fence(now, id, t)
	case s.markers[id] == markers{of: t, written: true}:
		return s.MarkersWritten(now, id, t)
	default:
		// A decision that was loaded, or whose write has timed out, may not be committed yet.
		return Result{Done: s.whenCommitted(id, t)}
	}
}

// MarkersWritten completes the transaction that was given to SendMarkers.
func (s *Shard) MarkersWritten(now time.Time, id string, t *Transaction) Result {
	if s.transactions[id] != t {
		return Result{Soft: true} // It was another shard's: this one was loaded since.
	}
	s.markers[id] = markers{of: t, written: true}
	next := t.to(CompleteAbort, now.UnixMilli())
	if t.State == PrepareCommit {
		next.State = CompleteCommit
	}
	next.Producer, next.NextID, next.Partitions = t.successor(), kafka.NoProducerID, nil
	return s.write(id, next)
}

// Unloaded is coordinator.Shard's. Nobody waits in the core.
func (*Shard) Unloaded(time.Time, error) {}

func (s *Shard) write(id string, t *Transaction) Result {
	r := Record{TransactionalID: id, Transaction: t}
	if s.level >= 1 || t.Version >= V2 { // Version 0 would lose what V2 needs after a failover.
		r.ValueVersion = 1
	}
	result := Result{Records: []Record{r}, Done: s.whenCommitted(id, t)}
	if t.State == Ongoing { // Or the transaction might never end.
		result.Reserve = maxGrowth
	}
	return result
}

// whenCommitted gives what follows the write of t, whatever has become of it.
func (s *Shard) whenCommitted(id string, t *Transaction) func(time.Time, error) {
	return func(now time.Time, err error) {
		if err != nil {
			s.watch(now, id, retryBackoff)
			return
		}
		if t.ending() && s.transactions[id] == t && s.markers[id].of != t {
			s.markers[id] = markers{of: t}
			s.opts.SendMarkers(id, t)
		}
		s.watch(now, id, 0)
	}
}

// watch sets the id's timer for what its state needs next, and drops the soft state that it does not need.
func (s *Shard) watch(now time.Time, id string, atLeast time.Duration) {
	key := coordinator.TimerKey{ID: id, Kind: transactionTimer}
	switch t := s.transactions[id]; {
	case t == nil || t.State == Empty || t.complete():
		delete(s.markers, id)
		delete(s.senders, id)
		s.opts.Timers.Cancel(key)
	case t.State == Ongoing:
		s.opts.Timers.Set(key, now, max(timeLeft(now, t), atLeast))
	case s.markers[id] == markers{of: t}:
		s.opts.Timers.Cancel(key)
	default:
		s.opts.Timers.Set(key, now, atLeast)
	}
}

// timeLeft is at most the time-out. A start that still lies ahead after that is of a clock that was wrong.
func timeLeft(now time.Time, t *Transaction) time.Duration {
	return time.UnixMilli(min(t.StartMs, now.UnixMilli()) + int64(t.TimeoutMs)).Sub(now)
}

func (s *Shard) expireIDs(now time.Time) (r Result) {
	before := now.Add(-s.opts.IDExpiration).UnixMilli()
	for _, id := range s.where(func(t *Transaction) bool { return (t.State == Empty || t.complete()) && t.UpdateMs <= before }) {
		r.Records = append(r.Records, Record{TransactionalID: id})
	}
	return r
}

// where gives ids in an order that makes runs reproducible.
func (s *Shard) where(matches func(*Transaction) bool) (ids []string) {
	for id, t := range s.transactions {
		if matches(t) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}
