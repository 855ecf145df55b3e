package streams

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
)

// Status reports a condition to a member, such as the reason why it has no tasks.
type Status = kmsg.StreamsGroupHeartbeatResponseStatus

// These are the status codes of a StreamsGroupHeartbeat response.
const (
	StaleTopology int8 = iota
	MissingSourceTopics
	IncorrectlyPartitionedTopics
	MissingInternalTopics
	ShutdownApplication
	AssignmentDelayed
	MissingClientTags
)

func status(code int8, format string, args ...any) *Status {
	return &Status{StatusCode: code, StatusDetail: fmt.Sprintf(format, args...)}
}

// layout is a topology resolved against the existing topics (ConfiguredTopology in Kafka). It is immutable.
type layout struct {
	// partitions holds the partition counts of the existing topics, and required holds the required counts of the
	// internal topics.
	partitions, required map[string]int32
	// tasks holds the task count of each subtopology. It is nil if notReady is set.
	tasks    map[string]int32
	stateful map[string]bool
	// notReady is the reason why the topology cannot run, or nil.
	notReady *Status
	// missing lists the internal topics that must be created.
	missing []kmsg.CreateTopicsRequestTopic
}

// newLayout computes the layout of a valid topology from the partition counts of its existing topics.
func newLayout(t *Topology, partitions map[string]int32) *layout {
	l := &layout{partitions: partitions, tasks: map[string]int32{}, stateful: map[string]bool{}}
	l.notReady = l.resolve(sortInKafkaOrder(t.Subtopologies))
	if l.notReady != nil {
		l.tasks = nil
	}
	return l
}

func (l *layout) resolve(subtopologies []subtopology) (notReady *Status) {
	var absent []string
	for _, s := range subtopologies {
		absent = append(absent, s.SourceTopics...)
	}
	absent = slices.DeleteFunc(absent, func(topic string) bool { return l.partitions[topic] > 0 })
	if len(absent) > 0 {
		return status(MissingSourceTopics, "Source topics %s are missing.", abbreviate(absent))
	}
	l.required = repartitionCounts(subtopologies, l.partitionCount)
	internal := map[string]kmsg.TopicInfo{}
	for _, s := range subtopologies {
		for _, c := range s.CopartitionGroups {
			if notReady := l.copartition(&s, c); notReady != nil {
				return notReady
			}
		}
		id := s.SubtopologyID
		for _, topic := range inputs(&s) {
			l.tasks[id] = max(l.tasks[id], l.partitionCount(topic))
		}
		for _, t := range s.RepartitionSourceTopics {
			internal[t.Topic] = t
		}
		for _, t := range s.StateChangelogTopics {
			internal[t.Topic] = t
			l.required[t.Topic] = l.tasks[id]
			l.stateful[id] = true
		}
	}
	for _, topic := range sorts.SortedKeys(internal) {
		switch has, wanted := l.partitions[topic], l.required[topic]; has {
		case 0:
			absent = append(absent, topic)
		case wanted:
		default:
			return status(IncorrectlyPartitionedTopics, "Internal topic %s has %d partitions and needs %d. "+
				"If a source topic has grown, reset the application.", topic, has, wanted)
		}
	}
	if len(absent) == 0 {
		return nil
	}
	for _, topic := range absent {
		l.missing = append(l.missing, topicToCreate(internal[topic], l.required[topic]))
	}
	return status(MissingInternalTopics, "Internal topics are missing: %s", abbreviate(absent))
}

// partitionCount returns the number of partitions that a topic has, or will have once it is created.
func (l *layout) partitionCount(topic string) int32 {
	return cmp.Or(l.partitions[topic], l.required[topic])
}

// copartition gives all topics of a join the same partition count. If any of them has a fixed count, that count is
// used. Otherwise the largest count is used.
//
// Differs from Kafka: if a streams group joins only repartition topics, the partition count depends only on the topics
// of that join. Kafka uses the fixed partition count of any other repartition topic in the topology, and stops the
// application if two such counts differ.
func (l *layout) copartition(s *subtopology, c copartition) (notReady *Status) {
	var given, free []string
	for _, i := range c.SourceTopics {
		given = append(given, s.SourceTopics[i])
	}
	var n int32
	for _, i := range c.RepartitionSourceTopics {
		if t := s.RepartitionSourceTopics[i]; t.NumPartitions > 0 {
			given = append(given, t.Topic)
		} else {
			free = append(free, t.Topic)
			n = max(n, l.partitionCount(t.Topic))
		}
	}
	for i, topic := range given {
		n = l.partitionCount(given[0])
		switch count := l.partitionCount(topic); {
		case count == n:
		case len(c.SourceTopics) > 0 && i >= len(c.SourceTopics):
			return status(IncorrectlyPartitionedTopics, "Number of partitions [%d] of repartition topic [%s] "+
				"doesn't match number of partitions [%d] of the source topic.", count, topic, n)
		default:
			return status(IncorrectlyPartitionedTopics,
				"Following topics do not have the same number of partitions: [{%s=%d, %s=%d}]",
				given[0], n, topic, count)
		}
	}
	for _, topic := range free {
		l.required[topic] = n
	}
	return nil
}

func topicToCreate(t kmsg.TopicInfo, partitions int32) kmsg.CreateTopicsRequestTopic {
	c := kmsg.CreateTopicsRequestTopic{
		Topic:             t.Topic,
		NumPartitions:     partitions,
		ReplicationFactor: cmp.Or(t.ReplicationFactor, -1),
	}
	for _, config := range t.Configs {
		c.Configs = append(c.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: config.Key, Value: &config.Value})
	}
	return c
}

// abbreviate lists the first few topics for an error message.
func abbreviate(topics []string) string {
	const maxShown = 3
	topics = distinct(topics)
	if len(topics) > maxShown {
		return fmt.Sprintf("%s and %d additional topics", strings.Join(topics[:maxShown], ", "), len(topics)-maxShown)
	}
	return strings.Join(topics, ", ")
}

// has reports whether the task exists, given the topology and the current partition counts.
func (l *layout) has(t task) bool { return t.partition >= 0 && t.partition < l.tasks[t.subtopology] }

// all returns all tasks, sorted by subtopology and partition.
func (l *layout) all() (tasks []task) {
	for _, id := range sorts.SortedKeys(l.tasks) {
		for partition := range l.tasks[id] {
			tasks = append(tasks, task{id, partition})
		}
	}
	return tasks
}
