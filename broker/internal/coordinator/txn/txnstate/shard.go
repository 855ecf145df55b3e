package txnstate

import (
	"iter"
	"log/slog"
	"maps"
	"time"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// Result holds the records that a Shard operation wants to write.
type Result = coordinator.Result[Record]

// Options configures a Shard. All fields are required.
type Options struct {
	coordinator.Env
	IDExpiration              time.Duration // transactional.id.expiration.ms
	IDExpirationCheckInterval time.Duration // transaction.remove.expired.transaction.cleanup.interval.ms
	// SendMarkers starts delivering the markers of a prepared transaction, and must not block. The delivery must retry
	// until all markers are written, and then call MarkersWritten.
	SendMarkers func(id string, t *Transaction)
	Logger      *slog.Logger
}

// Shard is the state machine of one partition of __transaction_state. It implements coordinator.Shard.
type Shard struct {
	opts Options
	// featureLevel is the cluster's transaction.version.
	featureLevel int16

	// transactions is the persistent state, by transactional ID.
	transactions map[string]*Transaction

	// markers and senders exist only in memory, and are keyed by transactional ID. markers tracks the marker delivery
	// of prepared transactions. senders tracks the connections of producers that have an open transaction in protocol
	// version 1.
	markers map[string]markerDelivery
	senders map[string]txnSender
}

// txnSender tracks the connection of a producer during one transaction.
type txnSender struct {
	producerstate.Sender
	// addedAt is the time of the last AddPartitionsToTxn request. It is zero after a failover of the coordinator.
	addedAt time.Time
}

// markerDelivery tracks the sending of a transaction's commit or abort markers. written is set once all partitions have
// written them.
type markerDelivery struct {
	of      *Transaction
	written bool
}

const (
	// transactionTimer fires when a transaction times out or its next state transition must be attempted.
	transactionTimer coordinator.TimerKind = iota
	// expirationTimer fires periodically to remove unused transactional IDs.
	expirationTimer
)

// retryBackoff is the delay before the coordinator retries a failed write.
const retryBackoff = 250 * time.Millisecond

// NewShard returns an empty shard.
func NewShard(opts Options) *Shard {
	return &Shard{
		opts:         opts,
		transactions: map[string]*Transaction{},
		markers:      map[string]markerDelivery{},
		senders:      map[string]txnSender{},
	}
}

// Replay implements coordinator.Shard.
func (s *Shard) Replay(_ kafka.Offset, _ Producer, r Record) {
	if r.Transaction == nil {
		coordinator.Delete(s.opts.Journal, s.transactions, r.TransactionalID)
		return
	}
	coordinator.Set(s.opts.Journal, s.transactions, r.TransactionalID, r.Transaction)
}

// ReplayEndTransaction implements coordinator.Shard. It does nothing, because __transaction_state has no transactional
// records.
func (*Shard) ReplayEndTransaction(Producer, bool) {}

// Loaded implements coordinator.Shard. It resumes the transactions that the previous coordinator left unfinished.
func (s *Shard) Loaded(now time.Time) {
	s.opts.Timers.Set(coordinator.TimerKey{Kind: expirationTimer}, now, s.opts.IDExpirationCheckInterval)
	for _, id := range s.matchingIDs(func(t *Transaction) bool { return t.State == Ongoing || t.isEnding() }) {
		s.updateTimer(now, id, 0)
	}
}

// Follow implements coordinator.Shard. A change of transaction.version does not affect open transactions, because each
// request indicates its own protocol version.
func (s *Shard) Follow(_ time.Time, _ []metadata.TopicChange, image *metadata.Image) Result {
	s.featureLevel = image.Feature(metadata.FeatureTransactionVersion)
	return Result{Soft: true}
}

// Get returns the state of a transactional ID, or nil if the ID is unknown.
func (s *Shard) Get(id string) *Transaction { return s.transactions[id] }

// All returns all transactional IDs and their states, in unspecified order.
func (s *Shard) All() iter.Seq2[string, *Transaction] { return maps.All(s.transactions) }

// Expire implements coordinator.Shard.
//
// Differs from Kafka: a transaction is aborted exactly at its timeout. Kafka aborts it up to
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
	case t.State == Ongoing && !t.IsTwoPhase() && (timeLeft(now, t) <= 0 || now.UnixMilli() < t.StartMs):
		// Abort a transaction that has timed out. Treat a start time in the future as a timeout too, because it comes
		// from a wrong clock.
		s.opts.Logger.Info("Rolling back an ongoing transaction due to timeout",
			"transactional.id", id, "transaction.timeout.ms", t.TimeoutMs)
		return s.fence(now, id, t)
	case s.markers[id] == markerDelivery{of: t, written: true}:
		return s.MarkersWritten(now, id, t)
	default:
		// Send the transaction markers only after the PrepareCommit or PrepareAbort record is committed. The record may
		// still be uncommitted if it was just loaded from the log or if its write timed out.
		return Result{Done: s.whenCommitted(id, t)}
	}
}

// MarkersWritten completes a transaction that was passed to Options.SendMarkers, once all its markers have been
// written.
func (s *Shard) MarkersWritten(now time.Time, id string, t *Transaction) Result {
	if s.transactions[id] != t {
		// Ignore a marker delivery that started before this __transaction_state partition was reloaded.
		return Result{Soft: true}
	}
	s.markers[id] = markerDelivery{of: t, written: true}
	next := t.transitionTo(CompleteAbort, now.UnixMilli())
	if t.State == PrepareCommit {
		next.State = CompleteCommit
	}
	next.Producer = t.successor()
	next.NextID = kafka.NoProducerID
	next.NextEpoch = kafka.NoProducerEpoch
	if t.isKept() {
		// Remember the producer ID of the client that ended the transaction, because it may repeat its EndTxn request.
		next.PreviousID = t.PreviousID
		if t.State == PrepareCommit {
			next.lastKept = &keptCommit{t.LastKeptCommit(), t.Partitions}
		}
	}
	next.Partitions = nil
	return s.write(id, next)
}

// Unloaded implements coordinator.Shard. It does nothing, because the shard holds no pending requests.
func (*Shard) Unloaded(time.Time, error) {}

func (s *Shard) write(id string, t *Transaction) Result {
	r := Record{TransactionalID: id, Transaction: t}
	if s.featureLevel >= 1 || t.Version >= V2 || t.isKept() || t.lastKept != nil {
		// Use record version 1, because version 0 cannot store the fields that transaction protocol version 2 and a
		// kept transaction need after a failover.
		r.ValueVersion = 1
	}
	result := Result{Records: []Record{r}, Done: s.whenCommitted(id, t)}
	if t.State == Ongoing && !t.isKept() {
		// Reserve room in the batch size limit for the larger record that ends the transaction. Otherwise a transaction
		// with many partitions might be unable to end. The record of a kept transaction uses a part of that room.
		result.Reserve = maxGrowth
	}
	return result
}

// whenCommitted returns the callback for the write of t to __transaction_state. After a successful write, the callback
// sends the markers if the transaction is ending. After a failed write, it schedules a retry.
func (s *Shard) whenCommitted(id string, t *Transaction) func(time.Time, error) {
	return func(now time.Time, err error) {
		if err != nil {
			s.updateTimer(now, id, retryBackoff)
			return
		}
		if t.isEnding() && s.transactions[id] == t && s.markers[id].of != t {
			s.markers[id] = markerDelivery{of: t}
			s.opts.SendMarkers(id, t)
		}
		s.updateTimer(now, id, 0)
	}
}

// updateTimer sets or cancels the transactional ID's timer according to its state. If no transaction is in progress, it
// also drops the ID's in-memory bookkeeping, such as the status of marker delivery.
func (s *Shard) updateTimer(now time.Time, id string, atLeast time.Duration) {
	key := coordinator.TimerKey{ID: id, Kind: transactionTimer}
	switch t := s.transactions[id]; {
	case t == nil || t.State == Empty || t.isComplete():
		delete(s.markers, id)
		delete(s.senders, id)
		s.opts.Timers.Cancel(key)
	case t.State == Ongoing && t.IsTwoPhase():
		s.opts.Timers.Cancel(key)
	case t.State == Ongoing:
		s.opts.Timers.Set(key, now, max(timeLeft(now, t), atLeast))
	case s.markers[id] == markerDelivery{of: t}:
		s.opts.Timers.Cancel(key)
	default:
		s.opts.Timers.Set(key, now, atLeast)
	}
}

// timeLeft returns the time until the transaction times out. The result never exceeds the timeout, even if a wrong
// clock put the start time in the future.
func timeLeft(now time.Time, t *Transaction) time.Duration {
	return time.UnixMilli(min(t.StartMs, now.UnixMilli()) + int64(t.TimeoutMs)).Sub(now)
}

func (s *Shard) expireIDs(now time.Time) (r Result) {
	before := now.Add(-s.opts.IDExpiration).UnixMilli()
	for _, id := range s.matchingIDs(func(t *Transaction) bool {
		return (t.State == Empty || t.isComplete()) && t.UpdateMs <= before
	}) {
		r.Records = append(r.Records, Record{TransactionalID: id})
	}
	return r
}

// matchingIDs returns the matching transactional IDs, sorted so that runs are reproducible.
func (s *Shard) matchingIDs(matches func(*Transaction) bool) (ids []string) {
	for id, t := range s.transactions {
		if matches(t) {
			ids = append(ids, id)
		}
	}
	sorts.Sort(ids)
	return ids
}
