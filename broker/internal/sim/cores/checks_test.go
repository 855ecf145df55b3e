package cores

import (
	"fmt"
	"slices"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/sim"
	"moldau.dev/moldau/internal/kafka"
)

// replay gives the Image that records lead to, which must be the one that others have come to in other steps.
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
			w.note("%v: leader %d, epochs %d/%d, replicas %v +%v -%v, ISR %v, ELR %v, last known %v",
				tp, p.Leader, p.LeaderEpoch, p.PartitionEpoch, p.Replicas, p.AddingReplicas, p.RemovingReplicas, p.ISR, p.ELR, p.LastKnownELR)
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
		Unclean: tp.Topic == uncleanTopic,
	}
	if w.check(w.witness.Leader(l)); l.Unclean {
		return
	}
	both := min(len(known), int(r.highWatermark))
	if !slices.Equal(known[:both], r.entries[:both]) {
		w.check(fmt.Errorf("committed records are lost: %d commits others of %v below offset %d", l.Node, tp, both))
	}
	w.committed[r.index] = append(known, r.entries[both:r.highWatermark]...) //nolint:gocritic // It is the same slice.
	w.checkElectable(r.index)
}

// checkElectable demands all committed records of whoever may be elected cleanly, but for a broker that
// has lost some and is yet to register again.
func (w *world) checkElectable(i int) {
	image, committed := w.quorum.image, w.committed[i]
	if len(committed) == 0 {
		return
	}
	p := image.Partition(partitions[i])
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
