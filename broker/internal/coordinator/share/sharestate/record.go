package sharestate

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka/extension"
)

// RecordType is the type of a __share_group_state record, which is stored at the start of its key.
type RecordType int16

// A Snapshot holds a complete state, and an Update holds the changes to it.
const (
	Snapshot RecordType = iota
	Update
)

// Record is one record of __share_group_state. A nil Value is a tombstone. An Update omits the fields in brackets.
//
//	key:   type int16 | group string | topic id | partition int32
//	value: version int16 = 0, flexible | snapshot epoch int32 | [state epoch int32] | leader epoch int32 |
//	       start offset int64 | [created int64 | written int64] |
//	       batches: first int64, last int64, state int8, count int16 | tag 0: delivery complete count int32
//
// Differs from Kafka: a record of __share_group_state can have tagged fields with the end of a back-off, the reason for
// a dead letter, and counts of expired records and dead letters. Kafka ignores them.
type Record struct {
	Type  RecordType
	Key   Key
	Value *Value
}

// Value is the value of a __share_group_state record, which is a State plus the snapshot's epoch and timestamps.
type Value struct {
	State
	SnapshotEpoch int32
	// CreateMs and WriteMs are the Unix times in milliseconds at which a snapshot was created and written. They differ
	// if the snapshot was copied to the end of the log so that older records can be deleted.
	CreateMs, WriteMs int64
}

// These are the encoded sizes in bytes of a key without its group ID, a value without its batches, and one batch.
const keySize, valueSize, batchSize = 24, 50, 20

// Codec is the coordinator.Codec of Record.
type Codec struct{}

// Encode implements coordinator.Codec.
func (Codec) Encode(r Record) (key, value []byte) {
	key = kbin.AppendInt16(make([]byte, 0, keySize+len(r.Key.Group)), int16(r.Type))
	key = kbin.AppendInt32(kbin.AppendUuid(kbin.AppendString(key, r.Key.Group), r.Key.TopicID), r.Key.Partition)
	if r.Value == nil {
		return key, nil
	}
	c := flex.Encoder(make([]byte, 0, valueSize+batchSize*len(r.Value.StateBatches)))
	r.Value.code(&c, r.Type)
	return key, c.Buffer()
}

// Decode implements coordinator.Codec.
func (Codec) Decode(key, value []byte) (Record, error) {
	in := kbin.Reader{Src: key}
	r := Record{Type: RecordType(in.Int16())}
	if r.Type != Snapshot && r.Type != Update {
		return Record{}, fmt.Errorf("type %d: %w", r.Type, coordinator.ErrUnknownRecord)
	}
	r.Key = Key{Group: in.String(), TopicID: in.Uuid(), Partition: in.Int32()}
	if err := in.Complete(); err != nil {
		return Record{}, fmt.Errorf("decode share partition key: %w", err)
	}
	if value == nil {
		return r, nil
	}
	c := flex.Decoder(value)
	r.Value = &Value{State: State{DeliveryCompleteCount: -1}}
	r.Value.code(&c, r.Type)
	if c.Err() != nil {
		return Record{}, fmt.Errorf("state of %v: %w", r.Key, c.Err())
	}
	return r, nil
}

func (v *Value) code(c *flex.Codec, t RecordType) {
	var version int16
	c.Int16(&version)
	if version != 0 {
		c.Fail(fmt.Errorf("unsupported value version %d; this broker supports version 0", version))
	}
	c.Int32(&v.SnapshotEpoch)
	if t == Snapshot {
		c.Int32(&v.StateEpoch)
	}
	c.Int32((*int32)(&v.LeaderEpoch))
	c.Int64((*int64)(&v.StartOffset))
	if t == Snapshot {
		c.Int64(&v.CreateMs)
		c.Int64(&v.WriteMs)
	}
	codeBatches(c, &v.StateBatches)
	c.Tags(flex.Tagged(0, v.DeliveryCompleteCount != -1, func() { c.Int32(&v.DeliveryCompleteCount) }),
		flex.Tagged(extension.ShareStateTag, v.Totals != Totals{}, func() { v.Totals.code(c) }))
}

func codeBatches(c *flex.Codec, batches *[]Batch) {
	flex.Array(c, batches, batchSize, func(b *Batch) {
		c.Int64((*int64)(&b.FirstOffset))
		c.Int64((*int64)(&b.LastOffset))
		c.Int8((*int8)(&b.DeliveryState))
		c.Int16(&b.DeliveryCount)
		c.Tags(flex.Tagged(extension.ShareStateTag, b.RetryAtMs != 0 || b.Expired, func() {
			c.Int64(&b.RetryAtMs)
			c.Bool(&b.Expired)
		}))
	})
}
