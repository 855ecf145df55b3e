package browse

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka/record"
)

// timeSlice is how long a reader may decode and format records before it yields the CPU to other readers.
const timeSlice = 50 * time.Millisecond

// scan holds the state for processing one Fetch response. Processing stops when timeSlice has elapsed, so that other
// readers get CPU time. The unprocessed records are fetched again later.
type scan struct {
	*Reader
	maxDecompressed int
	// size is the number of bytes scanned so far. queueBudget is the space, in bytes, that remains in the current
	// partition's output buffer.
	size, queueBudget int
	started           time.Time
	done              bool
	record            kgo.Record
}

func (s *scan) scanPartition(p *partition, got *kmsg.FetchResponseTopicPartition) error {
	if s.query.Follow && s.query.Uncommitted {
		p.end = got.HighWatermark
	} else if s.query.Follow {
		p.end = got.LastStableOffset
	}
	s.queueBudget = max(1, queueSize/len(s.partitions))
	aborts := newAborts(got.AbortedTransactions)
	for remaining := got.RecordBatches; len(remaining) >= record.PeekLen; {
		if !s.shouldContinue(p) {
			return nil
		}
		head, err := record.Peek(remaining)
		if err == nil && head.Size > len(remaining) {
			break // A fetch response may end with a partial batch.
		}
		if err == nil && head.Magic == record.Magic {
			err = s.scanBatch(p, remaining[:head.Size], &aborts)
		} else if err == nil {
			err = s.scanMessageSet(p, remaining[:head.Size])
		}
		if err != nil {
			return err
		}
		remaining = remaining[head.Size:]
	}
	if len(got.RecordBatches) > 0 && s.shouldContinue(p) {
		p.fetchSize = min(4*p.fetchSize, fetchSize)
	}
	return nil
}

func (s *scan) shouldContinue(p *partition) bool {
	return !s.done && s.queueBudget > 0 && p.next < p.end && s.size < 8*normalSize
}

func (s *scan) scanBatch(p *partition, data []byte, aborts *aborts) error {
	batch, _, err := record.Read(data)
	if err != nil || !batch.HasValidChecksum() {
		return kerr.CorruptMessage
	}
	hidden := aborts.isAborted(batch) || batch.IsControl()
	for r, err := range batch.Records(s.maxDecompressed) {
		if err != nil {
			return err
		}
		offset := int64(batch.Offset(&r))
		if offset < p.next {
			continue
		}
		if !s.shouldContinue(p) {
			return nil
		}
		if s.advancePast(p, offset, batch.Timestamp(&r), r.Key, len(r.Value)) && !hidden {
			s.record = kgo.Record{
				Key:         r.Key,
				Value:       r.Value,
				Headers:     s.record.Headers[:0],
				LeaderEpoch: int32(batch.LeaderEpoch()),
			}
			for _, h := range r.Headers {
				s.record.Headers = append(s.record.Headers, kgo.RecordHeader(h))
			}
			s.render(p, &s.record)
		}
	}
	s.advanceTo(p, int64(batch.NextOffset()))
	return nil
}

// scanMessageSet scans a message in one of the formats before Kafka 0.11.
func (s *scan) scanMessageSet(p *partition, data []byte) error {
	got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: p.next},
		&kmsg.FetchResponseTopicPartition{RecordBatches: data}, kgo.DefaultDecompressor(), nil)
	for _, r := range got.Records {
		if !s.shouldContinue(p) {
			return nil
		}
		if s.advancePast(p, r.Offset, max(r.Timestamp.UnixMilli(), record.NoTimestamp), r.Key, len(r.Value)) {
			s.render(p, r)
		}
	}
	s.advanceTo(p, next)
	return got.Err
}

// advancePast moves the partition's scan position past a record. It reports whether the record belongs in the output,
// that is, whether it is before the end offset and matches Query.Key.
func (s *scan) advancePast(p *partition, offset, timestampMs int64, key []byte, valueSize int) bool {
	const overhead = 8 // overhead is the encoded size in bytes of a record without key and value.
	s.advanceTo(p, offset+1)
	if offset >= p.end {
		return false
	}
	size := overhead + len(key) + valueSize
	p.lastTimestamp = timestampMs
	s.size = s.size + size
	s.scanned = s.scanned + 1
	if s.query.Key == nil {
		return true
	}
	return key != nil && bytes.Equal(key, s.query.Key)
}

func (s *scan) advanceTo(p *partition, next int64) {
	p.next = max(p.next, min(next, p.end))
}

// render formats the record that was just scanned with Query.Render, and appends the output to the partition's buffer.
func (s *scan) render(p *partition, r *kgo.Record) {
	if s.started.IsZero() {
		s.started = time.Now()
	}
	r.Topic = p.id.Topic
	r.Partition = p.id.Partition
	r.Offset = p.next - 1
	r.Timestamp = time.UnixMilli(p.lastTimestamp)
	if rendered, err := s.query.Render(r); rendered != nil || err != nil {
		p.queue = append(p.queue, result{r.Offset, p.lastTimestamp, rendered, err})
		s.queued, s.queueBudget = s.queued+len(rendered), s.queueBudget-len(rendered)
		if err != nil || len(p.queue) == s.query.Limit-s.returned {
			s.queueBudget = 0
		}
	}
	s.done = s.queued >= 2*queueSize || time.Since(s.started) > timeSlice
}

// aborts tracks aborted transactions while a Fetch response is scanned, so that their records can be recognized.
type aborts struct {
	ahead []kmsg.FetchResponseTopicPartitionAbortedTransaction
	// open holds the IDs of the producers that are inside an aborted transaction at the current scan position.
	open map[int64]bool
}

func newAborts(all []kmsg.FetchResponseTopicPartitionAbortedTransaction) aborts {
	slices.SortFunc(all, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	return aborts{all, map[int64]bool{}}
}

// isAborted reports whether b belongs to an aborted transaction. It must be called for each batch in order.
func (a *aborts) isAborted(b record.Batch) bool {
	for ; len(a.ahead) > 0 && a.ahead[0].FirstOffset <= int64(b.LastOffset()); a.ahead = a.ahead[1:] {
		a.open[a.ahead[0].ProducerID] = true
	}
	if b.IsControl() {
		delete(a.open, int64(b.ProducerID()))
	}
	return b.IsTransactional() && a.open[int64(b.ProducerID())]
}
