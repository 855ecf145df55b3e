package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka"
)

// partitionFilters are the flags that restrict the output of kafka-topics --describe to some partitions.
var partitionFilters = []string{
	"under-replicated-partitions", "unavailable-partitions", "under-min-isr-partitions", "at-min-isr-partitions",
}

// describedTopic holds what kafka-topics --describe prints about a topic.
type describedTopic struct {
	name string
	id   kafka.UUID
	// partitions is sorted by partition number.
	partitions []describedPartition
	configs    []kmsg.DescribeConfigsResponseResourceConfig
	configsErr error
}

type describedPartition struct {
	partition, leader int32
	replicas, isr     []int32
	// elr and lastKnownELR are the eligible leader replicas (KIP-966) as printed.
	elr, lastKnownELR string
	// reassignment is nil unless the partition is being reassigned.
	reassignment *admin.Reassignment
}

// describedTopics holds topics by name.
type describedTopics map[string]*describedTopic

func describeTopics(ctx context.Context, in *invocation, c *cluster, all []kmsg.MetadataResponseTopic) error {
	selected, byID, err := selectTopicsToDescribe(in, all)
	if err != nil || len(selected) == 0 {
		return err
	}
	topics := newDescribedTopics(selected)
	if !byID { // Kafka's tool also omits the ELR for --topic-id.
		if err := topics.readELR(ctx, c, in.int32("partition-size-limit-per-response")); err != nil {
			return err
		}
	}
	if err := topics.readConfigs(ctx, c); err != nil {
		return err
	}
	if err := topics.readReassignments(ctx, c); err != nil {
		return err
	}
	names := topicNames(selected)
	jdk.SortByBucket(names, len(names), jdk.HashCode)
	for _, name := range names {
		if err := topics[name].print(in); err != nil {
			return err
		}
	}
	return nil
}

// selectTopicsToDescribe applies --topic-id or, if that is absent or zero, --topic.
func selectTopicsToDescribe(
	in *invocation, topics []kmsg.MetadataResponseTopic,
) (selected []kmsg.MetadataResponseTopic, byID bool, err error) {
	if in.count("if-exists", "topic", "topic-id") == 3 {
		in.println("Only topic id will be used when both --topic and --topic-id are specified " +
			"and topicId is not Uuid.ZERO_UUID")
	}
	var id kafka.UUID
	if in.has("topic-id") {
		if id, err = kafka.ParseUUID(in.value("topic-id")); err != nil {
			return nil, false, err
		}
	}
	if id.IsZero() {
		selected, err = selectTopicsByName(in, topics)
		return selected, false, err
	}
	selected = slices.DeleteFunc(topics, func(t kmsg.MetadataResponseTopic) bool { return t.TopicID != id })
	if len(selected) == 0 && !in.has("if-exists") {
		return nil, true, illegalArgumentf("TopicId '%v' does not exist as expected", id)
	}
	return selected, true, nil
}

func newDescribedTopics(metadata []kmsg.MetadataResponseTopic) describedTopics {
	topics := describedTopics{}
	for _, t := range metadata {
		topic := &describedTopic{name: *t.Topic, id: t.TopicID}
		for _, p := range t.Partitions {
			topic.partitions = append(topic.partitions, describedPartition{
				partition: p.Partition, leader: p.Leader, replicas: p.Replicas, isr: p.ISR,
				elr: "N/A", lastKnownELR: "N/A",
			})
		}
		sorts.SortFunc(topic.partitions, func(a, b describedPartition) int {
			return cmp.Compare(a.partition, b.partition)
		})
		topics[topic.name] = topic
	}
	return topics
}

// find returns a partition, or nil if it is not being described.
func (topics describedTopics) find(topic string, partition int32) *describedPartition {
	if t := topics[topic]; t != nil && partition >= 0 && int(partition) < len(t.partitions) {
		return &t.partitions[partition]
	}
	return nil
}

// readELR adds the eligible leader replicas, if the cluster supports DescribeTopicPartitions. It also updates the
// leader and the ISR, so that each line shows the state at one moment.
func (topics describedTopics) readELR(ctx context.Context, c *cluster, pageSize int32) error {
	versions, err := admin.ReadAPIVersions(ctx, c)
	if err != nil || !slices.ContainsFunc(versions.ApiKeys, func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == kmsg.DescribeTopicPartitions.Int16()
	}) {
		return err
	}
	req := kmsg.NewPtrDescribeTopicPartitionsRequest()
	req.ResponsePartitionLimit = pageSize
	for name := range topics {
		req.Topics = append(req.Topics, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name})
	}
	for {
		resp, err := req.RequestWith(ctx, c)
		if err != nil {
			return err
		}
		for _, t := range resp.Topics {
			if err := client.ExplainCode(t.ErrorCode, nil); err != nil || t.Topic == nil {
				return err
			}
			for _, p := range t.Partitions {
				if described := topics.find(*t.Topic, p.Partition); described != nil {
					*described = describedPartition{
						partition: p.Partition, leader: p.LeaderID, replicas: p.Replicas, isr: p.ISR,
						elr: joinValues(p.EligibleLeaderReplicas, ","), lastKnownELR: joinValues(p.LastKnownELR, ","),
					}
				}
			}
		}
		if resp.NextCursor == nil {
			return nil
		}
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{
			Topic: resp.NextCursor.Topic, Partition: resp.NextCursor.Partition,
		}
	}
}

func (topics describedTopics) readConfigs(ctx context.Context, c *cluster) error {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for name := range topics {
		req.Resources = append(req.Resources,
			kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, r := range resp.Resources {
		if t := topics[r.ResourceName]; t != nil {
			t.configs = r.Configs
			t.configsErr = client.ExplainCode(r.ErrorCode, r.ErrorMessage)
			jdk.SortByBucket(t.configs, jdk.DefaultCapacity, func(c kmsg.DescribeConfigsResponseResourceConfig) int32 {
				return jdk.HashCode(c.Name)
			})
		}
	}
	return nil
}

// readReassignments adds the reassignments in progress, if the user may list them.
func (topics describedTopics) readReassignments(ctx context.Context, c *cluster) error {
	active, err := admin.ReadReassignments(ctx, c)
	if err != nil && !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return err
	}
	for _, r := range active {
		if described := topics.find(r.Topic, r.Partition); described != nil {
			described.reassignment = &r
		}
	}
	return nil
}

func (t *describedTopic) print(in *invocation) error {
	if t.configsErr != nil || len(t.partitions) == 0 {
		return t.configsErr
	}
	var overrides []string
	minISR := 1
	for _, c := range t.configs {
		value := orNull(c.Value)
		if c.Source != kmsg.ConfigSourceDefaultConfig {
			overrides = append(overrides, c.Name+"="+value)
		}
		if n, err := strconv.Atoi(value); err == nil && c.Name == "min.insync.replicas" {
			minISR = n
		}
	}
	unfiltered := in.count(partitionFilters...) == 0
	if unfiltered && (len(overrides) > 0 || !in.has("topics-with-overrides")) {
		in.printf("Topic: %s\tTopicId: %v\tPartitionCount: %d\tReplicationFactor: %d\tConfigs: %s\n",
			t.name, t.id, len(t.partitions), t.partitions[0].replicationFactor(), strings.Join(overrides, ","))
	}
	if in.has("topics-with-overrides") {
		return nil
	}
	for _, p := range t.partitions {
		if unfiltered ||
			in.has("under-replicated-partitions") && len(p.isr) < p.replicationFactor() ||
			in.has("unavailable-partitions") && p.leader < 0 ||
			in.has("under-min-isr-partitions") && (p.leader < 0 || len(p.isr) < minISR) ||
			in.has("at-min-isr-partitions") && len(p.isr) == minISR {
			p.print(in, t.name)
		}
	}
	return nil
}

// replicationFactor returns the number of replicas without those that a reassignment is adding.
func (p *describedPartition) replicationFactor() int {
	r := p.reassignment
	if r != nil && slices.ContainsFunc(slices.Concat(r.Adding, r.Removing), func(id int32) bool {
		return slices.Contains(p.replicas, id)
	}) {
		return len(r.Replicas) - len(r.Adding)
	}
	return len(p.replicas)
}

func (p *describedPartition) print(in *invocation, topic string) {
	leader := "none"
	if p.leader >= 0 {
		leader = strconv.Itoa(int(p.leader))
	}
	in.printf("\tTopic: %s\tPartition: %d\tLeader: %s\tReplicas: %s\tIsr: %s",
		topic, p.partition, leader, joinValues(p.replicas, ","), joinValues(p.isr, ","))
	if r := p.reassignment; r != nil {
		in.printf("\tAdding Replicas: %s\tRemoving Replicas: %s",
			joinValues(r.Adding, ","), joinValues(r.Removing, ","))
	}
	in.printf("\tElr: %s\tLastKnownElr: %s\n", p.elr, p.lastKnownELR)
}
