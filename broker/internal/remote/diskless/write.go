package diskless

import (
	"cmp"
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
	// HasPredecessor is passed to producerstate.Append.
	HasPredecessor bool

	// Appended and Err are the result. The caller must still wait for the acknowledgement of Appended. If the caller
	// sets Err before Submit, the batch is not written.
	Appended replica.Appended
	Err      error

	// tp, leader and epoch are the destination. isForwarded is true if the leader is another broker.
	tp          kafka.TopicPartition
	isForwarded bool
	leader      kafka.NodeID
	epoch       kafka.LeaderEpoch
	// isUploaded is true if the batch goes into an object. Otherwise it only must not overtake such batches.
	isUploaded bool
	// buffered is the part of the buffer that the batch uses, in bytes.
	buffered int64
	done     func()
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
	return r.Log().Mode().UploadsFirst || s.hasStream(session, r.TopicPartition())
}

// Admit copies a batch into the buffer, or sets w.Err if there is no room. The caller must pass the write to Submit in
// both cases. It must call Admit right after each validation, which can make a batch much larger.
func (s *Service) Admit(w *Write) {
	w.tp = w.Replica.TopicPartition()
	if !s.reserve(w, w.Replica.Log().Mode().UploadsFirst) {
		w.Batch = w.Batch[:record.HeaderSize]
		w.Err = errBufferFull
	}
	w.Batch = w.Batch.Clone()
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
		w.done = finish
		size += int64(len(w.Batch))
		s.route(w)
	}
	s.produced.Add(size)
	if isSameRack {
		s.sameRack.Add(size)
	}
	return s.enqueue(session, writes)
}

// route decides where a write goes, or sets its error.
func (s *Service) route(w *Write) {
	var err error
	w.leader, w.epoch, err = w.Replica.Destination(w.Acks)
	w.Err = cmp.Or(w.Err, err)
	w.isForwarded = w.leader != s.opts.NodeID
	w.isUploaded = w.Replica.Log().Mode().UploadsFirst && *s.suspended.Load() == ""
	isOwnProof := w.ProofEpoch == kafka.NoLeaderEpoch && !w.isForwarded
	if w.Batch.IsTransactional() && !isOwnProof && w.ProofEpoch != w.epoch {
		w.Err = kerr.NotLeaderForPartition // The new leader does not know the verification.
	}
}
