// Package historytag defines how a client reads the recent history that a broker keeps for the console's charts.
//
// The client sends a Query as JSON in a tagged field of DescribeCluster, and the broker returns a History in the same
// field. The response has no such field if the broker keeps no history, as with Apache Kafka, or if the client lacks
// the permission. Times are sent as ages in nanoseconds, so that the clocks of brokers and clients need not agree.
package historytag

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
)

// A broker takes a sample after each Interval, and keeps the samples that cover the last Period.
const (
	Interval = 10 * time.Second
	Period   = 15 * time.Minute
)

// Query selects a history.
type Query struct {
	// Group selects the lag of a group that the broker coordinates. This requires the Describe permission on the group
	// and on its topics. If Group is nil, the query selects the broker's traffic, which requires the Describe
	// permission on the cluster.
	Group *string `json:"group,omitempty"`
}

// History holds the samples that a Query has selected, oldest first.
type History struct {
	// Traffic ends with a sample of the current values.
	Traffic []Sample[Traffic] `json:"traffic,omitempty"`
	// Lag holds the number of records that the group has not committed, summed over its partitions.
	Lag []Sample[int64] `json:"lag,omitempty"`
}

// Sample is a value together with the time since it was measured.
type Sample[T any] struct {
	Ago   time.Duration `json:"ago"`
	Value T             `json:"value"`
}

// Traffic counts what clients have produced to a broker and fetched from it since the broker started. It excludes
// replication and the internal topics.
type Traffic struct {
	RecordsIn int64 `json:"recordsIn"`
	BytesIn   int64 `json:"bytesIn"`
	BytesOut  int64 `json:"bytesOut"`
}

// Put stores a value in the tagged field.
func Put[T Query | History](tags *kmsg.Tags, value T) {
	extension.PutJSON(tags, extension.HistoryTag, value)
}

// maxPayload bounds the size of the tagged field in bytes. It is enough for the longest group ID with escapes.
const maxPayload = 256 << 10

// Get decodes the tagged field. It returns false if the field is missing, too large, or not a valid T.
func Get[T Query | History](tags *kmsg.Tags) (value T, ok bool) {
	return extension.GetJSON[T](tags, extension.HistoryTag, maxPayload)
}
