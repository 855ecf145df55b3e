package admin

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

// maxSampledTopics is the number of topics whose metadata IsStillUnhealthy reads.
const maxSampledTopics = 16

// IsStillUnhealthy reports whether a fenced broker, or a sample of the partitions that were unhealthy in h, proves that
// the cluster is unhealthy now. Unlike ClusterStatus, it requests the metadata of only a few topics, so it may
// be polled while a large cluster recovers. A result of false proves nothing.
func (cl *Client) IsStillUnhealthy(ctx context.Context, h *ClusterHealth) bool {
	if len(h.Fenced) > 0 {
		brokers, _ := cl.ListBrokers(ctx) // After an error, the caller's full check reports it.
		if slices.ContainsFunc(brokers, func(n Node) bool { return n.Fenced }) {
			return true
		}
	}
	topics := h.sampleTopics()
	if len(topics) == 0 {
		return false
	}
	metadata, err := cl.kadm.Metadata(ctx, topics...)
	return err == nil && h.persistsIn(metadata.Topics)
}

// sampleTopics returns at most maxSampledTopics of the topics that have unhealthy partitions.
func (h *ClusterHealth) sampleTopics() (topics []string) {
	for i := range min(len(h.unhealthy), maxSampledTopics) {
		topics = append(topics, h.unhealthy[i*len(h.unhealthy)/min(len(h.unhealthy), maxSampledTopics)].Topic)
	}
	return slices.Compact(topics)
}

// persistsIn reports whether a partition that was unhealthy in h is still offline or under-replicated. It ignores
// partitions that are moving, because their new replicas need not be in sync.
func (h *ClusterHealth) persistsIn(topics kadm.TopicDetails) bool {
	return slices.ContainsFunc(h.unhealthy, func(was UnhealthyPartition) bool {
		p, ok := topics[was.Topic].Partitions[was.Partition]
		if !ok {
			return false
		}
		_, moving := h.moves[replicaKey{topic: was.Topic, partition: was.Partition}]
		return isOffline(p) || isUnderReplicated(p) && !moving && slices.Equal(p.Replicas, was.Replicas)
	})
}
