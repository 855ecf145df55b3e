package config

import (
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/kafka"
)

// ThrottledReplicas is the set of a topic's replicas that are subject to replication quotas (KIP-73). The zero value is
// the empty set.
type ThrottledReplicas struct {
	all   bool
	named map[namedReplica]bool
}

type namedReplica struct {
	partition int32
	broker    kafka.NodeID
}

func parseThrottledReplicas(items []string) (t ThrottledReplicas) {
	for _, item := range items {
		left, right, _ := strings.Cut(javaTrim(item), ":")
		if left == "*" {
			return ThrottledReplicas{all: true}
		}
		partition, errPartition := strconv.ParseInt(left, 10, 32)
		broker, errBroker := strconv.ParseInt(right, 10, 32)
		if errPartition != nil || errBroker != nil {
			continue // Skip a partition:broker entry that is empty or whose numbers do not fit in an int32.
		}
		if t.named == nil {
			t.named = map[namedReplica]bool{}
		}
		t.named[namedReplica{int32(partition), kafka.NodeID(broker)}] = true
	}
	return t
}

// Has reports whether the set contains the replica of a partition on a broker.
func (t ThrottledReplicas) Has(partition int32, broker kafka.NodeID) bool {
	return t.all || t.named != nil && t.named[namedReplica{partition, broker}]
}
