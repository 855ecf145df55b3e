package admin

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// uncached is kadm's client, but asks the cluster each time which topics there are. The client's
// cache has them as they were before the last command, and lists among all topics every name that
// was asked for in vain. The answer renews that cache, by which further requests find their leaders.
type uncached struct {
	*kadm.Client
	cluster kmsg.Requestor
}

// Metadata describes the topics, or all if none is named.
func (u uncached) Metadata(ctx context.Context, topics ...string) (kadm.Metadata, error) {
	var req kmsg.MetadataRequest
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	resp, err := req.RequestWith(ctx, u.cluster)
	if err != nil {
		return kadm.Metadata{}, err
	}
	m := kadm.Metadata{Cluster: pointee(resp.ClusterID), Controller: resp.ControllerID, Topics: kadm.TopicDetails{}}
	for _, b := range resp.Brokers {
		m.Brokers = append(m.Brokers, kgo.BrokerMetadata{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	slices.SortFunc(m.Brokers, func(a, b kgo.BrokerMetadata) int { return cmp.Compare(a.NodeID, b.NodeID) })
	for _, t := range resp.Topics {
		d := kadm.TopicDetail{Topic: pointee(t.Topic), ID: t.TopicID, IsInternal: t.IsInternal, Partitions: kadm.PartitionDetails{}, Err: kerr.ErrorForCode(t.ErrorCode)}
		if errors.Is(d.Err, kerr.TopicAuthorizationFailed) {
			return kadm.Metadata{}, &kadm.AuthError{Err: d.Err}
		}
		for _, p := range t.Partitions {
			d.Partitions[p.Partition] = kadm.PartitionDetail{
				Topic: d.Topic, Partition: p.Partition, Leader: p.Leader, LeaderEpoch: p.LeaderEpoch,
				Replicas: p.Replicas, ISR: p.ISR, OfflineReplicas: p.OfflineReplicas, Err: kerr.ErrorForCode(p.ErrorCode),
			}
		}
		m.Topics[d.Topic] = d
	}
	return m, nil
}

// ListTopicsWithInternal returns the topics of Metadata.
func (u uncached) ListTopicsWithInternal(ctx context.Context, topics ...string) (kadm.TopicDetails, error) {
	m, err := u.Metadata(ctx, topics...)
	return m.Topics, err
}

// ListTopics leaves the internal ones out.
func (u uncached) ListTopics(ctx context.Context, topics ...string) (kadm.TopicDetails, error) {
	details, err := u.ListTopicsWithInternal(ctx, topics...)
	details.FilterInternal()
	return details, err
}
