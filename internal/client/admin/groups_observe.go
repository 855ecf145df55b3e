package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/lag"
	"moldau.dev/moldau/internal/kafka/extension/observed"
	"moldau.dev/moldau/internal/kafka/fetch"
)

const (
	// observeTimeout limits how long the brokers may take to report which consumers fetch from their replicas.
	observeTimeout = 10 * time.Second
	// sampleRecords and sampleBytes limit how many of a partition's newest records are read to find its most frequent
	// key.
	sampleRecords = 1000
	sampleBytes   = 1 << 20
)

// observation holds the data for diagnosing a group's lag, collected from its coordinator and from the replicas of the
// partitions that it reads.
type observation struct {
	lag.Group
	at         time.Time
	topics     kadm.TopicDetails
	partitions map[string]map[int32]*lag.Partition
	clients    map[string]observed.Client // clients maps each member ID to the member's client ID and host.
	starts     client.Progress            // starts holds the start offsets of a share group.
}

func errNoObservations(broker int32) error {
	return withHint(fmt.Errorf("broker %d does not report observations of consumers: only Moldau brokers do", broker),
		"'moldau groups describe' shows the lag of each partition")
}

// observe collects the data for diagnosing a group's lag, first from its coordinator and then from every in-sync
// replica of the partitions that the group reads.
func (cl *Client) observe(ctx context.Context, g *client.Group) (*observation, error) {
	seen, err := cl.observeGroup(ctx, g)
	if err != nil {
		return nil, err
	}
	o := &observation{
		Group:      lag.Group{Group: seen, Name: g.Group, State: g.State, Share: g.Type == client.ShareGroup},
		at:         cl.opts.Now(),
		partitions: map[string]map[int32]*lag.Partition{},
		clients:    map[string]observed.Client{},
	}
	if o.Share {
		all, err := cl.fetchProgress(ctx, g)
		if err = cmp.Or(err, all[g.Group].Err); err != nil {
			return nil, err
		}
		o.starts = all[g.Group]
		o.HasHiddenTopics = o.HasHiddenTopics || g.Scope.HasHiddenTopics
		seen.Topics = append(seen.Topics, sorts.SortedKeys(o.starts.Offsets)...)
	}
	for topic := range seen.Commits {
		o.partitions[topic] = map[int32]*lag.Partition{}
	}
	owners := map[replicaKey]*observed.Client{}
	for _, m := range g.Members {
		member := observed.NewClient(m.ClientID, m.Host)
		o.Members, o.clients[m.MemberID] = append(o.Members, member), member
		for topic, partitions := range m.Assigned {
			o.partitions[topic] = map[int32]*lag.Partition{}
			for _, p := range partitions {
				owners[replicaKey{topic: topic, partition: p}] = &member
			}
		}
	}
	for _, topic := range seen.Topics {
		o.partitions[topic] = map[int32]*lag.Partition{}
	}
	if len(o.partitions) == 0 {
		return o, nil
	}
	if o.topics, err = cl.kadm.ListTopicsWithInternal(ctx, sorts.SortedKeys(o.partitions)...); err != nil {
		return nil, err
	}
	for _, t := range o.topics.Sorted() {
		if errors.Is(t.Err, kerr.UnknownTopicOrPartition) {
			o.Missing = append(o.Missing, t.Topic)
		} else if t.Err != nil && len(t.Partitions) == 0 {
			return nil, fmt.Errorf("describe topic %s: %w", t.Topic, client.ExplainError(t.Err, ""))
		}
		for _, d := range t.Partitions.Sorted() {
			p := &lag.Partition{
				Topic:     t.Topic,
				Index:     d.Partition,
				Committed: -1,
				Owner:     owners[replicaKey{topic: t.Topic, partition: d.Partition}],
				Problem:   "it has no leader",
			}
			if d.Leader >= 0 {
				p.Problem = fmt.Sprintf("its leader, broker %d, does not respond for it", d.Leader)
			}
			if marks := seen.Commits[t.Topic][d.Partition]; len(marks) > 0 {
				p.Committed = marks[len(marks)-1].Offset
			} else if start, ok := o.starts.Offsets.Lookup(t.Topic, d.Partition); ok {
				p.Committed = start.At
			}
			o.partitions[t.Topic][d.Partition], o.Partitions = p, append(o.Partitions, p)
		}
	}
	return o, cl.observeReplicas(ctx, o)
}

func (cl *Client) observeGroup(ctx context.Context, g *client.Group) (observed.Group, error) {
	req := kmsg.NewPtrDescribeGroupsRequest()
	req.Groups = []string{g.Group}
	observed.Put(&req.UnknownTags, true)
	// Send the request directly to the group coordinator. If franz-go routed it, it would rebuild the request and drop
	// the tagged field that asks for Moldau's lag diagnostics.
	resp, err := req.RequestWith(ctx, cl.kgo.Broker(int(g.Coordinator)))
	if err != nil {
		return observed.Group{}, err
	}
	for _, d := range resp.Groups {
		if seen, ok := observed.Get[observed.Group](&d.UnknownTags); ok {
			return seen, nil
		}
		if d.ErrorCode != 0 && g.Type == client.ClassicGroup {
			return observed.Group{}, client.ExplainCode(d.ErrorCode, nil)
		}
	}
	return observed.Group{}, errNoObservations(g.Coordinator)
}

// observeReplicas requests lag diagnostics for the group's partitions from all their brokers concurrently. If a
// partition's leader does not respond, the partition remains marked as unavailable.
func (cl *Client) observeReplicas(ctx context.Context, o *observation) error {
	ctx, cancel := context.WithTimeout(ctx, observeTimeout)
	defer cancel()
	requests := o.requests()
	brokers := sorts.SortedKeys(requests)
	responses := make([]*kmsg.DescribeProducersResponse, len(brokers))
	var wg sync.WaitGroup
	for i, id := range brokers {
		wg.Go(func() {
			if resp, err := cl.kgo.Broker(int(id)).RetriableRequest(ctx, requests[id]); err == nil {
				responses[i] = resp.(*kmsg.DescribeProducersResponse)
			}
		})
	}
	wg.Wait()
	for i, resp := range responses {
		if resp == nil {
			continue
		}
		for _, t := range resp.Topics {
			for _, partitionResp := range t.Partitions {
				if err := o.add(brokers[i], t.Topic, &partitionResp); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// requests builds the requests for lag diagnostics, which are a Moldau extension of DescribeProducers. It returns one
// request for each broker that has an in-sync replica of a partition that the group consumes.
func (o *observation) requests() map[int32]*kmsg.DescribeProducersRequest {
	requests := map[int32]*kmsg.DescribeProducersRequest{}
	for topic, partitions := range o.partitions {
		queries := map[int32]observed.PartitionOffsets{}
		for index, p := range partitions {
			for _, broker := range o.topics[topic].Partitions[index].ISR {
				if queries[broker] == nil {
					queries[broker] = observed.PartitionOffsets{}
				}
				queries[broker][index] = p.Committed
			}
		}
		for broker, query := range queries {
			if requests[broker] == nil {
				requests[broker] = kmsg.NewPtrDescribeProducersRequest()
				if o.Share {
					observed.Put(&requests[broker].UnknownTags, observed.ShareGroup(o.Name))
				}
			}
			t := kmsg.DescribeProducersRequestTopic{Topic: topic, Partitions: sorts.SortedKeys(query)}
			observed.Put(&t.UnknownTags, query)
			requests[broker].Topics = append(requests[broker].Topics, t)
		}
	}
	return requests
}

// add merges one replica's DescribeProducers response into the group's lag diagnostics. The partition's state comes
// from the leader. A follower's response adds the consumers that fetch from the follower.
func (o *observation) add(
	broker int32, topic string, partitionResp *kmsg.DescribeProducersResponseTopicPartition,
) error {
	p := o.partitions[topic][partitionResp.Partition]
	err := kerr.ErrorForCode(partitionResp.ErrorCode)
	seen, reported := observed.Get[observed.Partition](&partitionResp.UnknownTags)
	leads := broker == o.topics[topic].Partitions[partitionResp.Partition].Leader
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return withHint(client.ExplainError(err, ""),
			"observing the consumers of topic %s requires an ACL that allows Read on it", topic)
	case !reported && leads && err == nil:
		return errNoObservations(broker)
	case !reported || p == nil:
		return nil
	}
	readers := append(p.Readers, seen.Readers...)
	crowded := p.HasUntrackedReaders || seen.HasUntrackedReaders
	growth := p.Growth
	if n := len(seen.Growth); n > 0 && (len(growth) == 0 || seen.Growth[n-1].Ago < growth[len(growth)-1].Ago) {
		growth = seen.Growth
	}
	if leads && err == nil {
		p.Partition, p.Problem = seen, ""
		if seen.Queue != nil {
			p.Committed = seen.Queue.StartOffset
			p.LockOwner = o.clients[seen.Queue.AcquiredBy]
		} else if o.Share {
			stored, err := o.starts.Position(topic, p.Index, p.LogStartOffset, p.HighWatermark)
			p.Complete = stored.Complete
			if err != nil {
				p.Problem = fmt.Sprintf("its start offset cannot be read: %v", client.ExplainError(err, ""))
			}
		}
		if seen.IsUnreadUnknown {
			p.Problem = fmt.Sprintf("the search for its first waiting record has ended at offset %d, "+
				"after too many aborted batches", seen.Unread)
		}
	}
	p.Readers = readers
	p.HasUntrackedReaders = crowded
	p.Growth = growth
	for _, producer := range partitionResp.ActiveProducers {
		if first := producer.CurrentTxnStartOffset; leads && first >= 0 && first <= seen.LastStableOffset {
			p.Producer = producer.ProducerID
		}
	}
	return nil
}

// sampleKeys counts the keys of the newest records of a partition. The sample is optional, so errors are ignored.
func (cl *Client) sampleKeys(ctx context.Context, topic kadm.TopicDetail, p *lag.Partition) {
	leader := cl.kgo.Broker(int(topic.Partitions[p.Index].Leader))
	results, err := fetch.Request{Uncommitted: true}.Send(ctx, leader, fetch.Cursor{
		Topic: topic.Topic, TopicID: topic.ID, Partition: p.Index, LeaderEpoch: -1,
		Position: fetch.Position{Offset: max(p.Unread, p.HighWatermark-sampleRecords)}, MaxBytes: sampleBytes,
	})
	if err != nil || results[0].Err != nil {
		return
	}
	p.Keys = map[string]int{}
	for batch, err := range results[0].Batches() {
		if err != nil || batch.IsLegacy {
			return
		}
		if batch.IsHidden {
			continue
		}
		for r, err := range batch.Records(16 * sampleBytes) {
			if err != nil || p.Sampled == sampleRecords {
				return
			}
			p.Sampled++
			if r.Key != nil {
				p.Keys[observed.Truncate(string(r.Key))]++
			}
		}
	}
}
