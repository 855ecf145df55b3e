package cores

import (
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
)

// replay applies metadata records to the image base and returns the result. It checks that other nodes reached the
// same image at that offset, even if they applied the records in different batches.
func (sm *simulation) replay(
	node kafka.NodeID, base *metadata.Image, records []metadata.Record, last kafka.Offset,
) (*metadata.Image, *metadata.Delta) {
	delta := metadata.NewDelta(base)
	for _, r := range records {
		sm.check(delta.Replay(r))
	}
	image := delta.Apply(last, 0)
	sm.check(sm.checker.CheckImage(node, image))
	return image, delta
}

// onMetadataCommitted checks the partitions that have changed, and those of the brokers that have changed.
func (sm *simulation) onMetadataCommitted(delta *metadata.Delta) {
	for _, change := range delta.Topics() {
		for _, id := range change.Partitions {
			sm.onPartitionChanged(delta.Base(), kafka.TopicPartition{Topic: change.New.Name, Partition: id})
		}
	}
	for _, id := range delta.Brokers() {
		if b := sm.quorum.image.Broker(id); b != nil {
			sm.tracef("broker %d: epoch %d, fenced %t, shutting down %t",
				b.ID, b.Epoch, b.Fenced, b.InControlledShutdown)
		}
		for _, i := range sm.tracked[id] {
			sm.checkElectable(i)
		}
	}
	sm.checkDecommissions(delta.Base())
}

func (sm *simulation) onPartitionChanged(before *metadata.Image, tp kafka.TopicPartition) {
	i, p := int(tp.Partition), sm.quorum.image.Partition(tp)
	if tp.Topic == uncleanTopic {
		i = len(sm.partitions) - 1
	}
	sm.tracef("%v: leader %d, epochs %d/%d, replicas %v +%v -%v, ISR %v, ELR %v, last known %v, former %v",
		tp, p.Leader, p.LeaderEpoch, p.PartitionEpoch, p.Replicas, p.AddingReplicas, p.RemovingReplicas,
		p.ISR, p.ELR, p.LastKnownELR, p.FormerISR)
	for _, id := range p.Replicas {
		if at, found := slices.BinarySearch(sm.tracked[id], i); !found {
			sm.tracked[id] = slices.Insert(sm.tracked[id], at, i)
		}
	}
	if old := before.Partition(tp); old != nil && !slices.Equal(old.Replicas, p.Replicas) {
		sm.forgetDestroyed(i)
	}
	sm.checkElectable(i)
}

// onRecordsCommitted marks all records below the high watermark of the leader r as committed, and checks the
// replication invariants.
func (sm *simulation) onRecordsCommitted(r *replica) {
	tp, known := r.tp, sm.committed[r.index]
	sm.tracef("%d commits %v up to %d", r.broker.id, tp, r.highWatermark)
	sm.lastCommit[r.index] = sm.elapsed
	l := sim.LeaderState{
		Partition:     sim.Partition{TopicPartition: tp},
		Node:          r.broker.id,
		LeaderEpoch:   r.core.LeaderEpoch(),
		HighWatermark: r.highWatermark,
		LogEndOffset:  r.end(),
		Unclean:       tp.Topic == uncleanTopic || sm.destroyed[r.index],
	}
	sm.check(sm.checker.CheckLeader(l))
	if tp.Topic == uncleanTopic {
		return
	}
	both := min(len(known), int(r.highWatermark))
	if !slices.Equal(known[:both], r.entries[:both]) {
		sm.check(fmt.Errorf("committed records are lost: broker %d commits different records of %v below offset %d",
			l.Node, tp, both))
	}
	//nolint:gocritic // known is the destination slice.
	sm.committed[r.index] = append(known, r.entries[both:r.highWatermark]...)
	for _, id := range r.core.Registration().ISR {
		sm.acknowledge(id, r.index)
	}
	sm.checkElectable(r.index)
}

// acknowledge notes that the ISR member id has stored committed records of partition i. It advances the replica's
// "acknowledged" offset past all entries that match the committed log.
func (sm *simulation) acknowledge(id kafka.NodeID, i int) {
	l, committed := sm.brokers[id-1].logs[i], sm.committed[i]
	for l != nil && int(l.acknowledged) < min(len(l.entries), len(committed)) &&
		l.entries[l.acknowledged] == committed[l.acknowledged] {
		l.acknowledged++
	}
}

// forgetDestroyed excludes unrecoverable records of partition i from the durability checks. A committed record is
// unrecoverable if crashes have erased it from every replica. All other committed records must survive.
func (sm *simulation) forgetDestroyed(i int) {
	survived := 0
	for _, b := range sm.brokers {
		switch l := b.logs[i]; {
		case l == nil:
		case sm.quorum.image.Partition(sm.partitions[i]).HasReplica(b.id):
			survived = max(survived, int(l.acknowledged))
		default:
			// This replica has been removed from the partition and its log is about to be deleted, so it does not count
			// as a copy of the committed records.
			l.acknowledged = 0
		}
	}
	if survived >= len(sm.committed[i]) {
		return
	}
	sm.tracef("%v has %d of its %d committed records left", sm.partitions[i], survived, len(sm.committed[i]))
	sm.committed[i], sm.destroyed[i] = sm.committed[i][:survived], true
	for _, b := range sm.brokers {
		if l := b.logs[i]; l != nil {
			l.acknowledged = min(l.acknowledged, kafka.Offset(survived))
		}
	}
}

// commitBound is the maximum time for the high watermark to advance after all ISR members have replicated a record. It
// is long enough for the leader to wait for a follower that is joining the ISR. It is shorter than
// replica.lag.time.max.ms.
const commitBound = 1500 * time.Millisecond

// checkCommitLatency checks that a leader with a healthy ISR advances its high watermark soon after all ISR members
// have replicated a record, without waiting for replicas outside the ISR.
func (r *replica) checkCommitLatency() error {
	registration, now := r.core.Registration(), r.broker.now()
	healthy := r.core.IsLeader() && r.core.Pending() == nil &&
		r.core.CheckEnoughReplicas(r.limits.MinInSyncReplicas) == nil
	replicated := r.end()
	for _, id := range registration.ISR {
		if id != r.broker.id {
			replicated = min(replicated, r.fetched[id])
		}
	}
	switch {
	case !healthy:
		r.replicated = 0
	case r.highWatermark >= r.replicated || replicated < r.replicated:
		r.replicated, r.replicatedAt = replicated, now
	case now.Sub(r.replicatedAt) > commitBound:
		return fmt.Errorf("slow commit: the ISR %v of %v has had offset %d for %v",
			registration.ISR, r.tp, r.replicated, now.Sub(r.replicatedAt))
	}
	return nil
}

// checkElectable checks that every replica in the ISR or ELR has all committed records. A broker that has lost records
// is exempt until it registers again.
func (sm *simulation) checkElectable(i int) {
	image, committed := sm.quorum.image, sm.committed[i]
	if len(committed) == 0 {
		return
	}
	p := image.Partition(sm.partitions[i])
	for _, id := range p.ISR {
		sm.acknowledge(id, i)
	}
	for _, id := range slices.Concat(p.ISR, p.ELR) {
		b := sm.brokers[id-1]
		l := b.logs[i]
		complete := l != nil && len(l.entries) >= len(committed) && slices.Equal(l.entries[:len(committed)], committed)
		if !complete && image.Broker(id).Epoch > b.lostEpoch {
			sm.check(fmt.Errorf("electable and incomplete: broker %d is missing some of the %d committed records of "+
				"%v, with ISR %v and ELR %v", id, len(committed), sm.partitions[i], p.ISR, p.ELR))
		}
	}
}

// checkEpochs checks that the start offsets in the leader epoch cache match the records in the log.
func (l *log) checkEpochs() error {
	for offset, e := range l.entries {
		if offset > 0 && l.entries[offset-1].epoch == e.epoch {
			continue
		}
		if epoch, _ := l.epochs.EpochForOffset(kafka.Offset(offset)); epoch != e.epoch {
			return fmt.Errorf("leader epochs are wrong: epoch %d begins at offset %d, but the cache has %v",
				e.epoch, offset, l.epochs.Entries())
		}
	}
	return nil
}

func (sm *simulation) checkInSync() error {
	image := sm.quorum.image
	for _, b := range sm.brokers {
		known := image.Broker(b.id)
		if b.dead || b.shuttingDown || known == nil || known.Epoch != b.epoch || !known.IsActive() {
			return fmt.Errorf("broker %d is not active", b.id)
		}
	}
	for _, tp := range sm.partitions {
		if p := image.Partition(tp); p != nil {
			if err := sim.CheckInSync(p); err != nil {
				return fmt.Errorf("%v: %w", tp, err)
			}
		}
	}
	return nil
}

func (sm *simulation) checkReplicasEqual() error {
	if err := sm.checkInSync(); err != nil {
		return err
	}
	for i, tp := range sm.partitions {
		p := sm.quorum.image.Partition(tp)
		for _, id := range p.Replicas {
			l, leaderLog := sm.brokers[id-1].logs[i], sm.brokers[p.Leader-1].logs[i]
			if l == nil || leaderLog == nil || !slices.Equal(l.entries, leaderLog.entries) ||
				l.highWatermark != l.end() {
				return fmt.Errorf("replicas differ: leader %d and follower %d of %v", p.Leader, id, tp)
			}
		}
	}
	return nil
}
