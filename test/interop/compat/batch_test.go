//go:build e2e

package compat

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// headerSize is the size of a record batch without its records.
const headerSize = 61

// rec is one record of a batch under test.
type rec struct {
	key, value []byte
	ms         int64 // ms is the record's timestamp in milliseconds after the batch's first timestamp.
	delta      int32 // delta is added to the record's offset delta. A non-zero value makes the record invalid.
	headers    []kmsg.Header
}

func value(s string) rec          { return rec{value: []byte(s)} }
func keyed(key, value string) rec { return rec{key: []byte(key), value: []byte(value)} }

// newBatch returns a valid, uncompressed, non-idempotent batch of the given records.
func newBatch(records ...rec) *kmsg.RecordBatch {
	b := &kmsg.RecordBatch{
		PartitionLeaderEpoch: -1, Magic: 2, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
		FirstTimestamp: startMillis - 10_000, NumRecords: int32(len(records)), LastOffsetDelta: int32(len(records)) - 1,
	}
	b.MaxTimestamp = b.FirstTimestamp
	for i, r := range records {
		b.MaxTimestamp = max(b.MaxTimestamp, b.FirstTimestamp+r.ms)
		record := kmsg.Record{
			TimestampDelta64: r.ms,
			OffsetDelta:      int32(i) + r.delta,
			Key:              r.key,
			Value:            r.value,
			Headers:          r.headers,
		}
		// A record's length excludes the Length field itself, which takes one byte while it is still 0.
		record.Length = int32(len(record.AppendTo(nil)) - 1)
		b.Records = record.AppendTo(b.Records)
	}
	return b
}

// withProducer sets the producer ID, epoch and base sequence of a batch.
func withProducer(b *kmsg.RecordBatch, id int64, epoch int16, sequence int32) *kmsg.RecordBatch {
	b.ProducerID = id
	b.ProducerEpoch = epoch
	b.FirstSequence = sequence
	return b
}

// withCompression compresses the records of a batch.
func withCompression(b *kmsg.RecordBatch, codec kgo.CompressionCodec, attribute int16) *kmsg.RecordBatch {
	compressor, err := kgo.DefaultCompressor(codec)
	if err != nil {
		panic(err) // Creating the compressor cannot fail, because the tests use only valid codecs.
	}
	b.Records, _ = compressor.Compress(new(bytes.Buffer), b.Records)
	b.Attributes |= attribute
	return b
}

// encodeBatch encodes the batch with a correct length and CRC.
func encodeBatch(b *kmsg.RecordBatch) []byte {
	b.Length = int32(headerSize - 12 + len(b.Records))
	raw := b.AppendTo(nil)
	binary.BigEndian.PutUint32(raw[17:], crc32.Checksum(raw[21:], crc32.MakeTable(crc32.Castagnoli)))
	return raw
}
