package sim

import (
	"fmt"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// Witness remembers what it is shown of all nodes, across their restarts. Its errors say what
// contradicts that. It belongs to one goroutine.
type Witness struct {
	images map[kafka.Offset]*metadata.Image
	terms  map[Partition]map[kafka.LeaderEpoch]*term
}

// Partition names a partition for all times: the name of its topic may be used again.
type Partition struct {
	kafka.TopicPartition
	TopicID kafka.UUID
}

// term is what was seen of one leader epoch.
type term struct {
	leader        kafka.NodeID
	highWatermark kafka.Offset
}

// Leader is a node that believes to lead a partition, be it that of the metadata.
type Leader struct {
	Partition
	Node                        kafka.NodeID
	LeaderEpoch                 kafka.LeaderEpoch
	HighWatermark, LogEndOffset kafka.Offset
	// Unclean says that its election was allowed to lose records.
	Unclean bool
}

// NewWitness returns one that has seen nothing.
func NewWitness() *Witness {
	return &Witness{images: map[kafka.Offset]*metadata.Image{}, terms: map[Partition]map[kafka.LeaderEpoch]*term{}}
}

// Image checks that Images at equal offsets are equal.
func (w *Witness) Image(node kafka.NodeID, image *metadata.Image) error {
	first, seen := w.images[image.Offset()]
	if !seen {
		w.images[image.Offset()] = image
	} else if !first.Equal(image) {
		return fmt.Errorf("images differ: node %d has other metadata at offset %d than was seen before", node, image.Offset())
	}
	return nil
}

// Leader checks that a leader epoch has one leader, whose high watermark does not go back, and whose log
// reaches as far as any leader before has committed.
func (w *Witness) Leader(l Leader) error {
	terms := w.terms[l.Partition]
	if terms == nil {
		terms = map[kafka.LeaderEpoch]*term{}
		w.terms[l.Partition] = terms
	}
	t := terms[l.LeaderEpoch]
	switch {
	case t == nil:
		t = &term{leader: l.Node}
		terms[l.LeaderEpoch] = t
	case t.leader != l.Node:
		return fmt.Errorf("two leaders: %d and %d lead %v in leader epoch %d", t.leader, l.Node, l.TopicPartition, l.LeaderEpoch)
	case l.HighWatermark < t.highWatermark:
		return fmt.Errorf("high watermark goes back: from %d to %d in leader epoch %d of %v", t.highWatermark, l.HighWatermark, l.LeaderEpoch, l.TopicPartition)
	}
	t.highWatermark = l.HighWatermark
	for epoch := l.LeaderEpoch; epoch >= 0 && !l.Unclean; epoch-- {
		if before := terms[epoch]; before != nil && before.highWatermark > l.LogEndOffset {
			return fmt.Errorf("committed records are lost: node %d leads %v in leader epoch %d with a log that ends at %d, and node %d had committed up to %d in leader epoch %d",
				l.Node, l.TopicPartition, l.LeaderEpoch, l.LogEndOffset, before.leader, before.highWatermark, epoch)
		}
	}
	return nil
}

// InSync tells what a partition has not got over yet.
func InSync(p *metadata.Partition) error {
	if p.Leader == kafka.NoNode || len(p.ISR) < len(p.Replicas) || p.Reassigning() || p.LeaderRecoveryState == metadata.LeaderRecovering {
		return fmt.Errorf("not in sync: %+v", *p)
	}
	return nil
}
