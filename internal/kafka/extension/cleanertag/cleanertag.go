// Package cleanertag lets a client query the log cleaner's status, for which the Kafka protocol has no field. The
// client sets a tagged field in a DescribeLogDirs request. The broker then adds a tagged field with the same number and
// a JSON payload to each compacted partition of the response. Apache Kafka ignores the tag, and clients that do not set
// it get a standard response.
package cleanertag

import (
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
)

// Status is the state of compaction in one replica.
type Status struct {
	// State is clean, waiting, due, cleaning, paused or uncleanable. Reason is a human-readable explanation.
	State  string `json:"state"`
	Reason string `json:"reason"`
	// FirstDirtyOffset is the offset up to which the log is compacted.
	FirstDirtyOffset int64 `json:"firstDirtyOffset"`
	// CleanBytes is the size of the compacted part of the log. DirtyBytes is the size of the part that is eligible for
	// compaction. WaitingBytes is the size of the part that is not eligible yet.
	CleanBytes   int64 `json:"cleanBytes"`
	DirtyBytes   int64 `json:"dirtyBytes"`
	WaitingBytes int64 `json:"waitingBytes"`
	// RetainsTombstones is true if the log cleaner postpones removing tombstones and transaction markers because a
	// replica is out of sync.
	RetainsTombstones bool `json:"retainsTombstones"`
}

// RequestStatus marks a request so that the response includes the Status of its partitions.
func RequestStatus(req *kmsg.DescribeLogDirsRequest) {
	req.UnknownTags.Set(extension.CleanerStatusTag, []byte{1})
}

// IsRequested reports whether RequestStatus was called for the request.
func IsRequested(req *kmsg.DescribeLogDirsRequest) (requested bool) {
	req.UnknownTags.Each(func(tag uint32, _ []byte) { requested = requested || tag == extension.CleanerStatusTag })
	return requested
}

// SetStatus stores a Status in a partition of the response.
func SetStatus(p *kmsg.DescribeLogDirsResponseDirTopicPartition, s Status) {
	extension.PutJSON(&p.UnknownTags, extension.CleanerStatusTag, s)
}

// StatusOf returns the Status stored in a partition of the response, or nil if it is missing or malformed.
func StatusOf(p *kmsg.DescribeLogDirsResponseDirTopicPartition) *Status {
	s, ok := extension.GetJSON[Status](&p.UnknownTags, extension.CleanerStatusTag, math.MaxInt)
	if !ok {
		return nil
	}
	return &s
}
