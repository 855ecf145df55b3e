package client

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
)

// OriginHeader is the header that holds the ID of the cluster to which a service has written a record of its state.
const OriginHeader = "moldau.cluster.id"

// Origin tells the records that a service has written to its own cluster from those that a restore or a mirror has
// brought from another one. A copied record must not start any work, because that work may still run in the other
// cluster. An Origin belongs to a topic with one partition.
type Origin struct {
	clusterID   string
	leaderEpoch int32
}

// LookupOrigin returns the Origin of an existing topic.
func LookupOrigin(ctx context.Context, broker kmsg.Requestor, topic string) (Origin, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(ctx, broker)
	if err == nil && (len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) == 0) {
		err = kerr.UnknownTopicOrPartition
	}
	if err != nil {
		return Origin{}, fmt.Errorf("look up the cluster of topic %s: %w", topic, err)
	}
	o := Origin{leaderEpoch: resp.Topics[0].Partitions[0].LeaderEpoch}
	if resp.ClusterID != nil {
		o.clusterID = *resp.ClusterID
	}
	return o, nil
}

// Mark adds OriginHeader to records that are about to be written.
func (o Origin) Mark(records []*kgo.Record) {
	for _, r := range records {
		r.Headers = []kgo.RecordHeader{{Key: OriginHeader, Value: []byte(o.clusterID)}}
	}
}

// IsCopied reports whether a record of the topic was first written to another cluster.
//
// The records of Java workers and of Moldau 0.2 have no header. The gap that a restore leaves in the leader epochs
// still shows that such a record is from a backup, but nothing shows that a mirror has written it.
func (o Origin) IsCopied(r *kgo.Record) bool {
	for _, h := range r.Headers {
		if h.Key == OriginHeader {
			return string(h.Value) != o.clusterID
		}
	}
	return r.LeaderEpoch >= 0 && o.leaderEpoch-r.LeaderEpoch >= kafka.RestoreEpochGap
}
