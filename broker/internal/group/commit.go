package group

import (
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/group/offset"
	"moldau.dev/moldau/internal/kafka"
)

// commit is what one request has a group commit. All that needs no state is done here, on
// the goroutine of the client's connection: on the event loop of its coordinator a hundred
// other groups would wait for it.
//
// Of a partition that a request names again the last commit counts, so that it stores no
// more than there are partitions.
//
// Differs from Kafka: it stores a record for each entry.
type commit struct {
	group       string
	maxMetadata int
	at          time.Time
	expire      int64 // In milliseconds, or offset.NoExpiry.

	records []Record
	index   map[offset.Key]int // Where the partition's record is.
	// size is what the records take at least in a batch, limit what there is; 0 if that is not known.
	size, limit int
}

// minRecordOverhead is what a record takes in a batch at least, beside key and value.
const minRecordOverhead = 7

// add commits an offset, and gives the error code for its partition.
func (c *commit) add(topic string, topicID kafka.UUID, partition int32, at int64, epoch int32, metadata *string) int16 {
	if c.tooLarge() {
		return 0 // The whole request is refused.
	}
	r := OffsetCommit{Key: offset.Key{Group: c.group, Topic: topic, Partition: partition}, Value: &offset.Committed{
		Offset: kafka.Offset(at), LeaderEpoch: kafka.LeaderEpoch(epoch), CommitTimestamp: c.at.UnixMilli(), ExpireTimestamp: c.expire, TopicID: topicID,
	}}
	if metadata != nil {
		r.Value.Metadata = *metadata
	}
	if m := r.Value.Metadata; len(m) > c.maxMetadata && utf16Len(m) > c.maxMetadata {
		return kerr.OffsetMetadataTooLarge.Code
	}
	if i, again := c.index[r.Key]; again {
		old := c.records[i].(OffsetCommit)
		r.encoded.key, r.encoded.value = old.encoded.key, encodeOffset(r.Value)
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

// utf16Len measures as Kafka does: in UTF-16 units.
func utf16Len(s string) int {
	n := 0
	for _, r := range s {
		n += max(utf16.RuneLen(r), 1)
	}
	return n
}

// tooLarge reports whether the records do not fit into one batch.
func (c *commit) tooLarge() bool { return c.limit > 0 && c.size > c.limit }
