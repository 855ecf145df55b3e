package schedule

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kbin"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/queueheader"
	"moldau.dev/moldau/internal/kafka/record"
)

// OutboxKey is the key of the record that holds the outbox. Clients cannot use it.
const OutboxKey = "__delay.outbox"

// Outbox holds due records, and the producer ID and sequence number with which every leader sends them. The target
// therefore stores them once. A leader replaces the outbox only after the target has committed its records.
type Outbox struct {
	OutboxHeader
	Messages Messages
}

// OutboxHeader is stored in big-endian byte order, followed by the messages.
type OutboxHeader struct {
	Version int8 // Version is 0.
	// Partition is the partition of the target.
	Partition  int32
	ProducerID kafka.ProducerID
	Sequence   int32
	// Count is the number of messages, which may be 0. DueMs is the due time of the first one.
	Count int32
	DueMs int64
}

func decodeOutbox(value []byte) (*Outbox, error) {
	o := &Outbox{}
	n, err := binary.Decode(value, binary.BigEndian, &o.OutboxHeader)
	if err == nil && o.Version != 0 {
		err = fmt.Errorf("the outbox has the unknown version %d: upgrade this broker", o.Version)
	}
	o.Messages = bytes.Clone(value[n:])
	return o, err
}

// Record returns the batch that makes o the outbox of a delay topic.
func (o *Outbox) Record() record.Batch { return o.finish(record.NewBuilder(record.NewOptions(0))) }

func (o *Outbox) finish(b *record.Builder) record.Batch {
	header, _ := binary.Append(nil, binary.BigEndian, o.OutboxHeader) // All fields have a fixed size.
	b.Append(0, []byte(OutboxKey), append(header, o.Messages...))
	return b.Build()
}

// Delivery returns the batch for the target, or nil if the outbox is empty.
func (o *Outbox) Delivery(timestampMs int64) record.Batch {
	options := record.NewOptions(0)
	options.ProducerID = o.ProducerID
	options.ProducerEpoch = 0
	options.BaseSequence = o.Sequence
	b := record.NewBuilder(options)
	for r := range o.Messages.All() {
		b.Append(timestampMs, r.Key, r.Value, r.Headers...)
	}
	return b.Build()
}

// maxOutboxCount bounds the size of the receipts of small records.
const maxOutboxCount = 4096

// Take returns the batch that moves the first records that are due at nowMs to a new outbox for a partition of the
// target. If a record is due, it takes at least one. More are added while the DeliverySize is at most maxBytes.
// isFull reports whether due records are left.
func (s *Schedule) Take(
	nowMs int64, partition int32, producer kafka.ProducerID, maxBytes int,
) (_ record.Batch, isFull bool) {
	o := Outbox{OutboxHeader: OutboxHeader{Partition: partition, ProducerID: producer}}
	if last := s.Outbox; last != nil && last.ProducerID == producer {
		o.Sequence = last.Sequence + last.Count
	}
	b := record.NewBuilder(record.NewOptions(0))
	receipt := record.Header{Key: queueheader.Receipt}
	for e := range s.scan(nil, nowMs) {
		if o.Count == 0 {
			o.DueMs = e.DueMs
		} else if o.Count == maxOutboxCount || DeliverySize(len(o.Messages)+len(e.Message), int(o.Count)+1) > maxBytes {
			isFull = true
			break
		}
		o.Messages = append(o.Messages, e.Message...)
		o.Count++
		receipt.Value = strconv.AppendInt(receipt.Value[:0], int64(e.Offset), 10)
		b.Append(0, (&kbin.Reader{Src: e.Message}).VarintBytes(), nil, receipt)
	}
	return o.finish(b), isFull
}

// DeliverySize returns an upper bound in bytes for a batch of count messages with the given total size. It allows for a
// target whose compression enlarges the batch.
func DeliverySize(size, count int) int {
	const recordFraming, codecFraming = 10, 64
	size += count * recordFraming
	return record.HeaderSize + size + size/64 + codecFraming
}

// Messages is a sequence of records without offsets and timestamps. Each one has a key, a value and headers, which are
// encoded as in a record batch.
type Messages []byte

// appendMessage appends a record without its deliver-at or deliver-after header. It modifies r.Headers.
func appendMessage(to []byte, r *record.Record) []byte {
	headers := slices.DeleteFunc(r.Headers, queueheader.IsSchedule)
	to = kbin.AppendVarintBytes(kbin.AppendVarintBytes(to, r.Key), r.Value)
	to = kbin.AppendVarint(to, int32(len(headers)))
	for _, h := range headers {
		to = kbin.AppendVarintBytes(kbin.AppendVarintString(to, h.Key), h.Value)
	}
	return to
}

// All yields the records, which share memory with m.
func (m Messages) All() iter.Seq[record.Record] {
	return func(yield func(record.Record) bool) {
		for in := (kbin.Reader{Src: m}); len(in.Src) > 0; {
			r := record.Record{Key: in.VarintBytes(), Value: in.VarintBytes()}
			for range in.VarintArrayLen() {
				r.Headers = append(r.Headers, record.Header{Key: in.VarintString(), Value: in.VarintBytes()})
			}
			if !yield(r) {
				return
			}
		}
	}
}
