package records

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/remote/diskless"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/replica/order"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// Package diskless appends the deferred writes of a Produce request (ADR 25). These are the batches of diskless topics,
// and those that must not overtake such batches.
type (
	deferredWrite         = diskless.Write
	forwardedVerification = diskless.Verification
	uploadSession         = diskless.Session
)

// mustDefer reports whether a write to a replica must go through package diskless.
func (p *produceRequest) mustDefer(w *write, r *replica.Replica) bool {
	if w.forwarded != nil {
		return true
	}
	service, session := p.handlers.Diskless, p.conn.uploads
	mayApply := session != nil || r.Log().Mode().UploadsFirst
	return service != nil && mayApply && service.Takes(session, r, p.rc.IsSameRack())
}

// forwardedVerifications sets write.forwarded for the transactional batches that this broker must forward to their
// leaders, and returns one verification for each of their partitions.
func (p *produceRequest) forwardedVerifications() []*diskless.Verification {
	if p.handlers.Diskless == nil || !p.rc.IsSameRack() {
		return nil
	}
	t := &p.transaction
	all := map[kafka.TopicPartition]*diskless.Verification{}
	for i := range p.writes {
		w := &p.writes[i]
		if b, ok := t.Batches[w.tp]; ok && all[w.tp] == nil {
			if r := p.forwardingReplica(w); r != nil {
				all[w.tp] = &diskless.Verification{Replica: r, Verification: producerstate.Verification{
					ProducerID: t.ID, ProducerEpoch: t.Epoch, BaseSequence: b.BaseSequence,
					SupportsEpochBump: t.Version == txnstate.V2,
				}}
			}
		}
		w.forwarded = all[w.tp]
	}
	return slices.Collect(maps.Values(all))
}

// forwardingReplica returns the follower that must forward a write to its leader, or nil if there is none.
func (p *produceRequest) forwardingReplica(w *write) *replica.Replica {
	r, err := p.handlers.Replicas.Replica(w.tp)
	if err != nil || !p.mustDefer(w, r) {
		return nil
	}
	if _, _, isLeader := r.Leadership(); isLeader {
		return nil
	}
	return r
}

// verifyForwarded lets the leaders start the verifications, and then continues like verifyTransaction.
func (p *produceRequest) verifyForwarded(ctx context.Context, all []*diskless.Verification) {
	p.handlers.Diskless.StartVerifications(ctx, all)
	for _, v := range all {
		// An error goes through Submit, so that no later batch overtakes this one.
		tp := v.Replica.TopicPartition()
		b := p.transaction.Batches[tp]
		b.IsStarted = true
		b.Proof.Guard = v.Guard
		p.transaction.Batches[tp] = b
	}
	p.handlers.VerifyTransaction(ctx, &p.transaction, p.onVerified)
}

// deferWrite validates a batch, and keeps a copy in w.deferred for submitDeferred.
//
// Differs from Kafka: a diskless topic treats acks=1 like acks=all. Replicating a reference takes little time compared
// with the upload before it.
func (p *produceRequest) deferWrite(
	w *write, r *replica.Replica, batch record.Batch, proof producerstate.VerificationResult, hasPredecessor bool,
) (err error) {
	if batch, w.result.RecordErrors, err = r.Log().Validate(batch); err != nil {
		return err
	}
	d := &diskless.Write{
		Replica: r, Batch: batch, User: p.rc.FairnessKey(), Acks: replica.AcksAll,
		Proof: proof, ProofEpoch: kafka.NoLeaderEpoch, HasPredecessor: hasPredecessor,
	}
	if p.req.Acks == int16(replica.AcksNone) {
		d.Acks = replica.AcksNone
	}
	if w.forwarded != nil {
		d.ProofEpoch = w.forwarded.Epoch
		d.Err = w.forwarded.Err
	}
	p.handlers.Diskless.Admit(d)
	w.deferred = d
	p.hasDeferred = true
	return nil
}

// submitDeferred continues a request with deferred writes. The connection's next request can then join their upload.
func (p *produceRequest) submitDeferred() {
	if p.conn.uploads == nil {
		p.conn.uploads = new(uploadSession)
	}
	r, uploads := p.request, p.conn.uploads
	var deferred []*diskless.Write
	for i := range p.writes {
		if d := p.writes[i].deferred; d != nil {
			deferred = append(deferred, d)
		}
	}
	if p.req.Acks == int16(replica.AcksNone) {
		r.Mute(p.handlers.Diskless.Submit(uploads, deferred, p.rc.IsSameRack(), p.settleUnacknowledged()))
		p.finishUnacknowledged(p.buildResponse())
		return
	}
	// The response may recycle the request, so it must wait both for the writes and for the end of this function.
	var isSecond atomic.Bool
	join := func() {
		if isSecond.Swap(true) {
			p.collectDeferred()
			p.await()
		}
	}
	r.Mute(p.handlers.Diskless.Submit(uploads, deferred, p.rc.IsSameRack(), join))
	r.Release()
	r.Park()
	join()
}

// settleUnacknowledged returns a function that settles the deferred writes of a request with acks=0. That function does
// not use the request, which has been recycled by then.
func (p *produceRequest) settleUnacknowledged() func() {
	handlers, state, conn := p.handlers, p.conn, p.request.Conn
	identities := map[*diskless.Write]order.Batch{}
	for i := range p.writes {
		if w := &p.writes[i]; w.deferred != nil {
			identities[w.deferred] = w.identity
		}
	}
	return func() {
		for d, identity := range identities {
			state.settle(handlers, d, identity, d.Err)
			if d.Err != nil {
				conn.Drain() // As in finishUnacknowledged, nothing else can notify the producer.
			}
		}
	}
}

// collectDeferred copies the results of the deferred writes, all of which have been appended or have failed.
func (p *produceRequest) collectDeferred() {
	for i := range p.writes {
		switch w := &p.writes[i]; {
		case w.deferred == nil:
		case w.deferred.Err != nil:
			w.err = w.deferred.Err
			w.setLogStart(w.deferred.Replica, w.err)
		default:
			w.result = w.deferred.Appended
			w.result.LogStartOffset = w.deferred.Replica.Log().LogStartOffset() // A forwarded result lacks it.
		}
	}
}

// settle records the error with which a deferred write ends for its producer, or nil.
func (c *produceConnection) settle(h *Handlers, d *diskless.Write, identity order.Batch, err error) {
	c.order.settle(identity, err)
	h.Diskless.Settle(c.uploads, d)
}
