package group

import (
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/coordinator/group/offset"
	"moldau.dev/moldau/internal/kafka"
)

// commit collects the offsets of one commit request. It does all work that needs no group state on the client
// connection's goroutine, because on the coordinator's event loop that work would delay many other groups.
//
// If a request lists a partition more than once, the last entry wins, so at most one record per partition is stored.
//
// Differs from Kafka: if an offset commit lists a partition more than once, only the last entry is stored. Kafka stores
// a record for each entry.
type commit struct {
	group       string
	maxMetadata int
	at          time.Time
	expire      int64 // expire is when the committed offsets expire, in Unix milliseconds, or offset.NoExpiry.

	records []Record
	index   map[offset.Key]int // index maps a partition to its position in records.
	// size is a lower bound on the records' size in a batch. limit is the maximum batch size, or 0 if it is unknown.
	size, limit int
}

// minRecordOverhead is the minimum size of a record in a batch, excluding its key and value.
const minRecordOverhead = 7

// add adds an offset to the commit and returns the error code for its partition.
func (c *commit) add(topic string, topicID kafka.UUID, partition int32, at int64, epoch int32, metadata *string) int16 {
	if c.isTooLarge() {
		return 0 // The commit is too large, so the whole request will be rejected.
	}
	r := OffsetCommit{Key: offset.Key{Group: c.group, Topic: topic, Partition: partition}, Value: &offset.Committed{
		Offset:          kafka.Offset(at),
		LeaderEpoch:     kafka.LeaderEpoch(epoch),
		CommitTimestamp: c.at.UnixMilli(),
		ExpireTimestamp: c.expire,
		TopicID:         topicID,
	}}
	if metadata != nil {
		r.Value.Metadata = *metadata
	}
	if m := r.Value.Metadata; len(m) > c.maxMetadata && utf16Len(m) > c.maxMetadata {
		return kerr.OffsetMetadataTooLarge.Code
	}
	if i, duplicate := c.index[r.Key]; duplicate {
		old := c.records[i].(OffsetCommit)
		r.encoded.key = old.encoded.key
		r.encoded.value = encodeOffset(r.Value)
		c.size += len(r.encoded.value) - len(old.encoded.value)
		c.records[i] = r
		return 0
	}
	if c.index == nil {
		c.index = make(map[offset.Key]int)
	}
	r.encoded.key, r.encoded.value = codec{}.Encode(r)
	c.size += len(r.encoded.key) + len(r.encoded.value) + minRecordOverhead
	c.index[r.Key] = len(c.records)
	c.records = append(c.records, r)
	return 0
}

// utf16Len returns the length of s in UTF-16 code units, which is how Kafka measures it.
func utf16Len(s string) int {
	n := 0
	for _, r := range s {
		n += max(utf16.RuneLen(r), 1)
	}
	return n
}

// isTooLarge reports whether the records do not fit into one batch.
func (c *commit) isTooLarge() bool { return c.limit > 0 && c.size > c.limit }
