// Package cleanertag is how a client learns what the log cleaner has to do, for which Kafka's
// protocol has no field. It puts a tagged field into a DescribeLogDirs request, and finds one of
// the same number, with JSON, at each compacted partition of the response. Apache Kafka ignores
// the question, and who does not ask gets Kafka's answer.
package cleanertag

import (
	"encoding/json"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/extension"
)

// Status is the state of compaction in one replica.
type Status struct {
	// State is clean, waiting, due, cleaning, paused or uncleanable; Reason says more, for people.
	State  string `json:"state"`
	Reason string `json:"reason"`
	// FirstDirtyOffset is the offset up to which the log is compacted.
	FirstDirtyOffset int64 `json:"firstDirtyOffset"`
	// CleanBytes are compacted, DirtyBytes can be, and WaitingBytes cannot yet.
	CleanBytes   int64 `json:"cleanBytes"`
	DirtyBytes   int64 `json:"dirtyBytes"`
	WaitingBytes int64 `json:"waitingBytes"`
	// KeepsDeletes says that tombstones and markers stay for a replica that is out of sync.
	KeepsDeletes bool `json:"keepsDeletes"`
}

// Ask makes the request one for the Status of its partitions, too.
func Ask(req *kmsg.DescribeLogDirsRequest) {
	req.UnknownTags.Set(extension.CleanerStatusTag, []byte{1})
}

// IsAsked reports whether Ask was called for the request.
func IsAsked(req *kmsg.DescribeLogDirsRequest) bool { return find(&req.UnknownTags) != nil }

// Answer puts the Status into a partition of the response.
func Answer(p *kmsg.DescribeLogDirsResponseDirTopicPartition, s Status) {
	value, _ := json.Marshal(s) // Strings, integers and booleans cannot fail.
	p.UnknownTags.Set(extension.CleanerStatusTag, value)
}

// Of gives what Answer has put there; nil if there is nothing that can be read.
func Of(p *kmsg.DescribeLogDirsResponseDirTopicPartition) *Status {
	var s Status
	if json.Unmarshal(find(&p.UnknownTags), &s) != nil {
		return nil
	}
	return &s
}

func find(tags *kmsg.Tags) (found []byte) {
	tags.Each(func(key uint32, value []byte) {
		if key == extension.CleanerStatusTag {
			found = value
		}
	})
	return found
}
