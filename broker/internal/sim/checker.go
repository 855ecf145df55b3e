package sim

import (
	"fmt"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/internal/kafka"
)

// Checker records the state observed on all nodes, across their restarts. Its methods return an error if an observation
// violates an invariant. It is not safe for concurrent use.
type Checker struct {
	images map[kafka.Offset]*metadata.Image
	terms  map[Partition]map[kafka.LeaderEpoch]*term
}

// Partition identifies a partition uniquely. It includes the topic ID because a topic name can be reused.
type Partition struct {
	kafka.TopicPartition
	TopicID kafka.UUID
}

// term holds the leader and the latest high watermark observed in one leader epoch.
type term struct {
	leader        kafka.NodeID
	highWatermark kafka.Offset
}

// LeaderState is the state of a node that considers itself the leader of a partition, which may be the metadata
// partition.
type LeaderState struct {
	Partition
	Node                        kafka.NodeID
	LeaderEpoch                 kafka.LeaderEpoch
	HighWatermark, LogEndOffset kafka.Offset
	// Unclean indicates that this leader may lack committed records, as after an unclean leader election.
	Unclean bool
}

// NewChecker returns a Checker without any observations.
func NewChecker() *Checker {
	return &Checker{images: map[kafka.Offset]*metadata.Image{}, terms: map[Partition]map[kafka.LeaderEpoch]*term{}}
}

// CheckImage checks that a node's metadata image equals the images observed earlier at the same offset.
func (c *Checker) CheckImage(node kafka.NodeID, image *metadata.Image) error {
	first, seen := c.images[image.Offset()]
	if !seen {
		c.images[image.Offset()] = image
	} else if !first.Equal(image) {
		return fmt.Errorf(
			"images differ: the metadata of node %d at offset %d is not the metadata observed there earlier",
			node, image.Offset())
	}
	return nil
}

// CheckLeader checks that a leader epoch has only one leader, that the leader's high watermark never decreases, and
// that the leader's log reaches every offset committed by an earlier leader.
func (c *Checker) CheckLeader(l LeaderState) error {
	terms := c.terms[l.Partition]
	if terms == nil {
		terms = map[kafka.LeaderEpoch]*term{}
		c.terms[l.Partition] = terms
	}
	t := terms[l.LeaderEpoch]
	switch {
	case t == nil:
		t = &term{leader: l.Node}
		terms[l.LeaderEpoch] = t
	case t.leader != l.Node:
		return fmt.Errorf("two leaders: %d and %d lead %v in leader epoch %d",
			t.leader, l.Node, l.TopicPartition, l.LeaderEpoch)
	case l.HighWatermark < t.highWatermark:
		return fmt.Errorf("high watermark decreased: from %d to %d in leader epoch %d of %v",
			t.highWatermark, l.HighWatermark, l.LeaderEpoch, l.TopicPartition)
	}
	t.highWatermark = l.HighWatermark
	for epoch, before := range terms {
		if !l.Unclean && epoch <= l.LeaderEpoch && before.highWatermark > l.LogEndOffset {
			return fmt.Errorf("committed records are lost: node %d leads %v in leader epoch %d with a log that ends "+
				"at %d, and node %d had committed up to %d in leader epoch %d",
				l.Node, l.TopicPartition, l.LeaderEpoch, l.LogEndOffset, before.leader, before.highWatermark, epoch)
		}
	}
	return nil
}

// CheckInSync returns an error unless the partition has a leader and a full ISR, is not being reassigned, and is not
// recovering from an unclean election.
func CheckInSync(p *metadata.Partition) error {
	if p.Leader == kafka.NoNode || len(p.ISR) < len(p.Replicas) || p.IsReassigning() ||
		p.LeaderRecoveryState == metadata.LeaderRecovering {
		return fmt.Errorf("not in sync: %+v", *p)
	}
	return nil
}
