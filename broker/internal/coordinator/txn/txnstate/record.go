package txnstate

import (
	"encoding/binary"
	"fmt"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/coordinator"
	"moldau.dev/moldau/internal/kafka"
)

// Record is one record of __transaction_state. A record without a Transaction is a tombstone.
//
//	key:   type int16 = 0 | transactional id
//	value: version int16 | producer id int64 | epoch int16 | timeout int32 | state int8 |
//	       partitions by topic, null if Empty | last update int64 | start int64
//	       version 1 is flexible, with tags: 0 previous producer id, 1 next producer id, 2 transaction version,
//	       3 next producer epoch, lastKeptTag
type Record struct {
	TransactionalID string
	*Transaction
	// ValueVersion is the schema version of the record's value, either 0 or 1.
	ValueVersion int16
}

// maxGrowth is the maximum number of bytes by which a transaction's record in __transaction_state grows when the
// transaction ends. The growth comes from additional tagged fields.
const maxGrowth = 32

// lastKeptTag is the tagged field that holds Transaction.lastKept. Apache Kafka does not have this field and skips it.
//
//	producer id int64 | epoch int16 | for each topic: name compact string, partitions compact array of int32
const lastKeptTag = 20_000

func (k *keptCommit) encode() []byte {
	b := kbin.AppendInt16(kbin.AppendInt64(nil, int64(k.ID)), int16(k.Epoch))
	for topic, partitions := range ByTopic(k.partitions) {
		b = kbin.AppendCompactArrayLen(kbin.AppendCompactString(b, topic), len(partitions))
		for _, p := range partitions {
			b = kbin.AppendInt32(b, p)
		}
	}
	return b
}

func decodeKeptCommit(b []byte) (*keptCommit, error) {
	in := kbin.Reader{Src: b}
	k := &keptCommit{Producer: Producer{ID: kafka.ProducerID(in.Int64()), Epoch: kafka.ProducerEpoch(in.Int16())}}
	for in.Ok() && len(in.Src) > 0 {
		topic := in.CompactString()
		for range in.CompactArrayLen() {
			k.partitions = append(k.partitions, kafka.TopicPartition{Topic: topic, Partition: in.Int32()})
		}
	}
	return k, in.Complete()
}

// Codec is the coordinator.Codec of Record.
type Codec struct{}

// Encode implements coordinator.Codec.
func (Codec) Encode(r Record) (key, value []byte) {
	const usualValue = 128
	k := kmsg.TxnMetadataKey{TransactionalID: r.TransactionalID}
	key = k.AppendTo(make([]byte, 0, 4+len(r.TransactionalID)))
	if r.Transaction == nil {
		return key, nil
	}
	v := kmsg.TxnMetadataValue{
		Version:                  r.ValueVersion,
		ProducerID:               int64(r.ID),
		ProducerEpoch:            int16(r.Epoch),
		TimeoutMillis:            r.TimeoutMs,
		State:                    r.State,
		LastUpdateTimestamp:      r.UpdateMs,
		StartTimestamp:           r.StartMs,
		PreviousProducerID:       int64(r.PreviousID),
		NextProducerID:           int64(r.NextID),
		ClientTransactionVersion: int16(r.Version),
		NextProducerEpoch:        int16(r.NextEpoch),
	}
	if r.State != Empty {
		v.Topics = []kmsg.TxnMetadataValueTopic{}
	}
	for topic, partitions := range ByTopic(r.Partitions) {
		v.Topics = append(v.Topics, kmsg.TxnMetadataValueTopic{Topic: topic, Partitions: partitions})
	}
	if r.lastKept != nil {
		v.UnknownTags.Set(lastKeptTag, r.lastKept.encode())
	}
	return key, v.AppendTo(make([]byte, 0, usualValue))
}

// Decode implements coordinator.Codec.
func (Codec) Decode(key, value []byte) (Record, error) {
	if len(key) >= 2 && binary.BigEndian.Uint16(key) != 0 {
		return Record{}, fmt.Errorf("type %d: %w", binary.BigEndian.Uint16(key), coordinator.ErrUnknownRecord)
	}
	var k kmsg.TxnMetadataKey
	if err := k.ReadFrom(key); err != nil {
		return Record{}, fmt.Errorf("decode transaction record key: %w", err)
	}
	if value == nil {
		return Record{TransactionalID: k.TransactionalID}, nil
	}
	v := kmsg.NewTxnMetadataValue()
	switch err := v.ReadFrom(value); {
	case v.Version < 0 || v.Version > 1:
		return Record{}, fmt.Errorf("unsupported transaction record version %d; this broker supports 0 and 1",
			v.Version)
	case err != nil:
		return Record{}, fmt.Errorf("decode transaction record value: %w", err)
	case v.State < Empty || v.State > CompleteAbort:
		return Record{}, fmt.Errorf("invalid transaction state %d", v.State)
	}
	t := &Transaction{
		Producer: Producer{ID: kafka.ProducerID(v.ProducerID), Epoch: kafka.ProducerEpoch(v.ProducerEpoch)},
		State:    v.State, TimeoutMs: v.TimeoutMillis, StartMs: v.StartTimestamp, UpdateMs: v.LastUpdateTimestamp,
		PreviousID: kafka.ProducerID(v.PreviousProducerID), NextID: kafka.ProducerID(v.NextProducerID),
		NextEpoch: kafka.ProducerEpoch(v.NextProducerEpoch), Version: Version(v.ClientTransactionVersion),
	}
	for _, topic := range v.Topics {
		t.Partitions = AppendTopic(t.Partitions, topic.Topic, topic.Partitions)
	}
	t.Partitions = SortAndDedup(t.Partitions)
	t.previousEpoch = t.impliedPreviousEpoch()
	var err error
	v.UnknownTags.Each(func(tag uint32, content []byte) {
		if tag == lastKeptTag {
			t.lastKept, err = decodeKeptCommit(content)
		}
	})
	if err != nil {
		return Record{}, fmt.Errorf("decode the last kept transaction: %w", err)
	}
	return Record{TransactionalID: k.TransactionalID, Transaction: t, ValueVersion: v.Version}, nil
}

// impliedPreviousEpoch derives previousEpoch from the fields that a record stores.
//
// Differs from Kafka: a producer whose transaction timed out can recover with InitProducerId even after a coordinator
// failover. Kafka fences that producer.
func (t *Transaction) impliedPreviousEpoch() kafka.ProducerEpoch {
	switch epoch := t.successor().Epoch; {
	case t.Version < V2, !t.isEnding() && !t.isComplete():
		return kafka.NoProducerEpoch
	case epoch == 0:
		return lastEpoch
	default:
		return epoch - 1
	}
}
