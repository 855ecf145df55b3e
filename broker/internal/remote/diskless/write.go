package diskless

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// These errors use NOT_ENOUGH_REPLICAS, because all producers retry it and know that nothing has been written.
var (
	errBufferFull = kafka.Errorf(kerr.NotEnoughReplicas,
		"Too many records are waiting for the object store. Retry later, and run 'moldau store status'.")
	errUploadFailed = kafka.Errorf(kerr.NotEnoughReplicas,
		"The batch cannot be written to the object store. Retry later, and run 'moldau store status'.")
	errTooLate = kafka.Errorf(kerr.NotEnoughReplicas,
		"The batch has reached the leader too long after its upload. Send it again.")
)

const (
	// writeOverhead is the memory in bytes that a waiting batch uses in addition to its own size.
	writeOverhead = 512
	// maxPause is the time for which a connection is not read after it has met a full buffer.
	maxPause = 500 * time.Millisecond
	// predecessorTTL is the time after which a producer is assumed to have given up a failed batch.
	predecessorTTL = time.Minute
	// maxUnconfirmed is the number of batches that an idempotent producer may have in flight for a partition.
	maxUnconfirmed = 5
)

// Write is a batch on its way to the leader's log.
type Write struct {
	Replica *replica.Replica
	// Batch must be a result of storage.Log.Validate. Admit copies it.
	Batch record.Batch
	// User names the user or connection whose share of the buffer the batch takes.
	User string
	// Acks is replica.AcksAll or replica.AcksNone.
	Acks  replica.Acks
	Proof producerstate.VerificationResult
	// ProofEpoch is the leader epoch that StartVerifications has returned for Proof, or kafka.NoLeaderEpoch.
	ProofEpoch kafka.LeaderEpoch
	// HasPredecessor is passed to producerstate.Append. Submit also sets it if an earlier write is unconfirmed.
	HasPredecessor bool

	// Appended and Err are the result. The caller must still wait for the acknowledgement of Appended. If the caller
	// sets Err before Submit, the batch is not written. Submit still records it, so that later batches cannot overtake
	// its retry.
	Appended replica.Appended
	Err      error

	leader   kafka.NodeID
	epoch    kafka.LeaderEpoch
	sequence sequence
	// buffered is the part of the buffer that the batch uses, in bytes.
	buffered int64
	done     func()
}

// sequence identifies a batch of an idempotent producer.
type sequence struct {
	producer kafka.ProducerID
	epoch    kafka.ProducerEpoch
	number   int32
	sentAt   time.Time
}

func (s sequence) follows(earlier sequence) bool {
	return s.producer == earlier.producer && s.epoch == earlier.epoch && s.number > earlier.number
}

// Session orders the writes of one client connection. The zero value is ready to use.
type Session struct {
	streams map[kafka.TopicPartition]*stream
}

// stream describes the writes of a Session to one partition.
type stream struct {
	// pending counts the writes between Submit and Settle.
	pending int
	// last is the object that the latest write has had to wait for, or nil.
	last *object
	// unconfirmed holds the latest producer's batches that are pending or must be retried, in ascending order.
	unconfirmed []sequence
	// forwards is true if the latest write was for another broker.
	forwards bool
}

// Takes reports whether a client's batch for a replica must go through Submit. session may be nil. isSameRack is true
// if the client has stated this broker's rack, so that it may write to a follower.
//
// After a topic has stopped being diskless, this includes the batches that must not overtake earlier ones, and those of
// clients that have not learned of the real leader yet.
func (s *Service) Takes(session *Session, r *replica.Replica, isSameRack bool) bool {
	if _, _, isLeader := r.Leadership(); !isLeader && !isSameRack {
		return false
	}
	if r.Log().Config().Tier.Diskless {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return session != nil && session.streams[r.TopicPartition()] != nil
}

// Admit copies a batch into the buffer, or sets w.Err if there is no room. The caller must pass the write to Submit in
// both cases. It must call Admit right after each validation, which can make a batch much larger.
func (s *Service) Admit(w *Write) {
	s.mu.Lock()
	hasRoom := s.pressureLocked(w.User) < 1
	if !w.Replica.Log().Config().Tier.Diskless {
		// Accept the batches of a topic that was switched back, even if a store outage has filled the buffer.
		hasRoom = s.buffered < 2*s.settings().BufferBytes
	}
	if hasRoom {
		s.chargeLocked(w, int64(len(w.Batch))+writeOverhead)
	} else {
		w.Batch, w.Err = w.Batch[:record.HeaderSize], errBufferFull
		s.rejected++
	}
	s.mu.Unlock()
	w.Batch = w.Batch.Clone()
}

// pressureLocked returns the back-pressure on a user, from 0 to 1. It is 0 while the user's bytes are at most the free
// bytes, and 1 when they are three times the free bytes. One user can therefore fill at most three quarters of the
// buffer.
func (s *Service) pressureLocked(user string) float64 {
	free := s.settings().BufferBytes - s.buffered
	if free <= 0 {
		return 1
	}
	return min(max(float64(s.shares[user]-free)/float64(2*free), 0), 1)
}

// chargeLocked sets the part of the buffer that a write uses.
func (s *Service) chargeLocked(w *Write, size int64) {
	s.buffered += size - w.buffered
	s.shares[w.User] += size - w.buffered
	w.buffered = size
	if s.shares[w.User] == 0 {
		delete(s.shares, w.User)
	}
}

// Submit sends the batches of one request to their leaders, after an upload if their topics are diskless. It does not
// wait for the store or the network. The calls for one session must be sequential.
//
// Submit calls done once, possibly before it returns, when every write has its result. The caller must then call
// Settle for each of them. It should not read the connection's next request for the returned time.
func (s *Service) Submit(session *Session, writes []*Write, isSameRack bool, done func()) (pause time.Duration) {
	var remaining atomic.Int64
	remaining.Store(int64(len(writes)))
	finish := func() {
		if remaining.Add(-1) == 0 {
			done()
		}
	}
	var size int64
	for _, w := range writes {
		w.done, size = finish, size+int64(len(w.Batch))
		leader, epoch, err := w.Replica.Destination(w.Acks)
		w.leader, w.epoch, w.Err = leader, epoch, cmp.Or(w.Err, err)
		isOwnProof := w.ProofEpoch == kafka.NoLeaderEpoch && leader == s.opts.NodeID
		if w.Batch.IsTransactional() && !isOwnProof && w.ProofEpoch != epoch {
			w.Err = kerr.NotLeaderForPartition // The new leader does not know the verification.
		}
	}

	var ready []*Write
	s.mu.Lock()
	s.produced += size
	if isSameRack {
		s.sameRack += size
	}
	for _, w := range writes {
		if !s.enqueueLocked(session.trackLocked(w), w) {
			ready = append(ready, w)
		}
	}
	s.scheduleLocked()
	pressure := s.pressureLocked(writes[0].User)
	s.mu.Unlock()

	s.dispatch(ready)
	return time.Duration(pressure * float64(maxPause))
}

// trackLocked adds a write to the stream of its partition, and returns that stream.
func (session *Session) trackLocked(w *Write) *stream {
	tp := w.Replica.TopicPartition()
	if session.streams == nil {
		session.streams = map[kafka.TopicPartition]*stream{}
	}
	if session.streams[tp] == nil {
		session.streams[tp] = new(stream)
	}
	st, now := session.streams[tp], time.Now()
	st.pending++
	if w.Batch.HasProducerID() {
		w.sequence = sequence{w.Batch.ProducerID(), w.Batch.ProducerEpoch(), w.Batch.BaseSequence(), now}
		st.unconfirmed = slices.DeleteFunc(st.unconfirmed, func(earlier sequence) bool {
			return !w.sequence.follows(earlier) || now.Sub(earlier.sentAt) > predecessorTTL
		})
		w.HasPredecessor = w.HasPredecessor || len(st.unconfirmed) > 0
		if len(st.unconfirmed) < maxUnconfirmed {
			st.unconfirmed = append(st.unconfirmed, w.sequence)
		}
	}
	return st
}

// enqueueLocked makes a write wait for an object. It returns false if the write has failed or need not wait.
func (s *Service) enqueueLocked(st *stream, w *Write) bool {
	uploads := w.Replica.Log().Config().Tier.Diskless && *s.suspended.Load() == ""
	waits := st.last != nil && !st.last.isDispatched
	st.forwards = w.leader != s.opts.NodeID
	switch {
	case w.Err != nil:
		return false
	case s.ctx.Err() != nil:
		w.Err = kerr.NotLeaderForPartition
		return false
	case uploads:
		st.last = s.addToObjectLocked(w)
	}
	if uploads || waits {
		st.last.waiting = append(st.last.waiting, w)
	}
	return uploads || waits
}

// complete frees the memory of writes that have their results, and reports those.
func (s *Service) complete(writes []*Write) {
	s.mu.Lock()
	for _, w := range writes {
		s.chargeLocked(w, 0)
	}
	s.mu.Unlock()
	for _, w := range writes {
		w.Batch = nil
		w.done()
	}
}

// Settle records the error with which the producer's request for a write ends, or nil.
func (s *Service) Settle(session *Session, w *Write, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	tp := w.Replica.TopicPartition()
	st := session.streams[tp]
	st.pending--
	st.unconfirmed = slices.DeleteFunc(st.unconfirmed, func(other sequence) bool {
		return w.sequence == other && !kerr.IsRetriable(err) || w.sequence.follows(other) && err == nil
	})
	if st.pending == 0 && len(st.unconfirmed) == 0 && !st.forwards {
		delete(session.streams, tp)
	}
}
