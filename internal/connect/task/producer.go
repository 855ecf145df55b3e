package task

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/connect/catalog"
)

const (
	// maxTopics limits the topics that one task writes to.
	maxTopics = 10_000
	// minBatchBytes and maxBatchBytes are the bounds that the Kafka client accepts for the size of a batch.
	minBatchBytes, maxBatchBytes = 512, 64 << 20
	// batchOverhead is an upper bound of the bytes that a batch with one record has beyond the record's contents, and
	// headerOverhead the same for a header.
	batchOverhead, headerOverhead = 128, 10
)

// producer is a Kafka producer that writes with the permissions of a connector's creator, and creates missing topics.
type producer struct {
	job            *job
	client         *kgo.Client
	maxRequestSize int
	// limits maps the name of each prepared topic to the largest batch that it accepts, in bytes.
	limits sync.Map
	topics int
}

// topicSpec describes how to create a topic. -1 selects the broker's default.
type topicSpec struct {
	partitions, replicas int
	configs              map[string]*string
}

// batchLimit returns the largest batch that may be written to a topic, in bytes.
func (p *producer) batchLimit(topic string) int32 {
	if limit, ok := p.limits.Load(topic); ok {
		return limit.(int32)
	}
	return int32(p.maxRequestSize)
}

// checkSize returns an error if a record is too large for its topic, which must have been prepared. The broker would
// reject the whole batch, and the client could not tell which of its records is the cause.
func (p *producer) checkSize(r *kgo.Record) error {
	if size, limit := recordSize(r)+batchOverhead, int(p.batchLimit(r.Topic)); size > limit {
		return fmt.Errorf("the record has %d bytes, and the limit is %d. Raise both "+
			"producer.override.max.request.size "+
			"and the topic's max.message.bytes", size, limit)
	}
	return nil
}

func recordSize(r *kgo.Record) int {
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value) + headerOverhead
	}
	return size
}

// prepare checks that the connector may write to a topic. At the first call for the topic, it also waits until the
// topic exists. If spec returns nil, it leaves the creation to the broker's auto.create.topics.enable. Calls of prepare
// must not overlap.
func (p *producer) prepare(ctx context.Context, topic string, spec func(topic string) *topicSpec) error {
	if err := p.job.authorizeTopic(ctx, kmsg.ACLOperationWrite, topic); err != nil {
		return err
	}
	return p.prepareAuthorized(ctx, topic, spec)
}

// prepareAuthorized is like prepare, for a caller that has checked the permission to write.
func (p *producer) prepareAuthorized(ctx context.Context, topic string, spec func(topic string) *topicSpec) error {
	if _, ok := p.limits.Load(topic); ok {
		return nil
	}
	p.topics++
	if p.topics > maxTopics {
		return fmt.Errorf("the task has written to %d topics, which is the limit. Check how it names topics", maxTopics)
	}
	admin, err := p.job.newClient("admin")
	if err != nil {
		return err
	}
	defer admin.Close()
	if err := p.job.retry(ctx, func() error { return p.ensure(ctx, admin, topic, spec) }); err != nil {
		return err
	}
	p.limits.Store(topic, int32(min(max(maxMessageBytes(ctx, admin, topic), minBatchBytes), p.maxRequestSize)))
	return p.job.awaitProducerID(ctx, p.client)
}

// awaitProducerID must precede the first record of a client. A client with buffered records requests its ID again and
// again without a back-off. Once it has an ID, this function sends no request.
func (j *job) awaitProducerID(ctx context.Context, cl *kgo.Client) error {
	if cl.OptValue(kgo.TransactionalID) != "" {
		return nil // A transaction cannot begin without an ID.
	}
	return j.retry(ctx, func() error {
		_, _, err := cl.ProducerID(ctx)
		return explainKafka(err, "cannot start a producer")
	})
}

// ensure returns nil if the topic exists. Otherwise it tries to create the topic.
func (p *producer) ensure(ctx context.Context, admin *kgo.Client, topic string, spec func(string) *topicSpec) error {
	_, err := client.DescribeTopic(ctx, p.client, topic, false)
	if !errors.Is(err, kerr.UnknownTopicOrPartition) {
		return explainKafka(err, "cannot look up the topic %s", topic)
	}
	create := connect.Permission{
		Operation: kmsg.ACLOperationCreate, Resource: kmsg.ACLResourceTypeCluster, Name: clusterName,
	}
	if p.job.Authorize(ctx, create) != nil {
		if err := p.job.authorizeTopic(ctx, kmsg.ACLOperationCreate, topic); err != nil {
			return connect.Retriable(fmt.Errorf("the topic %s does not exist: %w", topic, err))
		}
	}
	s := spec(topic)
	if s != nil {
		resp, err := kadm.NewClient(admin).CreateTopic(ctx, int32(s.partitions), int16(s.replicas), s.configs, topic)
		if err != nil && !errors.Is(err, kerr.TopicAlreadyExists) {
			return explainKafka(client.ExplainError(err, resp.ErrMessage), "cannot create the topic %s", topic)
		}
	}
	// The brokers need a moment to learn about a new topic, which is not worth a warning.
	for attempt := range creationAttempts {
		if _, err = client.DescribeTopic(ctx, p.client, topic, s == nil); err == nil {
			return nil
		}
		_ = pause.For(ctx, 5*time.Millisecond<<attempt) // The next request fails if ctx has ended.
	}
	return connect.Retriable(fmt.Errorf("the topic %s does not exist. Create it, or set "+
		"topic.creation.default.partitions and topic.creation.default.replication.factor", topic))
}

const (
	// clusterName is the name of the cluster in ACLs.
	clusterName = "kafka-cluster"
	// creationAttempts is how often ensure looks for a topic that it has created.
	creationAttempts = 8
)

// maxMessageBytes returns a topic's max.message.bytes. If it cannot be read, the result is the largest possible limit.
func maxMessageBytes(ctx context.Context, admin *kgo.Client, topic string) int {
	resources, _ := kadm.NewClient(admin).DescribeTopicConfigs(ctx, topic)
	for _, resource := range resources {
		for _, c := range resource.Configs {
			if limit, err := strconv.Atoi(c.MaybeValue()); err == nil && c.Key == "max.message.bytes" {
				return limit
			}
		}
	}
	return maxBatchBytes
}

// explainKafka adds context to an error of the Kafka client, and marks it as retriable unless the broker has rejected
// the request for good. It returns nil if err is nil.
func explainKafka(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	explained := err
	if !client.IsExplained(err) {
		explained = client.ExplainError(err, "")
	}
	explained = fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), explained)
	if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
		return explained
	}
	return connect.Retriable(explained)
}

// creationSpec returns the settings topic.creation.* for a new topic of a source (KIP-158), or nil if there are none.
// The first group that matches the topic takes precedence over the group default.
func (j *job) creationSpec(topic string) *topicSpec {
	values := j.Config.WithPrefix("topic.creation.default.")
	for _, group := range j.Config.List("topic.creation.groups") {
		own := j.Config.WithPrefix("topic.creation." + group + ".")
		includes, _ := catalog.MatchAny(own["include"]) // Catalog.Build has checked the patterns.
		excludes, _ := catalog.MatchAny(own["exclude"])
		if includes(topic) && !excludes(topic) {
			// As in Kafka, a group inherits only the numbers of partitions and replicas.
			for _, key := range []string{"partitions", "replication.factor"} {
				own[key] = cmp.Or(own[key], values[key], "-1")
			}
			values = own
			break
		}
	}
	if len(values) == 0 || !j.spec.Worker.CanCreateTopics {
		return nil
	}
	spec := &topicSpec{partitions: -1, replicas: -1, configs: map[string]*string{}}
	for key, value := range values {
		switch key {
		case "partitions":
			spec.partitions, _ = strconv.Atoi(strings.TrimSpace(value))
		case "replication.factor":
			spec.replicas, _ = strconv.Atoi(strings.TrimSpace(value))
		case "include", "exclude":
		default:
			spec.configs[key] = &value
		}
	}
	return spec
}
