package admin

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// TopicLayout describes the number of partitions and replicas of a topic.
type TopicLayout struct {
	Topic      string
	Partitions int
	// ReplicationFactors lists the distinct replica counts of the partitions in ascending order. It normally has one
	// element. A partition that is moving counts with the replicas that it will have afterwards.
	ReplicationFactors []int
}

// ListTopicLayouts returns the layouts of all topics that the user may describe, sorted by name. If the user may not
// describe the cluster, a partition that is moving counts with both its old and its new replicas.
func (cl *Client) ListTopicLayouts(ctx context.Context) (_ []TopicLayout, err error) {
	defer convertError(&err)
	targets := map[kafka.TopicPartition]int{}
	readTargets := func() error {
		moves, err := cl.readReassignments(ctx)
		for _, m := range moves {
			targets[kafka.TopicPartition{Topic: m.Topic, Partition: m.Partition}] = len(m.Replicas) - len(m.Removing)
		}
		if errors.Is(err, kerr.ClusterAuthorizationFailed) {
			return nil
		}
		return err
	}
	// Read the reassignments before and after the metadata, to cover moves that end or start in between.
	if err := readTargets(); err != nil {
		return nil, err
	}
	details, err := cl.kadm.ListTopicsWithInternal(ctx)
	if err != nil {
		return nil, err
	}
	if err := readTargets(); err != nil {
		return nil, err
	}
	var layouts []TopicLayout
	for _, d := range details.Sorted() {
		var counts []int
		for _, p := range d.Partitions {
			count, moving := targets[kafka.TopicPartition{Topic: d.Topic, Partition: p.Partition}]
			if !moving {
				count = len(p.Replicas)
			}
			counts = append(counts, count)
		}
		sorts.Sort(counts)
		layouts = append(layouts, TopicLayout{d.Topic, len(d.Partitions), slices.Compact(counts)})
	}
	return layouts, nil
}
