package client

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// OriginHeader is the header that holds the ID of the cluster to which a service has written a record of its state.
const OriginHeader = "moldau.cluster.id"

// MirroredConnectorTrace is the trace in the status of a connector that is stopped because a mirror copies the worker's
// topics. The worker reports it, and the doctor recognizes it.
const MirroredConnectorTrace = "a mirror copies it from another cluster, so it is read-only"

// Origin tells the records that a service has written to its own cluster from those that a restore or a mirror has
// brought from another one. A copied record must not start any work, because that work may still run in the other
// cluster. An Origin belongs to a topic with one partition.
type Origin struct {
	// Mirror names the mirror that makes the topic read-only. It is empty if the topic is writable.
	Mirror      string
	clusterID   string
	leaderEpoch int32
}

// LookupOrigin returns the Origin of an existing topic.
func LookupOrigin(ctx context.Context, broker kmsg.Requestor, topic string) (Origin, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	req.UnknownTags.Set(extension.StoreTag, nil)
	resp, err := req.RequestWith(ctx, broker)
	if err == nil && (len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) == 0) {
		err = kerr.UnknownTopicOrPartition
	}
	if err != nil {
		return Origin{}, fmt.Errorf("look up the cluster of topic %s: %w", topic, err)
	}
	o := Origin{leaderEpoch: resp.Topics[0].Partitions[0].LeaderEpoch}
	const maxTagSize = 256
	o.Mirror, _ = extension.GetJSON[string](&resp.Topics[0].UnknownTags, extension.StoreTag, maxTagSize)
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

// IsCopied reports whether the work that a record of the topic describes may run in another cluster. That is true of a
// record that was first written there. It is also true of all records of a read-only topic, and of all records from
// before a restore or a failover, which leave a gap in the leader epochs. After a failback, these include the records
// that this cluster has written itself.
//
// The records of Java workers and of Moldau 0.2 have no header, so nothing shows that MirrorMaker has written them.
func (o Origin) IsCopied(r *kgo.Record) bool {
	for _, h := range r.Headers {
		if h.Key == OriginHeader && string(h.Value) != o.clusterID {
			return true
		}
	}
	return o.Mirror != "" || r.LeaderEpoch >= 0 && o.leaderEpoch-r.LeaderEpoch >= kafka.RestoreEpochGap
}

// Replaces reports whether a service that has read the topic with an earlier Origin must read it again. That is the
// case after a restore, and after the topic has become read-only or writable. Each such change raises the leader epoch,
// so the outdated metadata of a slow broker replaces nothing.
func (o Origin) Replaces(earlier Origin) bool {
	gap := o.leaderEpoch - earlier.leaderEpoch
	return o.clusterID != earlier.clusterID || gap >= 0 && o.Mirror != earlier.Mirror || gap >= kafka.RestoreEpochGap
}

// LeaderEpoch returns the leader epoch that the topic had when the Origin was looked up.
func (o Origin) LeaderEpoch() int32 { return o.leaderEpoch }
