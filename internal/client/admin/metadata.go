package admin

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// uncachedClient is a kadm client that bypasses franz-go's metadata cache. The cache may be stale, and it lists topics
// that were once requested but do not exist. Responses still update the cache, so that later requests find the current
// partition leaders. It marks all topics for which kafka.IsInternal is true as internal.
type uncachedClient struct {
	*kadm.Client
	cluster kmsg.Requestor
}

// Metadata describes the named topics, or all topics if none is named.
func (u uncachedClient) Metadata(ctx context.Context, topics ...string) (kadm.Metadata, error) {
	var req kmsg.MetadataRequest
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}
	return u.requestMetadata(ctx, &req)
}

// ListBrokers returns the brokers, sorted by ID. Unlike kadm's method, it does not request the metadata of all topics.
func (u uncachedClient) ListBrokers(ctx context.Context) (kadm.BrokerDetails, error) {
	// A nil list would request all topics.
	m, err := u.requestMetadata(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}})
	return m.Brokers, err
}

func (u uncachedClient) requestMetadata(ctx context.Context, req *kmsg.MetadataRequest) (kadm.Metadata, error) {
	resp, err := req.RequestWith(ctx, u.cluster)
	if err != nil {
		return kadm.Metadata{}, err
	}
	m := kadm.Metadata{Cluster: orEmpty(resp.ClusterID), Controller: resp.ControllerID, Topics: kadm.TopicDetails{}}
	for _, b := range resp.Brokers {
		m.Brokers = append(m.Brokers, kgo.BrokerMetadata{NodeID: b.NodeID, Host: b.Host, Port: b.Port, Rack: b.Rack})
	}
	sorts.SortFunc(m.Brokers, func(a, b kgo.BrokerMetadata) int { return cmp.Compare(a.NodeID, b.NodeID) })
	for _, t := range resp.Topics {
		d := kadm.TopicDetail{
			Topic:      orEmpty(t.Topic),
			ID:         t.TopicID,
			IsInternal: t.IsInternal || kafka.IsInternal(orEmpty(t.Topic)),
			Partitions: kadm.PartitionDetails{},
			Err:        kerr.ErrorForCode(t.ErrorCode),
		}
		if errors.Is(d.Err, kerr.TopicAuthorizationFailed) {
			return kadm.Metadata{}, &kadm.AuthError{Err: d.Err}
		}
		for _, p := range t.Partitions {
			d.Partitions[p.Partition] = kadm.PartitionDetail{
				Topic:           d.Topic,
				Partition:       p.Partition,
				Leader:          p.Leader,
				LeaderEpoch:     p.LeaderEpoch,
				Replicas:        p.Replicas,
				ISR:             p.ISR,
				OfflineReplicas: p.OfflineReplicas,
				Err:             kerr.ErrorForCode(p.ErrorCode),
			}
		}
		m.Topics[d.Topic] = d
	}
	return m, nil
}

// ListTopicsWithInternal returns the named topics, or all topics including internal ones.
func (u uncachedClient) ListTopicsWithInternal(ctx context.Context, topics ...string) (kadm.TopicDetails, error) {
	m, err := u.Metadata(ctx, topics...)
	return m.Topics, err
}

// ListTopics is like ListTopicsWithInternal but omits internal topics.
func (u uncachedClient) ListTopics(ctx context.Context, topics ...string) (kadm.TopicDetails, error) {
	details, err := u.ListTopicsWithInternal(ctx, topics...)
	details.FilterInternal()
	return details, err
}

// nextBrokerAfter is how long requestAnyBroker waits for a response before it also tries the next broker.
const nextBrokerAfter = time.Second

// requestAnyBroker sends a read-only request to one broker after another and returns the first successful response.
// Requests to slower brokers may stay in flight until the client is closed.
//
// It does not let franz-go choose the broker. Without an active controller, dead brokers stay in the metadata, and
// franz-go would keep retrying one of them.
func requestAnyBroker[Req, Resp any](
	ctx context.Context,
	kafkaClient *kgo.Client,
	req *Req,
	send func(*Req, context.Context, kmsg.Requestor) (*Resp, error),
) (*Resp, error) {
	type result struct {
		resp *Resp
		err  error
	}
	brokers := append(kafkaClient.DiscoveredBrokers(), kafkaClient.SeedBrokers()...)
	results := make(chan result, len(brokers))
	for next, failed := 0, 0; ; next++ {
		if next < len(brokers) {
			// Give each goroutine its own copy of the request, because franz-go writes the API version into it.
			broker, reqCopy := brokers[next], *req
			go func() {
				resp, err := send(&reqCopy, ctx, broker)
				results <- result{resp, err}
			}()
		}
		select {
		case a := <-results:
			failed++
			if a.err == nil || failed == len(brokers) {
				return a.resp, a.err
			}
		case <-time.After(nextBrokerAfter):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
