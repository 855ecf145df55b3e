package admin

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension/cleanertag"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
)

// TopicDescription describes a topic with its partitions. Configs holds only the entries that override Kafka's
// defaults. OffsetCount and SizeBytes are nil if they are unknown.
type TopicDescription struct {
	Topic       string                 `json:"topic"`
	TopicID     string                 `json:"topicId"`
	Internal    bool                   `json:"internal"`
	Replicas    int                    `json:"replicas"`
	OffsetCount *int64                 `json:"offsetCount"`
	SizeBytes   *int64                 `json:"sizeBytes"`
	Health      TopicHealth            `json:"health"`
	Partitions  []PartitionDescription `json:"partitions"`
	Configs     []ConfigEntry          `json:"configs"`
	// Tier sums up the partitions that have a Tier. It is nil if there are none.
	Tier *storetag.Usage `json:"tier,omitempty"`
}

// PartitionDescription describes a partition. Leader is -1 if there is no leader. The offsets and the size are nil if
// they are unknown.
type PartitionDescription struct {
	Partition       int32   `json:"partition"`
	Leader          int32   `json:"leader"`
	LeaderEpoch     int32   `json:"leaderEpoch"`
	Replicas        []int32 `json:"replicas"`
	ISR             []int32 `json:"isr"`
	OfflineReplicas []int32 `json:"offlineReplicas"`
	StartOffset     *int64  `json:"startOffset"`
	EndOffset       *int64  `json:"endOffset"`
	SizeBytes       *int64  `json:"sizeBytes"`
	// Cleaner is the log compaction status. It is set only for compacted topics on Moldau brokers.
	Cleaner *cleanertag.Status `json:"cleaner,omitempty"`
	// Tier is set only for topics with tiered storage on Moldau brokers. SizeBytes then includes the offloaded records.
	Tier *storetag.PartitionStatus `json:"tier,omitempty"`
}

// DescribeTopics describes the selected topics. Unknown names and unreadable configurations are partial failures.
func (cl *Client) DescribeTopics(ctx context.Context, sel Selection) (_ []TopicDescription, err error) {
	defer convertError(&err)
	names, failed, details, err := cl.findTopics(ctx, sel)
	if err != nil {
		return nil, err
	}
	details = filterTopics(details, names)
	logs, err := cl.readLogs(ctx, details)
	if err != nil {
		return nil, err
	}
	resources := make([]ConfigResource, len(names))
	for i, name := range names {
		resources[i] = ConfigResource{kmsg.ConfigResourceTypeTopic, name}
	}
	configs := map[ConfigResource][]ConfigEntry{}
	configFailures := map[ConfigResource]error{}
	if slices.ContainsFunc(names, func(name string) bool {
		return cl.isAllowed(ctx, kmsg.ACLResourceTypeTopic, name, kmsg.ACLOperationDescribeConfigs)
	}) {
		if configs, configFailures, err = cl.describeConfigs(ctx, nil, resources...); err != nil {
			return nil, err
		}
	}
	topics := []TopicDescription{}
	for i, name := range names {
		failed.add(configFailures[resources[i]], "describe the configurations of topic %q", name)
		topics = append(topics, describeTopic(details[name], logs, configs[resources[i]]))
	}
	return topics, failed.partialError()
}

// findTopics is like selectTopics, but avoids requesting the metadata of all topics if every name exists and is not a
// regular expression.
func (cl *Client) findTopics(ctx context.Context, sel Selection) ([]string, failures, kadm.TopicDetails, error) {
	if !sel.Regex {
		details, err := cl.kadm.ListTopicsWithInternal(ctx, sel.Names...)
		if err == nil && details.Error() == nil && len(details) == len(sel.Names) {
			return details.Names(), nil, details, nil
		}
	}
	return cl.selectTopics(ctx, sel)
}

func describeTopic(d kadm.TopicDetail, logs *partitionLogs, configs []ConfigEntry) TopicDescription {
	topic := TopicDescription{
		Topic:       d.Topic,
		TopicID:     uuid(d.ID),
		Internal:    d.IsInternal,
		Replicas:    d.Partitions.NumReplicas(),
		Health:      healthOf(d),
		OffsetCount: knownOrNil(sumPartitions(d, logs.offsetCount)),
		SizeBytes:   knownOrNil(sumPartitions(d, logs.size)),
		Configs:     []ConfigEntry{},
	}
	for _, p := range d.Partitions.Sorted() {
		leader := logs.leaders[kafka.TopicPartition{Topic: d.Topic, Partition: p.Partition}]
		if leader.tier != nil {
			topic.Tier = cmp.Or(topic.Tier, new(storetag.Usage))
			topic.Tier.Add(leader.tier.Usage)
		}
		topic.Partitions = append(topic.Partitions, PartitionDescription{
			Partition:       p.Partition,
			Leader:          p.Leader,
			LeaderEpoch:     p.LeaderEpoch,
			Replicas:        nonNil(p.Replicas),
			ISR:             nonNil(p.ISR),
			OfflineReplicas: nonNil(p.OfflineReplicas),
			StartOffset:     knownOrNil(listedOffset(logs.starts, d.Topic, p.Partition)),
			EndOffset:       knownOrNil(listedOffset(logs.ends, d.Topic, p.Partition)),
			SizeBytes:       knownOrNil(logs.size(d.Topic, p.Partition)),
			Cleaner:         leader.cleaner,
			Tier:            leader.tier,
		})
	}
	for _, e := range configs {
		if e.overridesDefault(kmsg.ConfigResourceTypeTopic) {
			topic.Configs = append(topic.Configs, e)
		}
	}
	return topic
}
