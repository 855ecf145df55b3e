package cores

import (
	"fmt"
	"slices"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
)

// replay returns the Image that records lead to, which must be the one that others have come to in other steps.
func (w *world) replay(node kafka.NodeID, base *metadata.Image, records []metadata.Record, last kafka.Offset) *metadata.Image {
	delta := metadata.NewDelta(base)
	for _, r := range records {
		w.check(delta.Replay(r))
	}
	image := delta.Apply(last, 0)
	w.check(w.witness.Image(node, image))
	return image
}

func (w *world) metadataCommitted(before *metadata.Image) {
	for b := range w.quorum.image.Brokers() {
		if b != before.Broker(b.ID) {
			w.note("broker %d: epoch %d, fenced %t, shutting down %t", b.ID, b.Epoch, b.Fenced, b.InControlledShutdown)
		}
	}
	for i, tp := range partitions {
		if p := w.quorum.image.Partition(tp); p != before.Partition(tp) {
			w.note("%v: leader %d, epochs %d/%d, replicas %v +%v -%v, ISR %v, ELR %v, last known %v, former %v",
				tp, p.Leader, p.LeaderEpoch, p.PartitionEpoch, p.Replicas, p.AddingReplicas, p.RemovingReplicas,
				p.ISR, p.ELR, p.LastKnownELR, p.FormerISR)
			if old := before.Partition(tp); old != nil && !slices.Equal(old.Replicas, p.Replicas) {
				w.forgetDestroyed(i)
			}
		}
		w.checkElectable(i)
	}
}

// recordsCommitted takes all below a leader's high watermark for acknowledged.
func (w *world) recordsCommitted(r *replica) {
	tp, known := partitions[r.index], w.committed[r.index]
	w.note("%d commits %v up to %d", r.broker.id, tp, r.highWatermark)
	w.lastCommit[r.index] = w.elapsed
	l := sim.Leader{
		Partition: sim.Partition{TopicPartition: tp}, Node: r.broker.id, LeaderEpoch: r.core.LeaderEpoch(), HighWatermark: r.highWatermark, LogEndOffset: r.end(),
		Unclean: tp.Topic == uncleanTopic || w.destroyed[r.index],
	}
	if w.check(w.witness.Leader(l)); tp.Topic == uncleanTopic {
		return
	}
	both := min(len(known), int(r.highWatermark))
	if !slices.Equal(known[:both], r.entries[:both]) {
		w.check(fmt.Errorf("committed records are lost: %d commits others of %v below offset %d", l.Node, tp, both))
	}
	w.committed[r.index] = append(known, r.entries[both:r.highWatermark]...) //nolint:gocritic // It is the same slice.
	for _, id := range r.core.Registration().ISR {
		w.acknowledge(id, r.index)
	}
	w.checkElectable(r.index)
}

// acknowledge notes that a replica in the ISR is relied on for the committed records that it has.
func (w *world) acknowledge(id kafka.NodeID, i int) {
	l, committed := w.brokers[id-1].logs[i], w.committed[i]
	for l != nil && int(l.acknowledged) < min(len(l.entries), len(committed)) &&
		l.entries[l.acknowledged] == committed[l.acknowledged] {
		l.acknowledged++
	}
}

// forgetDestroyed stops expecting the committed records that no replica which acknowledged them has on its disk any
// more. No election can bring them back. Every other committed record must survive.
func (w *world) forgetDestroyed(i int) {
	survived := 0
	for _, b := range w.brokers {
		switch l := b.logs[i]; {
		case l == nil:
		case w.quorum.image.Partition(partitions[i]).HasReplica(b.id):
			survived = max(survived, int(l.acknowledged))
		default:
			l.acknowledged = 0 // The log is about to be deleted.
		}
	}
	if survived >= len(w.committed[i]) {
		return
	}
	w.note("%v has %d of its %d committed records left", partitions[i], survived, len(w.committed[i]))
	w.committed[i], w.destroyed[i] = w.committed[i][:survived], true
	for _, b := range w.brokers {
		if l := b.logs[i]; l != nil {
			l.acknowledged = min(l.acknowledged, kafka.Offset(survived))
		}
	}
}

// commitBound is how long records may stay uncommitted that the whole ISR has. It leaves room for a follower that is
// joining, and is shorter than replica.lag.time.max.ms.
const commitBound = 1500 * time.Millisecond

// commitsPromptly checks that a leader with a healthy ISR does not wait for a replica outside it.
func (r *replica) commitsPromptly() error {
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
			registration.ISR, partitions[r.index], r.replicated, now.Sub(r.replicatedAt))
	}
	return nil
}

// checkElectable demands all committed records of whoever may be elected cleanly, but for a broker that
// has lost some and is yet to register again.
func (w *world) checkElectable(i int) {
	image, committed := w.quorum.image, w.committed[i]
	if len(committed) == 0 {
		return
	}
	p := image.Partition(partitions[i])
	for _, id := range p.ISR {
		w.acknowledge(id, i)
	}
	for _, id := range slices.Concat(p.ISR, p.ELR) {
		b := w.brokers[id-1]
		l := b.logs[i]
		complete := l != nil && len(l.entries) >= len(committed) && slices.Equal(l.entries[:len(committed)], committed)
		if !complete && image.Broker(id).Epoch > b.lostEpoch {
			w.check(fmt.Errorf("electable and incomplete: %d lacks some of the %d committed records of %v, with ISR %v and ELR %v", id, len(committed), partitions[i], p.ISR, p.ELR))
		}
	}
}

// epochsFit compares where the epochs of a log are said to begin with its records.
func (l *log) epochsFit() error {
	for offset, e := range l.entries {
		if offset > 0 && l.entries[offset-1].epoch == e.epoch {
			continue
		}
		if epoch, _ := l.epochs.EpochForOffset(kafka.Offset(offset)); epoch != e.epoch {
			return fmt.Errorf("leader epochs are wrong: %d begins at offset %d, and the log knows %v", e.epoch, offset, l.epochs.Entries())
		}
	}
	return nil
}

func (w *world) inSync() error {
	image := w.quorum.image
	for _, b := range w.brokers {
		if known := image.Broker(b.id); b.dead || b.leaving || known == nil || known.Epoch != b.epoch || !known.Active() {
			return fmt.Errorf("broker %d does not serve", b.id)
		}
	}
	for _, tp := range partitions {
		if p := image.Partition(tp); p != nil {
			if err := sim.InSync(p); err != nil {
				return fmt.Errorf("%v: %w", tp, err)
			}
		}
	}
	return nil
}

func (w *world) replicasEqual() error {
	if err := w.inSync(); err != nil {
		return err
	}
	for i, tp := range partitions {
		p := w.quorum.image.Partition(tp)
		for _, id := range p.Replicas {
			l, leaders := w.brokers[id-1].logs[i], w.brokers[p.Leader-1].logs[i]
			if l == nil || leaders == nil || !slices.Equal(l.entries, leaders.entries) || l.highWatermark != l.end() {
				return fmt.Errorf("replicas differ: leader %d and follower %d of %v", p.Leader, id, tp)
			}
		}
	}
	return nil
}
