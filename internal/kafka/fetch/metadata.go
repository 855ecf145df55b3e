package fetch

import (
	"cmp"
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
)

// Metadata describes a topic.
type Metadata struct {
	Name string
	ID   [16]byte
	// Cluster is the ID of the cluster. A restore changes it, but keeps the IDs of the topics.
	Cluster string
	// Leaders is indexed by partition number. It must not be modified.
	Leaders []Leader
}

// Leader is the leader of a partition. Its Broker is negative if the partition is offline.
type Leader struct{ Broker, Epoch int32 }

// Described is the metadata of a topic, or the *kerr.Error that the broker has reported for that topic.
type Described struct {
	Metadata
	Err error
}

// Describe returns the current metadata of topics, in any order. It creates no topic. It does not use the client's
// cache, which may describe an earlier topic of the same name.
func Describe(ctx context.Context, broker kmsg.Requestor, topics ...string) ([]Described, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{} // A nil list would ask for all topics.
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	described := make([]Described, len(resp.Topics))
	for i, t := range resp.Topics {
		sorts.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int {
			return cmp.Compare(a.Partition, b.Partition)
		})
		described[i] = Described{Metadata{Name: *t.Topic, ID: t.TopicID}, kerr.ErrorForCode(t.ErrorCode)}
		if resp.ClusterID != nil {
			described[i].Cluster = *resp.ClusterID
		}
		for _, p := range t.Partitions {
			described[i].Leaders = append(described[i].Leaders, Leader{p.Leader, p.LeaderEpoch})
		}
	}
	return described, nil
}

// Cursor returns the cursor for a fetch of up to maxBytes from a partition.
func (m Metadata) Cursor(partition int32, from Position, maxBytes int32) Cursor {
	return Cursor{m.Name, m.ID, partition, m.Leaders[partition].Epoch, from, maxBytes}
}

// byLeader groups the partitions by the broker that leads them.
func (m Metadata) byLeader() map[int32][]int32 {
	groups := map[int32][]int32{}
	for partition, leader := range m.Leaders {
		groups[leader.Broker] = append(groups[leader.Broker], int32(partition))
	}
	return groups
}

// isOlderThan reports whether m lacks a partition or a leader election that known has.
func (m Metadata) isOlderThan(known Metadata) bool {
	for partition, leader := range known.Leaders {
		if partition >= len(m.Leaders) || m.Leaders[partition].Epoch < leader.Epoch {
			return true
		}
	}
	return false
}
