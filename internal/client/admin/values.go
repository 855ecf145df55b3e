package admin

import (
	"cmp"
	"fmt"
	"strings"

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

// textOrNil returns nil for an empty string, so that it becomes null in JSON.
func textOrNil(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// nonNil returns an empty slice instead of nil, so that JSON has [] instead of null.
func nonNil[T any](items []T) []T {
	if items == nil {
		return []T{}
	}
	return items
}

// comparePartitions orders partitions by topic name, then by partition number.
func comparePartitions(topicA, topicB string, a, b int32) int {
	return cmp.Or(strings.Compare(topicA, topicB), cmp.Compare(a, b))
}

// orUnknown returns *n, or -1 if n is nil.
func orUnknown(n *int64) int64 {
	if n == nil {
		return -1
	}
	return *n
}

func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// joinIDs formats node or partition IDs as a comma-separated list.
func joinIDs(nodes []int32) string {
	texts := make([]string, len(nodes))
	for i, id := range nodes {
		texts[i] = fmt.Sprint(id)
	}
	return strings.Join(texts, ",")
}
