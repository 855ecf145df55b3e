package fetch

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/record"
)

// NoEnd is the end offset of a read without an upper bound.
const NoEnd = math.MaxInt64

// These constants bound the memory of decoded records.
const (
	// responseBudget is the decoded size in bytes after which a Decoder starts no further compressed batch.
	responseBudget = 32 << 20
	RecordOverhead = 192 // The size in bytes of a kgo.Record and its pointer.
	HeaderOverhead = 40  // The size in bytes of a kgo.RecordHeader.
	// The overhead of one batch may be overheadFactor times Decoder.MaxBatchSize, and at most maxOverhead bytes.
	overheadFactor = 8
	maxOverhead    = 256 << 20
)

var errBudgetSpent = errors.New("the response is too large to be decompressed at once")

// Decoder decodes the results of one response with bounded memory. The size of a response is no bound by itself,
// because a batch of 4 KiB can decompress to 128 MiB. It uses the broker's decompressors, which accept the same batches
// as Java does.
type Decoder struct {
	// MaxBatchSize limits the decompressed size of one batch, in bytes. The error for a larger batch wraps
	// compress.ErrTooLarge. So does the error for a batch with too many records or headers.
	MaxBatchSize int
	// KeepMarkers includes the control records that end transactions.
	KeepMarkers bool
	spent       int
}

// Chunk holds the records that one fetch has returned for one partition.
type Chunk struct {
	Partition int32
	// Records are in offset order. They may share memory with the whole response.
	Records []*kgo.Record
	// Next is the position for the next fetch. It is also past markers, aborted records and compacted batches.
	Next Position
	// SkipsDeleted is true if Next has jumped to the log start offset, because retention or DeleteRecords has removed
	// the offsets before it. Only a Topic sets it.
	SkipsDeleted bool
}

// Decode returns the records of a result that are before the offset end, or the error of the result. After the budget
// for the response is spent, it stops before the next compressed batch, so the caller fetches that batch again.
func (d *Decoder) Decode(r Result, end int64) (Chunk, error) {
	from := r.Cursor.Position
	chunk := Chunk{Partition: r.Cursor.Partition, Next: from}
	if r.Err != nil || from.Offset >= end {
		return chunk, r.Err
	}
	// ReadCommitted hides nothing in an uncommitted read, because that response lists no aborted transactions.
	decoded, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{
		Topic: r.Cursor.Topic, Partition: r.Cursor.Partition, Offset: from.Offset,
		IsolationLevel: kgo.ReadCommitted(), KeepControlRecords: d.KeepMarkers,
	}, withoutIncompleteBatch(r.Data), d, nil)
	if decoded.Err != nil && !errors.Is(decoded.Err, errBudgetSpent) {
		// franz-go wraps the cause in advice about its own consumer.
		return chunk, cmp.Or(errors.Unwrap(decoded.Err), decoded.Err)
	}
	chunk.Records = decoded.Records
	if next > end {
		next = end
		chunk.Records = slices.DeleteFunc(chunk.Records, func(r *kgo.Record) bool { return r.Offset >= end })
	}
	if next > from.Offset {
		chunk.Next = NewPosition(next, epochAt(r.Data.RecordBatches, next-1))
	}
	return chunk, nil
}

// withoutIncompleteBatch returns the data without the batch that the size limit of the fetch has cut off, if any.
func withoutIncompleteBatch(data *kmsg.FetchResponseTopicPartition) *kmsg.FetchResponseTopicPartition {
	rest := data.RecordBatches
	for len(rest) >= record.PeekLen {
		head, err := record.Peek(rest)
		if err != nil {
			return data // franz-go reports the damage.
		}
		if head.Size > len(rest) {
			break
		}
		rest = rest[head.Size:]
	}
	whole := *data
	whole.RecordBatches = data.RecordBatches[:len(data.RecordBatches)-len(rest)]
	return &whole
}

// Decompress implements kgo.Decompressor.
func (d *Decoder) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if d.spent >= min(responseBudget, d.MaxBatchSize) {
		return nil, errBudgetSpent
	}
	data, err := compress.Decompress(nil, compress.Codec(codec), src, d.MaxBatchSize)
	if err != nil {
		return nil, err
	}
	overhead := overheadOf(data)
	if limit := overheadFactor * min(d.MaxBatchSize, maxOverhead/overheadFactor); overhead > limit {
		return nil, fmt.Errorf("%w: the records and headers of a batch need %d bytes of memory, and the limit is %d",
			compress.ErrTooLarge, overhead, limit)
	}
	d.spent += len(data) + overhead
	return data, nil
}

// overheadOf returns the memory that the encoded records of a batch need after decoding, besides their data. It can be
// 20 times their size. It stops at a malformed record, which franz-go then rejects.
func overheadOf(records []byte) (size int) {
	for len(records) > 0 {
		length, n := binary.Varint(records)
		if n <= 0 || length <= 0 || length > int64(len(records)-n) {
			break
		}
		size += RecordOverhead + HeaderOverhead*countHeaders(records[n:][:length])
		records = records[n:][length:]
	}
	return size
}

// countHeaders returns the number of headers of an encoded record without its length.
func countHeaders(encoded []byte) int {
	fields := kbin.Reader{Src: encoded}
	fields.Int8()        // attributes
	fields.Varlong()     // timestamp delta
	fields.Varint()      // offset delta
	fields.VarintBytes() // key
	fields.VarintBytes() // value
	return min(max(int(fields.Varint()), 0), len(encoded))
}

// epochAt returns the leader epoch of the batch that covers an offset, or -1 if there is none.
func epochAt(batches []byte, offset int64) int32 {
	for b, err := range record.Batches(batches) {
		if err == nil && int64(b.BaseOffset()) <= offset && offset < int64(b.NextOffset()) {
			return int32(b.LeaderEpoch())
		}
	}
	return -1
}

// Batch is a batch of a Result. It aliases the response.
type Batch struct {
	record.Batch
	// IsHidden is true for a control batch, and for a batch of an aborted transaction.
	IsHidden bool
	// IsLegacy is true for a message in a format before Kafka 0.11. The methods of record.Batch do not apply to it.
	IsLegacy bool
}

// Batches iterates over the batches of a result without an error, for callers that cannot afford a kgo.Record for each
// record. The first batch may begin before the cursor. The incomplete batch at the end of a response is left out. The
// iteration ends with an error at a damaged batch.
//
// The result is not an iter.Seq2, because every importer would then compile wrappers for all methods of Batch.
func (r Result) Batches() func(yield func(Batch, error) bool) {
	return func(yield func(Batch, error) bool) {
		aborts := newAborts(r.Data.AbortedTransactions)
		for rest := r.Data.RecordBatches; len(rest) >= record.PeekLen; {
			head, err := record.Peek(rest)
			if err != nil {
				yield(Batch{}, err)
				return
			}
			if head.Size > len(rest) {
				return
			}
			batch := Batch{Batch: rest[:head.Size:head.Size], IsLegacy: head.Magic != record.Magic}
			rest = rest[head.Size:]
			if !batch.IsLegacy {
				if _, _, err := record.Read(batch.Batch); err != nil || !batch.HasValidChecksum() {
					yield(Batch{}, kerr.CorruptMessage)
					return
				}
				batch.IsHidden = aborts.hides(batch.Batch)
			}
			if !yield(batch, nil) {
				return
			}
		}
	}
}

// aborts tracks the aborted transactions while the batches of a result are read.
type aborts struct {
	ahead []kmsg.FetchResponseTopicPartitionAbortedTransaction
	// open holds the IDs of the producers that are inside an aborted transaction at the current batch.
	open map[int64]bool
}

func newAborts(all []kmsg.FetchResponseTopicPartitionAbortedTransaction) aborts {
	slices.SortFunc(all, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	return aborts{all, map[int64]bool{}}
}

// hides reports whether b is a control batch or is aborted. It must be called for each batch in order.
func (a *aborts) hides(b record.Batch) bool {
	for len(a.ahead) > 0 && a.ahead[0].FirstOffset <= int64(b.LastOffset()) {
		a.open[a.ahead[0].ProducerID] = true
		a.ahead = a.ahead[1:]
	}
	if b.IsControl() {
		delete(a.open, int64(b.ProducerID()))
		return true
	}
	return b.IsTransactional() && a.open[int64(b.ProducerID())]
}
