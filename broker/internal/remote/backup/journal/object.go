package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/restorepoint"
)

// Prefix begins the keys of all objects of the journal.
const Prefix = "_moldau/diskless/journal/"

const formatVersion = 1

// ErrDamaged is matched by the errors of Decode.
var ErrDamaged = errors.New("the journal is damaged")

// Cluster identifies the cluster that has written an object.
type Cluster struct {
	ID string
	// RestoredFrom and RestoredMs are the point and the start time of the restore that has created the cluster, if any.
	RestoredFrom string
	RestoredMs   int64
}

// Object is what one broker writes at a time.
type Object struct {
	Cluster Cluster
	Broker  kafka.NodeID
	// TimeMs is the broker's time in Unix milliseconds, taken before it read the entries.
	TimeMs         int64
	NextProducerID kafka.ProducerID
	Entries        []Entry
}

// Entry holds consecutive committed batches of a partition. It may have none.
type Entry struct {
	remotemeta.Partition
	// Epochs is the end of the log's leader epoch history. It is not empty.
	Epochs                  []leaderepoch.Entry
	LogStart, HighWatermark kafka.Offset
	// Batches holds all batches with offsets in [From, To), as they are on disk.
	From, To kafka.Offset
	Batches  []byte
	// Retention holds the topic's effective settings. It is nil in the entries of Moldau 0.3.
	Retention *restorepoint.Retention
}

// LeaderEpoch returns the epoch of the leader whose log the entry describes.
func (e *Entry) LeaderEpoch() kafka.LeaderEpoch { return e.Epochs[len(e.Epochs)-1].Epoch }

// Batches returns the complete batches at the start of data.
func Batches(data []byte) iter.Seq[record.Batch] {
	return func(yield func(record.Batch) bool) {
		for b, err := range record.Batches(data) {
			if err != nil || !yield(b) {
				return
			}
		}
	}
}

func checksum(data []byte) uint32 { return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)) }

// Encode returns the content of the object.
func (o *Object) Encode() []byte {
	c := flex.Encoder(nil)
	o.code(&c)
	return binary.BigEndian.AppendUint32(c.Buffer(), checksum(c.Buffer()))
}

// Decode parses and verifies the content of an object.
func Decode(data []byte) (*Object, error) {
	end := len(data) - crc32.Size
	if end < 0 || checksum(data[:end]) != binary.BigEndian.Uint32(data[end:]) {
		return nil, fmt.Errorf("%w: the checksum is wrong", ErrDamaged)
	}
	o, c := new(Object), flex.Decoder(data[:end])
	o.code(&c)
	if c.Err() != nil {
		return nil, fmt.Errorf("%w: %w", ErrDamaged, c.Err())
	}
	for _, e := range o.Entries {
		if err := e.check(); err != nil {
			return nil, fmt.Errorf("%w: partition %v: %w", ErrDamaged, e.Partition, err)
		}
	}
	return o, nil
}

// code encodes or decodes the object. The numbers are the smallest sizes of the array elements.
func (o *Object) code(c *flex.Codec) {
	version := int16(formatVersion)
	c.Int16(&version)
	if version != formatVersion {
		c.Fail(fmt.Errorf("this version of Moldau cannot read the format version %d", version))
		return
	}
	c.String(&o.Cluster.ID)
	c.String(&o.Cluster.RestoredFrom)
	c.Int64(&o.Cluster.RestoredMs)
	c.Int32((*int32)(&o.Broker))
	c.Int64(&o.TimeMs)
	c.Int64((*int64)(&o.NextProducerID))
	flex.Array(c, &o.Entries, 56, func(e *Entry) { e.code(c) })
	c.Tags()
}

func (e *Entry) code(c *flex.Codec) {
	c.String(&e.Topic)
	c.UUID(&e.TopicID)
	c.Int32(&e.Partition.Partition)
	flex.Array(c, &e.Epochs, 12, func(epoch *leaderepoch.Entry) {
		c.Int32((*int32)(&epoch.Epoch))
		c.Int64((*int64)(&epoch.StartOffset))
	})
	for _, offset := range []*kafka.Offset{&e.LogStart, &e.HighWatermark, &e.From, &e.To} {
		c.Int64((*int64)(offset))
	}
	c.Bytes(&e.Batches)
	c.Tags(flex.Tagged(0, e.Retention != nil, func() {
		if c.Decoding() {
			e.Retention = new(restorepoint.Retention)
		}
		c.Int64(&e.Retention.Ms)
		c.Int64(&e.Retention.Bytes)
		c.String(&e.Retention.Policy)
	}))
}

func (e *Entry) check() error {
	if len(e.Epochs) == 0 || e.From < 0 || e.To < e.From {
		return errors.New("the entry has no leader epoch or no valid offset range")
	}
	next, size := e.From, 0
	for b := range Batches(e.Batches) {
		if err := b.Check(); err != nil {
			return err
		}
		if b.BaseOffset() < next || b.NextOffset() > e.To {
			return fmt.Errorf("the batch at offset %d is out of order", b.BaseOffset())
		}
		next = b.NextOffset()
		size += len(b)
	}
	if size != len(e.Batches) {
		return errors.New("the last batch is incomplete")
	}
	return nil
}
