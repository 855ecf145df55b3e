package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/backoff"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/extension/usertag"
	"moldau.dev/moldau/internal/kafka/fetch"
	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/engine/definitions"
	"moldau.dev/moldau/internal/sql/planner"
	"moldau.dev/moldau/internal/streams/task"
)

// cluster is the engine's access to the brokers. It checks no permissions of users. It is safe for concurrent use.
type cluster struct {
	config Config
	client *kgo.Client

	mu sync.Mutex
	// written has the topics as they were when client last produced to them.
	written map[string]topicInfo
}

type topicInfo struct {
	id         [16]byte
	partitions int32
	replicas   int16
}

const (
	// clientID is the client ID and the software name of the clients that work for users.
	clientID = "moldau-sql"
	// catalogClientID is the client ID for the definitions and for metadata. Every statement needs these, so a quota
	// that throttles the queries must not apply to them.
	catalogClientID = "moldau-sql-catalog"
)

func newCluster(config Config, extra ...kgo.Opt) (c *cluster, err error) {
	c = &cluster{config: config, written: map[string]topicInfo{}}
	c.client, err = c.newClient(
		append(extra, kgo.RecordPartitioner(client.NewPartitioner()), kgo.MaxBufferedBytes(16<<20))...)
	return c, err
}

func (c *cluster) newClient(extra ...kgo.Opt) (*kgo.Client, error) {
	options, err := c.config.Host.ClientOptions()
	if err != nil {
		return nil, err
	}
	own := []kgo.Opt{
		kgo.ClientID(catalogClientID), client.WatchBrokers(), kgo.ProducerLinger(0),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.RetryBackoffFn(backoff.Policy{Min: 10 * time.Millisecond, Max: time.Second}.Delay),
	}
	return kgo.NewClient(slices.Concat(options, own, extra)...)
}

// sendFor calls send with a client that works for a user, or with the engine's own client if the user is zero. The
// user's client is new, because the caller may hold up other users, and must not wait for an earlier throttle.
func (c *cluster) sendFor(user usertag.User, send func(*kgo.Client) error) error {
	if user.Principal == "" {
		return send(c.client)
	}
	own, err := c.newClient(kgo.ClientID(clientID), workFor(user))
	if err != nil {
		return err
	}
	defer own.Close()
	return send(own)
}

// describeTopic describes a topic, and reports whether it exists.
func (c *cluster) describeTopic(ctx context.Context, name string) (topicInfo, bool, error) {
	topic, err := client.DescribeTopic(ctx, c.client, name, false)
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.InvalidTopicException):
		return topicInfo{}, false, nil
	case err != nil:
		return topicInfo{}, false, fmt.Errorf("describe topic %s: %w", name, client.ExplainError(err, ""))
	case len(topic.Partitions) == 0:
		return topicInfo{}, false, nil
	}
	return topicInfo{topic.TopicID, int32(len(topic.Partitions)), int16(len(topic.Partitions[0].Replicas))}, true, nil
}

// listTopics returns all topics, sorted by name.
func (c *cluster) listTopics(ctx context.Context) (topics []api.Topic, _ error) {
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.client)
	if err != nil {
		return nil, fmt.Errorf("list the topics: %w", err)
	}
	for _, t := range resp.Topics {
		topic := api.Topic{Name: *t.Topic}
		for _, p := range t.Partitions {
			topic.Replicas = append(topic.Replicas, len(p.Replicas))
		}
		topics = append(topics, topic)
	}
	sorts.SortFunc(topics, func(a, b api.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return topics, nil
}

// replicationFactor returns the replication factor for internal topics.
func (c *cluster) replicationFactor(ctx context.Context) (int16, error) {
	if c.config.ReplicationFactor != 0 {
		return c.config.ReplicationFactor, nil
	}
	metadata, err := kadm.NewClient(c.client).BrokerMetadata(ctx)
	return int16(min(3, len(metadata.Brokers))), err
}

func (c *cluster) createInternalTopic(
	ctx context.Context, name string, partitions int32, configs map[string]string,
) error {
	replicas, err := c.replicationFactor(ctx)
	if err == nil {
		_, err = c.createTopic(ctx, usertag.User{}, planner.Topic{
			Name: name, Partitions: partitions, Replicas: replicas, Configs: configs,
		})
	}
	return err
}

// createTopic creates a topic unless it exists, and waits until the brokers describe it.
func (c *cluster) createTopic(ctx context.Context, user usertag.User, t planner.Topic) (info topicInfo, err error) {
	configs := map[string]*string{}
	for key, value := range t.Configs {
		configs[key] = &value
	}
	spec := client.TopicSpec{Name: t.Name, Partitions: t.Partitions, Replicas: t.Replicas, Configs: configs}
	if err := c.sendFor(user, func(cl *kgo.Client) error { return client.CreateTopic(ctx, cl, spec) }); err != nil {
		return info, fmt.Errorf("create topic %s: %w", t.Name, err)
	}
	c.awaitMetadata(ctx, t.Name, func(t kmsg.MetadataResponseTopic) bool { return t.ErrorCode == 0 })
	err = poll(ctx, func() (exists bool, err error) {
		info, exists, err = c.describeTopic(ctx, t.Name)
		return exists, err
	})
	return info, err
}

// deleteTopic deletes a topic by ID, or by name if the ID is zero. The topic need not exist.
func (c *cluster) deleteTopic(ctx context.Context, name string, id [16]byte) error {
	return c.deleteTopicFor(ctx, usertag.User{}, name, id)
}

// deleteTopicFor is like deleteTopic, for a topic whose deletion a user has asked for.
func (c *cluster) deleteTopicFor(ctx context.Context, user usertag.User, name string, id [16]byte) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{TopicID: id}}
	if id == [16]byte{} {
		req.Topics[0].Topic = &name
	}
	err := c.sendFor(user, func(cl *kgo.Client) error {
		resp, err := req.RequestWith(ctx, cl)
		if err == nil && len(resp.Topics) == 1 {
			return kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		}
		return err
	})
	if errors.Is(err, kerr.TopicDeletionDisabled) {
		c.config.Logger.Warn("A topic of a SQL query cannot be deleted", "topic", name, "error", err,
			"hint", "set delete.topic.enable to true, and then delete the topic yourself")
		return nil
	}
	if err != nil && !errors.Is(err, kerr.UnknownTopicID) && !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return fmt.Errorf("delete topic %s: %w", name, client.ExplainError(err, ""))
	}
	c.awaitMetadata(ctx, name, func(t kmsg.MetadataResponseTopic) bool { return t.ErrorCode != 0 || t.TopicID != id })
	return nil
}

// deleteTopicsOf deletes the internal topics of a group by their prefix. A group that has expired no longer lists them.
func (c *cluster) deleteTopicsOf(ctx context.Context, group string) error {
	topics, err := c.listTopics(ctx)
	for _, topic := range topics {
		if err == nil && strings.HasPrefix(topic.Name, group+"-") {
			err = c.deleteTopic(ctx, topic.Name, [16]byte{})
		}
	}
	return err
}

// awaitMetadata waits until all brokers know of a change of a topic, because the next statement may ask any of them. It
// skips a broker that fails, and waits for at most two seconds.
func (c *cluster) awaitMetadata(ctx context.Context, name string, isChanged func(kmsg.MetadataResponseTopic) bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var waits sync.WaitGroup
	for _, broker := range c.client.DiscoveredBrokers() {
		waits.Go(func() {
			_ = poll(ctx, func() (bool, error) {
				req := kmsg.NewPtrMetadataRequest()
				req.Topics, req.AllowAutoTopicCreation = []kmsg.MetadataRequestTopic{{Topic: &name}}, false
				resp, err := req.RequestWith(ctx, broker)
				return err == nil && slices.ContainsFunc(resp.Topics, isChanged), err
			})
		})
	}
	waits.Wait()
}

// produce writes records to one topic, and waits for their acknowledgements.
func (c *cluster) produce(ctx context.Context, topic string, records []*kgo.Record) error {
	info, exists, err := c.describeTopic(ctx, topic)
	if err != nil || !exists {
		return cmp.Or(err, fmt.Errorf("write to topic %s: %w", topic, fetch.ErrNoTopic))
	}
	c.mu.Lock()
	earlier, isKnown := c.written[topic]
	c.written[topic] = info
	c.mu.Unlock()
	if isKnown && earlier.id != info.id {
		c.client.PurgeTopicsFromProducing(topic) // The client would keep the ID of the deleted topic.
	}
	// A canceled record would also fail the records of other users in its partition, so only a timeout ends the wait.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), statementTimeout)
	defer cancel()
	if err := client.ProduceAll(ctx, c.client, records); err != nil {
		return fmt.Errorf("write to topic %s: %w", topic, client.ExplainProduceError(err))
	}
	return nil
}

// awaitEmptyGroup blocks until a streams group has no members.
func (c *cluster) awaitEmptyGroup(ctx context.Context, id string) error {
	return poll(ctx, func() (bool, error) {
		group := client.Group{Group: id, Type: client.StreamsGroup}
		err := client.DescribeGroups(ctx, c.client, &group)
		return len(group.Members) == 0, err
	})
}

// committed returns the offsets of a group. It waits for open transactions.
func (c *cluster) committed(ctx context.Context, group string) (committed kadm.OffsetResponses, _ error) {
	err := poll(ctx, func() (_ bool, err error) {
		committed, err = kadm.NewClient(c.client).FetchOffsets(kadm.RequireStable(ctx), group)
		if err = cmp.Or(err, committed.Error()); kerr.IsRetriable(err) {
			return false, nil
		}
		return true, err
	})
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, fmt.Errorf("fetch the offsets of group %s: %w", group, client.ExplainError(err, ""))
	}
	return committed, nil
}

// hasLostGroup reports whether a query needs its group, and that group has neither offsets nor a topology.
func (c *cluster) hasLostGroup(ctx context.Context, q *definitions.Query) (bool, error) {
	if q.JoinedGroup != q.Current.Group {
		return false, nil
	}
	if committed, err := c.committed(ctx, q.Current.Group); err != nil || len(committed) > 0 {
		return false, err
	}
	group := client.Group{Group: q.Current.Group, Type: client.StreamsGroup}
	err := client.DescribeGroups(ctx, c.client, &group)
	return err == nil && group.State == "", err
}

// position returns the offsets up to which a version has committed its work. It waits for open transactions.
func (c *cluster) position(ctx context.Context, v *definitions.Version) (definitions.Position, error) {
	committed, err := c.committed(ctx, v.Group)
	if err != nil {
		return nil, err
	}
	position, saved := definitions.Position{}, v.ResetPosition()
	names := slices.AppendSeq(slices.Collect(maps.Keys(saved)), maps.Keys(committed))
	sorts.Sort(names)
	for _, name := range slices.Compact(names) {
		topic, exists, err := c.describeTopic(ctx, name)
		if err != nil {
			return nil, err
		}
		p := definitions.TopicPosition{ID: topic.id, Offsets: map[int32]int64{}, Metadata: map[int32]string{}}
		if old := saved[name]; !exists || old.ID == topic.id {
			p.ID = old.ID
			maps.Copy(p.Offsets, old.Offsets)
			maps.Copy(p.Metadata, old.Metadata)
		}
		for partition, o := range committed[name] {
			if o.At >= 0 {
				// The position of all partitions must fit into one record of the definitions.
				short := task.Offset{Next: o.At, Metadata: o.Metadata}.Shortened()
				p.Offsets[partition], p.Metadata[partition] = o.At, short.Metadata
			}
		}
		position[name] = p
	}
	return position, nil
}
