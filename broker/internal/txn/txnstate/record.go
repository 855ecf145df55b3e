package txnstate

import (
	"encoding/binary"
	"fmt"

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
//	       3 next producer epoch
type Record struct {
	TransactionalID string
	*Transaction
	// ValueVersion is the schema version of the record's value, either 0 or 1.
	ValueVersion int16
}

// maxGrowth is the maximum number of bytes by which a transaction's record in __transaction_state grows when the
// transaction ends. The growth comes from additional tagged fields.
const maxGrowth = 32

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
	return Record{TransactionalID: k.TransactionalID, Transaction: t, ValueVersion: v.Version}, nil
}

// impliedPreviousEpoch derives previousEpoch from the fields that a record stores.
//
// Differs from Kafka: a producer whose transaction timed out can recover with InitProducerId even after a coordinator
// failover. Kafka fences that producer.
func (t *Transaction) impliedPreviousEpoch() kafka.ProducerEpoch {
	switch epoch := t.successor().Epoch; {
	case t.Version < V2 || !t.isEnding() && !t.isComplete():
		return kafka.NoProducerEpoch
	case epoch == 0:
		return lastEpoch
	default:
		return epoch - 1
	}
}
