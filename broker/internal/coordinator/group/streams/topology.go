package streams

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

type (
	// Topology describes the topics that an application reads, writes and uses for state, as sent by its members.
	Topology    = kmsg.StreamsGroupHeartbeatRequestTopology
	subtopology = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
	copartition = kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup
)

// These limits bound the size of a topology. Computing its partition counts can take maxSubtopologies * maxTopics
// steps.
const (
	maxSubtopologies = 1000
	maxTopics        = 10_000
	maxTopologySize  = 4 << 20
)

// Topics returns the sorted, distinct topics of a topology, or nil for a nil topology. It returns
// STREAMS_INVALID_TOPOLOGY if there are too many topics or a name is not allowed.
func Topics(t *Topology) (topics []string, err error) {
	if t == nil {
		return nil, nil
	}
	if err := validateCounts(t); err != nil {
		return nil, err
	}
	for _, s := range t.Subtopologies {
		topics = append(topics, slices.Concat(inputs(&s), s.RepartitionSinkTopics, names(s.StateChangelogTopics))...)
	}
	return distinct(topics), validateNames(topics)
}

// validateCounts checks the topology's size limits without allocating. Call it before any step that allocates.
func validateCounts(t *Topology) error {
	n := 0
	for _, s := range t.Subtopologies {
		n += len(s.SourceTopics) + len(s.RepartitionSourceTopics) + len(s.RepartitionSinkTopics) +
			len(s.StateChangelogTopics)
	}
	if len(t.Subtopologies) > maxSubtopologies || n > maxTopics {
		return invalidTopology("A topology may have at most %d subtopologies and %d topics; split the application.",
			maxSubtopologies, maxTopics)
	}
	return nil
}

// inputs returns the input topics of a subtopology. Task n reads partition n of each.
func inputs(s *subtopology) []string {
	return slices.Concat(s.SourceTopics, names(s.RepartitionSourceTopics))
}

func names(topics []kmsg.TopicInfo) []string {
	list := make([]string, len(topics))
	for i, t := range topics {
		list[i] = t.Topic
	}
	return list
}

func distinct(list []string) []string { return slices.Compact(sorts.Sorted(slices.Values(list))) }

func invalidTopology(format string, args ...any) error {
	return kafka.Errorf(kerr.StreamsInvalidTopology, format, args...)
}

func validateNames(topics []string) error {
	for _, topic := range topics {
		if kafka.IsCoordinatorTopic(topic) {
			return invalidTopology("Topic %s is internal to the cluster; remove it from the topology.", topic)
		}
		if err := kafka.ValidateTopicName(topic); err != nil {
			return invalidTopology(
				"The topology has an invalid topic name; rename the topic, its store or the application.id: %v", err)
		}
	}
	return nil
}

// validateTopology rejects a topology that cannot run regardless of which topics exist.
//
// Differs from Kafka: a topology is rejected with STREAMS_INVALID_TOPOLOGY if Kafka Streams cannot have built it (a
// duplicate subtopology or input, or an index or count out of range), or if it exceeds 1,000 subtopologies, 10,000
// topics or 4 MiB. Kafka accepts it or returns UNKNOWN_SERVER_ERROR.
func validateTopology(t *Topology) error {
	switch err := validateCounts(t); {
	case err != nil:
		return err
	case t.Epoch < 0:
		return invalidTopology("The topology epoch is %d, but must not be negative.", t.Epoch)
	case len(encode(t)) > maxTopologySize:
		return invalidTopology("A topology may take at most %d bytes; split the application.", maxTopologySize)
	}
	ids, read := map[string]bool{}, map[string]bool{}
	for _, s := range t.Subtopologies {
		if err := validateSubtopology(&s); err != nil {
			return err
		}
		if ids[s.SubtopologyID] {
			return invalidTopology("Two subtopologies have the id %s.", s.SubtopologyID)
		}
		ids[s.SubtopologyID] = true
		for _, topic := range inputs(&s) {
			if read[topic] {
				return invalidTopology(
					"Topic %s is read twice, but the group has one offset for each of its partitions.", topic)
			}
			read[topic] = true
		}
	}
	counts := repartitionCounts(t.Subtopologies, func(string) int32 { return 1 })
	for _, s := range t.Subtopologies {
		for _, topic := range names(s.RepartitionSourceTopics) {
			if counts[topic] == 0 {
				return invalidTopology(
					"No source topic leads to repartition topic %s, so its number of partitions must be given.", topic)
			}
		}
	}
	return nil
}

func validateSubtopology(s *subtopology) error {
	if len(s.SourceTopicRegex) > 0 {
		return kafka.Errorf(kerr.InvalidRequest, "Streams groups do not support regular expressions for source "+
			"topics; list the topics, or use group.protocol=classic.")
	}
	if len(s.SubtopologyID) > maxIDSize || len(s.CopartitionGroups) > maxTopics {
		return invalidTopology("A subtopology may have an id of at most %d bytes and at most %d copartition groups.",
			maxIDSize, maxTopics)
	}
	if len(inputs(s)) == 0 {
		return invalidTopology("Subtopology %s reads no topic.", s.SubtopologyID)
	}
	for _, t := range s.StateChangelogTopics {
		if t.NumPartitions != 0 {
			return invalidTopology(
				"Changelog topic %s has one partition per task, so its partition count must be 0, not %d.",
				t.Topic, t.NumPartitions)
		}
	}
	for _, t := range s.RepartitionSourceTopics {
		if t.NumPartitions < 0 {
			return invalidTopology(
				"Repartition topic %s cannot have %d partitions; use 0 to let the broker choose the count.",
				t.Topic, t.NumPartitions)
		}
	}
	beyond := func(indexes []int16, n int) bool {
		return len(indexes) > n || slices.ContainsFunc(indexes, func(i int16) bool { return i < 0 || int(i) >= n })
	}
	for _, c := range s.CopartitionGroups {
		if beyond(c.SourceTopics, len(s.SourceTopics)) ||
			beyond(c.RepartitionSourceTopics, len(s.RepartitionSourceTopics)) {
			return invalidTopology("A copartition group of subtopology %s points at a topic that it does not read.",
				s.SubtopologyID)
		}
	}
	return nil
}

func byID(subtopologies []subtopology) []subtopology {
	return sorts.SortedFunc(slices.Values(subtopologies), func(a, b subtopology) int {
		return strings.Compare(a.SubtopologyID, b.SubtopologyID)
	})
}

// sortInKafkaOrder sorts subtopologies in the iteration order of a Java HashMap. If several subtopologies write to one
// repartition topic, the first determines its partition count, which must match the topics that Kafka created.
func sortInKafkaOrder(subtopologies []subtopology) []subtopology {
	sorted := slices.Clone(subtopologies)
	jdk.SortAsHashMap(sorted, func(s subtopology) string { return s.SubtopologyID })
	return sorted
}

// repartitionCounts returns the partition count of each repartition topic. This is the count that the topology
// specifies, or else the largest count among the inputs of the subtopology that writes the topic. Topics that are not
// reachable from a source topic are omitted.
func repartitionCounts(subtopologies []subtopology, partitions func(topic string) int32) map[string]int32 {
	counts := map[string]int32{}
	for _, s := range subtopologies {
		for _, t := range s.RepartitionSourceTopics {
			counts[t.Topic] = t.NumPartitions
		}
	}
	propagate := func(s subtopology) (done bool) {
		var widest int32
		for _, topic := range s.SourceTopics {
			widest = max(widest, partitions(topic))
		}
		for _, t := range s.RepartitionSourceTopics {
			widest = max(widest, counts[t.Topic])
		}
		for _, topic := range s.RepartitionSinkTopics {
			counts[topic] = cmp.Or(counts[topic], widest)
		}
		return widest > 0
	}
	for left, before := slices.Clone(subtopologies), -1; len(left) != before; {
		before = len(left)
		left = slices.DeleteFunc(left, propagate)
	}
	maps.DeleteFunc(counts, func(_ string, n int32) bool { return n == 0 })
	return counts
}
