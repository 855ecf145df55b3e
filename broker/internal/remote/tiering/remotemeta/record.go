package remotemeta

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/extension"
)

// ErrUnknownRecord indicates a record of a type that Moldau does not use. Readers skip it.
var ErrUnknownRecord = errors.New("record of an unknown type")

// These are the API keys of RemoteLogSegmentMetadataRecord and RemoteLogSegmentMetadataUpdateRecord.
const (
	keyAdd    = 0
	keyUpdate = 1
)

// Record is the value of one record in __remote_log_metadata.
type Record struct {
	Partition Partition
	// Segment is the new segment. In an update, only ID, Broker, UpdatedMs, State and the custom metadata are valid.
	Segment Segment
	// Update is true if the record changes the state of an existing segment.
	Update bool
	// IfUnfinished makes an update apply only to a segment in the state CopyStarted. A leader sets it to abort the
	// upload of a former leader, which may still finish first. Replicas may then already rely on the segment.
	IfUnfinished bool
}

// AppendTo appends the encoded record to dst.
func (r Record) AppendTo(dst []byte) []byte {
	c := flex.Encoder(dst)
	r.code(&c)
	return c.Buffer()
}

// Decode parses the record at the start of src, and returns the remaining bytes. It does not retain src.
func Decode(src []byte) (r Record, rest []byte, err error) {
	c := flex.Decoder(src)
	r.code(&c)
	return r, c.Buffer(), c.Err()
}

func (r *Record) code(c *flex.Codec) {
	frame, key, version := uint32(1), uint32(keyAdd), uint32(0)
	if r.Update {
		key = keyUpdate
	}
	c.Uvarint(&frame)
	c.Uvarint(&key)
	c.Uvarint(&version)
	if frame != 1 || key > keyUpdate || version != 0 {
		c.Fail(ErrUnknownRecord)
		return
	}
	c.String(&r.Partition.Topic)
	c.UUID(&r.Partition.TopicID)
	c.Int32(&r.Partition.Partition)
	c.Tags()
	c.UUID(&r.Segment.ID)
	c.Tags()
	extra := r.Segment.Extras()
	r.Update = key == keyUpdate
	if r.Update {
		r.codeUpdate(c, &extra)
	} else {
		r.Segment.code(c, &extra)
	}
	if !c.Decoding() {
		return
	}
	r.Segment.SetExtras(extra)
	if err := kafka.ValidateTopicName(r.Partition.Topic); err != nil {
		c.Fail(err) // The name becomes a part of object keys.
	}
	if state := r.Segment.State; state < CopyStarted || state > DeleteFinished {
		c.Fail(fmt.Errorf("unknown segment state %d", state))
	}
}

func (r *Record) codeUpdate(c *flex.Codec, extra *Extra) {
	s := &r.Segment
	c.Int32((*int32)(&s.Broker))
	c.Int64(&s.UpdatedMs)
	codeCustom(c, &extra.Custom)
	c.Int8((*int8)(&s.State))
	c.Tags(flex.Tagged(extension.RemoteSegmentTag, r.IfUnfinished, func() { c.Bool(&r.IfUnfinished) }))
}

func (s *Segment) code(c *flex.Codec, extra *Extra) {
	last := int64(s.End - 1)
	var epochs []leaderepoch.Entry
	if c.Decoding() {
		s.UploaderEpoch = kafka.NoLeaderEpoch
	} else {
		epochs = s.Epochs()
	}
	c.Int64((*int64)(&s.Start))
	c.Int64(&last)
	c.Int32((*int32)(&s.Broker))
	c.Int64(&s.MaxTimestampMs)
	c.Int64(&s.CreatedMs)
	flex.Array(c, &epochs, 13, func(e *leaderepoch.Entry) {
		c.Int32((*int32)(&e.Epoch))
		c.Int64((*int64)(&e.StartOffset))
		c.Tags()
	})
	c.Int32(&s.Size)
	codeCustom(c, &extra.Custom)
	c.Int8((*int8)(&s.State))
	c.Tags(
		flex.Tagged(0, s.NoTxnIndex, func() { c.Bool(&s.NoTxnIndex) }),
		flex.Tagged(extension.RemoteSegmentTag, s.ByMoldau(), func() { s.codeExtension(c, extra) }),
	)
	if !c.Decoding() || c.Err() != nil {
		return
	}
	s.End = kafka.Offset(last + 1)
	s.UpdatedMs = s.CreatedMs
	if s.Start < 0 || s.End <= s.Start || s.Size < 0 || len(epochs) == 0 {
		c.Fail(fmt.Errorf("invalid segment: offsets %d to %d, %d bytes, %d leader epochs",
			s.Start, last, s.Size, len(epochs)))
		return
	}
	// Kafka writes the epochs in the order of a hash map, and includes epochs without records.
	sorts.SortFunc(epochs, func(a, b leaderepoch.Entry) int { return cmp.Compare(a.Epoch, b.Epoch) })
	epochs = leaderepoch.Between(epochs, s.Start, s.End)
	s.FirstEpoch = epochs[0].Epoch
	if len(epochs) > 1 {
		extra.LaterEpochs = epochs[1:]
	}
}

func (s *Segment) codeExtension(c *flex.Codec, extra *Extra) {
	c.Int32((*int32)(&s.UploaderEpoch))
	c.Uvarint(&s.TxnIndexCRC)
	c.Uvarint(&s.EpochsCRC)
	c.Bool(&s.Dense)
	offset := func(tag uint32, v *kafka.Offset) flex.Tag {
		return flex.Tagged(tag, *v != 0, func() { c.Int64((*int64)(v)) })
	}
	c.Tags(offset(0, &extra.CleanedEnd), offset(1, &extra.SeedEnd), offset(2, &extra.LogStart))
}

// codeCustom encodes or decodes nullable bytes, which have the same encoding as a nullable array of int8.
func codeCustom(c *flex.Codec, custom *[]byte) {
	flex.NullableArray(c, custom, 1, func(b *byte) {
		signed := int8(*b)
		c.Int8(&signed)
		if c.Decoding() {
			*b = byte(signed)
		}
	})
}

// MetadataPartition returns the partition of __remote_log_metadata that holds the records of p, if that topic has n
// partitions. It follows Kafka's RemoteLogMetadataTopicPartitioner.
func (p Partition) MetadataPartition(n int) int32 {
	hashLong := func(b []byte) uint32 { return binary.BigEndian.Uint32(b) ^ binary.BigEndian.Uint32(b[4:]) }
	hash := 31*(31*(31+hashLong(p.TopicID[8:]))+hashLong(p.TopicID[:8])) + uint32(p.Partition)
	key := &kgo.Record{Key: binary.BigEndian.AppendUint32(nil, hash)}
	return int32(kgo.StickyKeyPartitioner(nil).ForTopic("").Partition(key, n)) // It computes Kafka's murmur2.
}
