package admin

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/kafka"
)

// uuid formats an ID as Kafka does. It returns "" for the zero ID.
func uuid(id [16]byte) string {
	if id == [16]byte{} {
		return ""
	}
	return kafka.UUID(id).String()
}

// knownOrNil returns nil for a negative number, which means unknown, so that it becomes null in JSON.
func knownOrNil(n int64) *int64 {
	if n < 0 {
		return nil
	}
	return &n
}

// orUnknown returns *n, or -1 if n is nil.
func orUnknown(n *int64) int64 {
	if n == nil {
		return -1
	}
	return *n
}

// textOrNil returns nil for an empty string, so that it becomes null in JSON.
func textOrNil(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// filterTopics returns the details of the named topics.
func filterTopics(details kadm.TopicDetails, names []string) kadm.TopicDetails {
	kept := kadm.TopicDetails{}
	for _, topic := range names {
		if d, ok := details[topic]; ok {
			kept[topic] = d
		}
	}
	return kept
}

// comparePartitions orders partitions by topic name, then by partition number.
func comparePartitions(topicA, topicB string, a, b int32) int {
	return cmp.Or(strings.Compare(topicA, topicB), cmp.Compare(a, b))
}

func sortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }
