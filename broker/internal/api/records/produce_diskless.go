package records

import (
	"context"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/txn/txnstate"
	"moldau.dev/moldau/broker/internal/remote/diskless"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// disklessProduce holds the batches of a Produce request that package diskless appends.
type disklessProduce struct {
	session *diskless.Session
	writes  []*diskless.Write
	// slots holds the place of each write's result.
	slots []resultSlot
	// verified holds the verifications that other brokers have started.
	verified map[kafka.TopicPartition]*diskless.Verification
}

// resultSlot locates a partition in produceRequest.appended and in the response.
type resultSlot struct{ appended, topic, partition int }

// isDiskless reports whether a batch for a replica must go through package diskless.
func (p *produceRequest) isDiskless(r *replica.Replica) bool {
	service := p.handlers.Diskless
	if service == nil {
		return false
	}
	session := p.connection().diskless
	return (session != nil || r.Log().Config().Tier.Diskless) && service.Takes(session, r, p.rc.IsSameRack())
}

// forwardedVerifications returns the verifications for the transactional batches that this broker must forward.
func (p *produceRequest) forwardedVerifications() (all []*diskless.Verification) {
	if p.handlers.Diskless == nil || !p.rc.IsSameRack() {
		return nil
	}
	for tp, b := range p.write.Batches {
		r, err := p.handlers.Replicas.Replica(tp)
		if err != nil || !p.isDiskless(r) {
			continue
		}
		if _, _, isLeader := r.Leadership(); !isLeader {
			all = append(all, &diskless.Verification{Replica: r, Verification: producerstate.Verification{
				ProducerID: p.write.ID, ProducerEpoch: p.write.Epoch, BaseSequence: b.BaseSequence,
				SupportsEpochBump: p.write.Version == txnstate.V2,
			}})
		}
	}
	return all
}

// verifyForwarded lets the leaders start the verifications, and then continues like verifyTransaction.
func (p *produceRequest) verifyForwarded(ctx context.Context, all []*diskless.Verification) {
	p.handlers.Diskless.StartVerifications(ctx, all)
	p.diskless.verified = map[kafka.TopicPartition]*diskless.Verification{}
	for _, v := range all {
		tp := v.Replica.TopicPartition()
		b := p.write.Batches[tp]
		b.IsStarted, b.Proof.Guard = true, v.Guard // An error goes through Submit, so that no later batch overtakes.
		p.write.Batches[tp], p.diskless.verified[tp] = b, v
	}
	p.handlers.VerifyTransaction(ctx, &p.write, p.onVerified)
}

// addDisklessWrite validates the next batch of the request, and keeps it for submitDiskless.
//
// Differs from Kafka: a diskless topic treats acks=1 like acks=all. Replicating a reference takes little time compared
// with the upload before it.
func (p *produceRequest) addDisklessWrite(
	r *replica.Replica, batch record.Batch, proof producerstate.VerificationResult, hasPredecessor bool,
) (replica.Appended, error) {
	batch, bad, err := r.Log().Validate(batch)
	if err != nil {
		return replica.Appended{AppendInfo: storage.AppendInfo{RecordErrors: bad}}, err
	}
	w := &diskless.Write{Replica: r, Batch: batch, Acks: replica.AcksAll, Proof: proof, ProofEpoch: kafka.NoLeaderEpoch}
	if p.req.Acks == int16(replica.AcksNone) {
		w.Acks = replica.AcksNone
	}
	d, topic := &p.diskless, len(p.resp.Topics)-1
	if v := d.verified[r.TopicPartition()]; v != nil {
		w.ProofEpoch, w.Err = v.Epoch, v.Err
	}
	w.User, w.HasPredecessor = p.rc.FairnessKey(), hasPredecessor
	p.handlers.Diskless.Admit(w)
	d.writes = append(d.writes, w)
	d.slots = append(d.slots, resultSlot{len(p.appended), topic, len(p.resp.Topics[topic].Partitions)})
	p.written, p.stats = p.written+int64(batch.Count()), r.Stats()
	return rejectedAppend(), nil
}

// submitDiskless continues a request with diskless writes. The connection's next request can then join their upload.
func (p *produceRequest) submitDiskless() {
	service, r, state := p.handlers.Diskless, p.request, p.connection()
	if state.diskless == nil {
		state.diskless = new(diskless.Session)
	}
	conn, session, writes := r.Conn, state.diskless, p.diskless.writes
	if p.req.Acks == int16(replica.AcksNone) {
		r.Mute(service.Submit(session, writes, p.rc.IsSameRack(), func() {
			for _, w := range writes {
				service.Settle(session, w, w.Err)
				if w.Err != nil {
					conn.Drain() // As in finishUnacknowledged, nothing else can notify the producer.
				}
			}
		}))
		p.finishUnacknowledged()
		return
	}
	// The response may recycle the request, so it must wait both for the writes and for the end of this function.
	var isSecond atomic.Bool
	join := func() {
		if isSecond.Swap(true) {
			p.awaitDiskless()
		}
	}
	p.diskless.session = session
	r.Mute(service.Submit(session, writes, p.rc.IsSameRack(), join))
	r.Release()
	r.Park()
	join()
}

// awaitDiskless puts the results of the diskless writes into the response, and waits for all acknowledgements.
func (p *produceRequest) awaitDiskless() {
	for i, w := range p.diskless.writes {
		slot, a := p.diskless.slots[i], w.Appended
		if w.Err != nil {
			a = rejectedAppend()
		}
		if includesLogStart(w.Err) {
			a.LogStartOffset = w.Replica.Log().LogStartOffset()
		}
		p.appended[slot.appended] = a
		tp := w.Replica.TopicPartition()
		p.resp.Topics[slot.topic].Partitions[slot.partition] = p.partitionResponse(tp, &a, w.Err)
	}
	p.handlers.Replicas.Await(p.appended, millis(p.req.TimeoutMillis), p.onAcknowledged)
}

// settleDiskless tells package diskless what the response says about its writes.
func (p *produceRequest) settleDiskless() {
	for i, slot := range p.diskless.slots {
		code := p.resp.Topics[slot.topic].Partitions[slot.partition].ErrorCode
		p.handlers.Diskless.Settle(p.diskless.session, p.diskless.writes[i], kerr.ErrorForCode(code))
	}
}
