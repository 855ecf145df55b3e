package streams

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Status tells a member why it has no tasks, or what else it must know.
type Status = kmsg.StreamsGroupHeartbeatResponseStatus

// The codes of a Status.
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

// layout is a topology laid over the topics that there are (Kafka's ConfiguredTopology). It does not change.
type layout struct {
	// partitions has the topics that exist, wanted the internal ones as they must be.
	partitions, wanted map[string]int32
	// tasks counts those of each subtopology, unless there is an obstacle.
	tasks    map[string]int32
	stateful map[string]bool
	// obstacle is why the topology cannot run, or nil.
	obstacle *Status
	// missing are the internal topics to be created.
	missing []kmsg.CreateTopicsRequestTopic
}

// layOut takes a valid topology, and the number of partitions of those of its topics that exist.
func layOut(t *Topology, partitions map[string]int32) *layout {
	l := &layout{partitions: partitions, tasks: map[string]int32{}, stateful: map[string]bool{}}
	if l.obstacle = l.fit(inKafkasOrder(t.Subtopologies)); l.obstacle != nil {
		l.tasks = nil
	}
	return l
}

func (l *layout) fit(subtopologies []subtopology) (obstacle *Status) {
	var absent []string
	for _, s := range subtopologies {
		absent = append(absent, s.SourceTopics...)
	}
	if absent = slices.DeleteFunc(absent, func(topic string) bool { return l.partitions[topic] > 0 }); len(absent) > 0 {
		return status(MissingSourceTopics, "Source topics %s are missing.", some(absent))
	}
	l.wanted = repartitionCounts(subtopologies, l.width)
	internal := map[string]kmsg.TopicInfo{}
	for _, s := range subtopologies {
		for _, c := range s.CopartitionGroups {
			if obstacle := l.copartition(&s, c); obstacle != nil {
				return obstacle
			}
		}
		id := s.SubtopologyID
		for _, topic := range inputs(&s) {
			l.tasks[id] = max(l.tasks[id], l.width(topic))
		}
		for _, t := range s.RepartitionSourceTopics {
			internal[t.Topic] = t
		}
		for _, t := range s.StateChangelogTopics {
			internal[t.Topic], l.wanted[t.Topic], l.stateful[id] = t, l.tasks[id], true
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(internal)) {
		switch has, wanted := l.partitions[topic], l.wanted[topic]; has {
		case 0:
			absent = append(absent, topic)
		case wanted:
		default:
			return status(IncorrectlyPartitionedTopics, "Internal topic %s has %d partitions and needs %d. If a source topic has grown, reset the application.", topic, has, wanted)
		}
	}
	if len(absent) == 0 {
		return nil
	}
	for _, topic := range absent {
		l.missing = append(l.missing, creatable(internal[topic], l.wanted[topic]))
	}
	return status(MissingInternalTopics, "Internal topics are missing: %s", some(absent))
}

// width is the number of partitions that a topic has, or will have.
func (l *layout) width(topic string) int32 { return cmp.Or(l.partitions[topic], l.wanted[topic]) }

// copartition gives topics that are joined one number of partitions: that of those whose number
// is not ours to choose, or else the largest.
//
// Differs from Kafka: where a streams group joins only repartition topics, Kafka gives them the size of any
// other repartition topic of the topology that has one set, and stops the application if two of those differ.
func (l *layout) copartition(s *subtopology, c copartition) (obstacle *Status) {
	var given, free []string
	for _, i := range c.SourceTopics {
		given = append(given, s.SourceTopics[i])
	}
	var n int32
	for _, i := range c.RepartitionSourceTopics {
		if t := s.RepartitionSourceTopics[i]; t.NumPartitions > 0 {
			given = append(given, t.Topic)
		} else {
			free, n = append(free, t.Topic), max(n, l.width(t.Topic))
		}
	}
	for _, topic := range given {
		if n = l.width(given[0]); l.width(topic) != n {
			return status(IncorrectlyPartitionedTopics, "Topics %s and %s are joined, but have %d and %d partitions. Repartition one of them before the join.", given[0], topic, n, l.width(topic))
		}
	}
	for _, topic := range free {
		l.wanted[topic] = n
	}
	return nil
}

func creatable(t kmsg.TopicInfo, partitions int32) kmsg.CreateTopicsRequestTopic {
	c := kmsg.CreateTopicsRequestTopic{Topic: t.Topic, NumPartitions: partitions, ReplicationFactor: cmp.Or(t.ReplicationFactor, -1)}
	for _, config := range t.Configs {
		c.Configs = append(c.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: config.Key, Value: &config.Value})
	}
	return c
}

// some names the first few topics.
func some(topics []string) string {
	const few = 3
	if topics = distinct(topics); len(topics) > few {
		return fmt.Sprintf("%s and %d additional topics", strings.Join(topics[:few], ", "), len(topics)-few)
	}
	return strings.Join(topics, ", ")
}

// has reports whether there is such a task.
func (l *layout) has(t task) bool { return t.partition >= 0 && t.partition < l.tasks[t.subtopology] }

// all returns the tasks in their order.
func (l *layout) all() (tasks []task) {
	for _, id := range slices.Sorted(maps.Keys(l.tasks)) {
		for partition := range l.tasks[id] {
			tasks = append(tasks, task{id, partition})
		}
	}
	return tasks
}
