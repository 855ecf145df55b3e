package sharestate

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/coordinator"
)

// RecordType is what a key begins with.
type RecordType int16

// A Snapshot is a whole state, an Update what has changed.
const (
	Snapshot RecordType = iota
	Update
)

// Record is one record of __share_group_state; without a Value it is a tombstone. An Update lacks
// what stands in brackets.
//
//	key:   type int16 | group string | topic id | partition int32
//	value: version int16 = 0, flexible | snapshot epoch int32 | [state epoch int32] | leader epoch int32 |
//	       start offset int64 | [created int64 | written int64] |
//	       batches: first int64, last int64, state int8, count int16 | tag 0: delivery complete count int32
type Record struct {
	Type  RecordType
	Key   Key
	Value *Value
}

// Value is a State as the log has it.
type Value struct {
	State
	SnapshotEpoch int32
	// WriteMs is later than CreateMs in a snapshot that was only made for the log to be pruned.
	CreateMs, WriteMs int64
}

// Sizes in bytes, without the group's id and the batches.
const keySize, valueSize, batchSize = 24, 50, 20

// Codec is the coordinator.Codec of Record.
type Codec struct{}

// Encode is coordinator.Codec's.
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

// Decode is coordinator.Codec's.
func (Codec) Decode(key, value []byte) (Record, error) {
	in := kbin.Reader{Src: key}
	r := Record{Type: RecordType(in.Int16())}
	if r.Type != Snapshot && r.Type != Update {
		return Record{}, fmt.Errorf("type %d: %w", r.Type, coordinator.ErrUnknownRecord)
	}
	r.Key = Key{Group: in.String(), TopicID: in.Uuid(), Partition: in.Int32()}
	if err := in.Complete(); err != nil {
		return Record{}, fmt.Errorf("key of a share partition: %w", err)
	}
	if value == nil {
		return r, nil
	}
	c := flex.Decoder(value)
	r.Value = &Value{State: State{DeliveryCompleteCount: -1}}
	if r.Value.code(&c, r.Type); c.Err() != nil {
		return Record{}, fmt.Errorf("state of %v: %w", r.Key, c.Err())
	}
	return r, nil
}

func (v *Value) code(c *flex.Codec, t RecordType) {
	var version int16
	if c.Int16(&version); version != 0 {
		c.Fail(fmt.Errorf("value of version %d, this broker knows 0", version))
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
	flex.Array(c, &v.StateBatches, batchSize, func(b *Batch) {
		c.Int64((*int64)(&b.FirstOffset))
		c.Int64((*int64)(&b.LastOffset))
		c.Int8((*int8)(&b.DeliveryState))
		c.Int16(&b.DeliveryCount)
		c.Tags()
	})
	c.Tags(flex.Tagged(0, v.DeliveryCompleteCount != -1, func() { c.Int32(&v.DeliveryCompleteCount) }))
}
