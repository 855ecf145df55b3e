// Package historytag defines how a client reads the recent history that a broker keeps for the console's charts, and
// for the map of the data flow.
//
// The client sends a Query as JSON in a tagged field of DescribeCluster, and the broker returns a History in the same
// field. The response has no such field if the broker keeps no history, as with Apache Kafka, or if the client lacks
// the permission. Times are sent as ages in nanoseconds, so that the clocks of brokers and clients need not agree.
package historytag

import (
	"math"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
)

// A broker takes a sample after each Interval, and keeps the samples that cover the last Period.
const (
	Interval = 10 * time.Second
	Period   = 15 * time.Minute
)

// WriterPeriod is how long a broker reports a client after its last write.
const WriterPeriod = 24 * time.Hour

// Query selects a history.
type Query struct {
	// Writers, if not nil, selects the clients that have written to the broker, and nothing else. This requires the
	// Describe permission on the cluster. The response omits the topics that the client may not describe.
	Writers *WritersQuery `json:"writers,omitempty"`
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
	// Writers is nil unless the Query has asked for it.
	Writers *Writers `json:"writers,omitempty"`
}

// WritersQuery selects the topics whose writers are reported. An empty list selects all topics.
type WritersQuery struct {
	Topics []string `json:"topics,omitempty"`
}

// Writers holds the clients that have written to a broker since it started, and within the last WriterPeriod.
type Writers struct {
	Topics map[string][]Writer `json:"topics,omitempty"`
	// IsDenied indicates that the client lacks the permission. IsTruncated indicates that topics were left out to limit
	// the size of the response.
	IsDenied    bool `json:"denied,omitempty"`
	IsTruncated bool `json:"truncated,omitempty"`
}

// Writer is a client that has written to a topic.
type Writer struct {
	// Principal is that of the user for whom a service has written, if there is one. Both names may be truncated.
	Principal string `json:"principal"`
	ClientID  string `json:"clientId"`
	// IsOthers indicates that the entry has no names, and stands for all clients that the broker had no room to track.
	IsOthers bool `json:"others,omitempty"`
	// Rate is the records per second during the last 30 to 60 seconds. It does not count transaction markers.
	Rate float64 `json:"rate"`
	// Ago is the time since the last write.
	Ago time.Duration `json:"ago"`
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

// maxQuery bounds the size of a Query in bytes. It is enough for the longest group ID with escapes.
const maxQuery = 256 << 10

// Get decodes the tagged field. It returns false if the field is missing, too large, or not a valid T.
func Get[T Query | History](tags *kmsg.Tags) (value T, ok bool) {
	limit := math.MaxInt
	if _, isQuery := any(value).(Query); isQuery {
		limit = maxQuery
	}
	return extension.GetJSON[T](tags, extension.HistoryTag, limit)
}
