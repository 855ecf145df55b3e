package admin

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// maxUncompressedBatch is the batch limit of a redrive's producer. franz-go applies its limit before compression,
// whereas max.message.bytes applies after it. The redrive therefore keeps the batches within max.message.bytes itself.
const maxUncompressedBatch = 64 << 20

// redriveCodec returns the strongest compression that all consumers can decode. A record may fit its topic only because
// its original producer has compressed it.
func redriveCodec() kgo.CompressionCodec { return kgo.GzipCompression().WithLevel(9) }

// settingsFor returns the settings of a queue or of the redrive log. They are empty if they are unknown.
func (r *redrive) settingsFor(topic string) map[string]string {
	if t := r.sources[topic]; t != nil {
		return t.settings
	}
	return r.logSettings
}

func (r *redrive) maxBatchSize(topic string) int {
	const usual = 1_000_000
	size, _ := strconv.Atoi(r.settingsFor(topic)["max.message.bytes"])
	return min(cmp.Or(size, usual), maxUncompressedBatch)
}

// maxEncodedSize returns an upper bound for the bytes that a record takes in an uncompressed batch.
func maxEncodedSize(r *kgo.Record) int {
	const framing, headerFraming = 40, 10
	size := framing + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += headerFraming + len(h.Key) + len(h.Value)
	}
	return size
}

// checkSize returns an error if the topic would reject a batch that has only this record. The rejection would abort the
// other records of the transaction too.
func (r *redrive) checkSize(sent *kgo.Record) error {
	limit, size := r.maxBatchSize(sent.Topic), record.HeaderSize+maxEncodedSize(sent)
	if size <= limit {
		return nil
	}
	if size > maxUncompressedBatch {
		return fmt.Errorf("the record has more than %s, which a redrive cannot send", human.Bytes(maxUncompressedBatch))
	}
	var headers []record.Header
	for _, h := range sent.Headers {
		headers = append(headers, record.Header{Key: h.Key, Value: h.Value})
	}
	builder := record.NewBuilder(record.NewOptions(0))
	builder.Append(0, sent.Key, sent.Value, headers...)
	batch := builder.Build()
	size = len(batch)
	if r.settingsFor(sent.Topic)["compression.type"] != "uncompressed" {
		compressor, err := kgo.DefaultCompressor(redriveCodec())
		if err != nil {
			return err
		}
		compressed, _ := compressor.Compress(new(bytes.Buffer), batch[record.HeaderSize:])
		size = min(size, record.HeaderSize+len(compressed))
	}
	if size <= limit {
		return nil
	}
	return withHint(fmt.Errorf("the record needs %d bytes with the headers of a redrive, and max.message.bytes is %d",
		size, limit), "run 'moldau topics alter %s -c max.message.bytes=%d', and repeat the redrive", sent.Topic, size)
}

// produce sends records in rounds. The records of a round fit max.message.bytes of their partitions even without
// compression, except for a record that is the only one for its partition.
func (r *redrive) produce(ctx context.Context, records []*kgo.Record) error {
	first, sizes := 0, map[kafka.TopicPartition]int{}
	for i, next := range records {
		tp, size := kafka.TopicPartition{Topic: next.Topic, Partition: next.Partition}, maxEncodedSize(next)
		if sizes[tp] > 0 && record.HeaderSize+sizes[tp]+size > r.maxBatchSize(next.Topic) {
			if err := client.ProduceAll(ctx, r.producer, records[first:i]); err != nil {
				return err
			}
			first = i
			clear(sizes)
		}
		sizes[tp] += size
	}
	return client.ProduceAll(ctx, r.producer, records[first:])
}
