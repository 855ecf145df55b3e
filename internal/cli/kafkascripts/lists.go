package kafkascripts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

// joinValues formats each value with %v and joins the results.
func joinValues[T any](values []T, separator string) string {
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = fmt.Sprint(v)
	}
	return strings.Join(texts, separator)
}

// sortedSet returns the distinct values in ascending order. Scripts use this order where Kafka's tools print the
// elements of a hash table.
func sortedSet[T cmp.Ordered](values []T) []T {
	return slices.Compact(sorts.Sorted(slices.Values(values)))
}

func sortedPartitions[V any](byPartition map[kafka.TopicPartition]V) []kafka.TopicPartition {
	return sorts.SortedKeysFunc(byPartition, kafka.TopicPartition.Compare)
}

// topicsOf returns the distinct topics of the partitions, sorted.
func topicsOf(partitions []kafka.TopicPartition) []string {
	var topics []string
	for _, tp := range partitions {
		topics = append(topics, tp.Topic)
	}
	return sortedSet(topics)
}

// topicsSet converts partitions to the set that package kadm takes. The set is not nil.
func topicsSet(partitions []kafka.TopicPartition) kadm.TopicsSet {
	set := kadm.TopicsSet{}
	for _, tp := range partitions {
		set.Add(tp.Topic, tp.Partition)
	}
	return set
}

// duplicates returns each value that occurs more than once.
func duplicates[T comparable](values []T) []T {
	var repeated []T
	counts := map[T]int{}
	for _, v := range values {
		counts[v]++
		if counts[v] == 2 {
			repeated = append(repeated, v)
		}
	}
	return repeated
}

// pluralSuffix returns the ending of a noun that stands for n things.
func pluralSuffix(n int) string {
	if n == 1 {
		return ""
	}
	return "s"
}

// without returns the values that are not in excluded.
func without[T comparable](values, excluded []T) []T {
	return slices.DeleteFunc(slices.Clone(values), func(v T) bool { return slices.Contains(excluded, v) })
}
