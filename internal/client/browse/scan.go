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

// turn is how long a reader renders before others get the processor.
const turn = 50 * time.Millisecond

// scan is one turn of a reader at the records of an answer. It reads them in place; what it does
// not get to is fetched again.
type scan struct {
	*Reader
	maxUnpacked int
	// size is the bytes that were looked at, and share what the current partition may still queue.
	size, share int
	began       time.Time
	over        bool
	record      kgo.Record
}

func (s *scan) partition(p *partition, got *kmsg.FetchResponseTopicPartition) error {
	if s.query.Follow && s.query.Uncommitted {
		p.end = got.HighWatermark
	} else if s.query.Follow {
		p.end = got.LastStableOffset
	}
	s.share = max(1, queueSize/len(s.partitions))
	aborts := newAborts(got.AbortedTransactions)
	for rest := got.RecordBatches; len(rest) >= record.PeekLen; {
		if !s.goesOn(p) {
			return nil
		}
		head, err := record.Peek(rest)
		if err == nil && head.Size > len(rest) {
			break // A response may end anywhere.
		}
		if err == nil && head.Magic == record.Magic {
			err = s.batch(p, rest[:head.Size], &aborts)
		} else if err == nil {
			err = s.messageSet(p, rest[:head.Size])
		}
		if err != nil {
			return err
		}
		rest = rest[head.Size:]
	}
	if len(got.RecordBatches) > 0 && s.goesOn(p) {
		p.fetchSize = min(4*p.fetchSize, fetchSize)
	}
	return nil
}

func (s *scan) goesOn(p *partition) bool {
	return !s.over && s.share > 0 && p.next < p.end && s.size < 8*usualSize
}

func (s *scan) batch(p *partition, data []byte, aborts *aborts) error {
	batch, _, err := record.Read(data)
	if err != nil || !batch.HasValidChecksum() {
		return kerr.CorruptMessage
	}
	hidden := aborts.cover(batch) || batch.IsControl()
	for r, err := range batch.Records(s.maxUnpacked) {
		if err != nil {
			return err
		}
		offset := int64(batch.Offset(&r))
		if offset < p.next {
			continue
		}
		if !s.goesOn(p) {
			return nil
		}
		if s.pass(p, offset, batch.Timestamp(&r), r.Key, len(r.Value)) && !hidden {
			s.record = kgo.Record{Key: r.Key, Value: r.Value, Headers: s.record.Headers[:0], LeaderEpoch: int32(batch.LeaderEpoch())}
			for _, h := range r.Headers {
				s.record.Headers = append(s.record.Headers, kgo.RecordHeader(h))
			}
			s.render(p, &s.record)
		}
	}
	s.passTo(p, int64(batch.NextOffset()))
	return nil
}

// messageSet reads a message of the formats before Kafka 0.11.
func (s *scan) messageSet(p *partition, data []byte) error {
	got, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: p.next}, &kmsg.FetchResponseTopicPartition{RecordBatches: data}, kgo.DefaultDecompressor(), nil)
	for _, r := range got.Records {
		if !s.goesOn(p) {
			return nil
		}
		if s.pass(p, r.Offset, max(r.Timestamp.UnixMilli(), record.NoTimestamp), r.Key, len(r.Value)) {
			s.render(p, r)
		}
	}
	s.passTo(p, next)
	return got.Err
}

// pass moves over a record, and reports whether its key is wanted. Aborted records are in the index
// too, which so holds for both levels of isolation.
func (s *scan) pass(p *partition, offset, timestampMs int64, key []byte, valueSize int) bool {
	const overhead = 8 // Of the smallest record.
	s.passTo(p, offset+1)
	if offset >= p.end {
		return false
	}
	size := overhead + len(key) + valueSize
	p.clock, s.size, s.scanned = timestampMs, s.size+size, s.scanned+1
	if s.query.Key == nil {
		return true
	}
	if p.keys.add(key, size); p.keys.isFull(len(s.partitions)) {
		s.conn.browser.Index.seal(p)
	}
	return key != nil && bytes.Equal(key, s.query.Key)
}

func (s *scan) passTo(p *partition, next int64) {
	next = max(p.next, min(next, p.end))
	if s.query.Key != nil {
		p.keys.extend(p.next, next)
	}
	p.next = next
}

// render queues the result of the record that was passed last.
func (s *scan) render(p *partition, r *kgo.Record) {
	if s.began.IsZero() {
		s.began = time.Now()
	}
	r.Topic, r.Partition, r.Offset, r.Timestamp = p.id.Topic, p.id.Partition, p.next-1, time.UnixMilli(p.clock)
	if rendered, err := s.query.Render(r); rendered != nil || err != nil {
		p.queue = append(p.queue, result{r.Offset, p.clock, rendered, err})
		s.queued, s.share = s.queued+len(rendered), s.share-len(rendered)
		if err != nil || len(p.queue) == s.query.Limit-s.given {
			s.share = 0
		}
	}
	s.over = s.queued >= 2*queueSize || time.Since(s.began) > turn
}

// aborts follows the aborted transactions of a response through its batches.
type aborts struct {
	ahead []kmsg.FetchResponseTopicPartitionAbortedTransaction
	open  map[int64]bool // By producer id.
}

func newAborts(all []kmsg.FetchResponseTopicPartitionAbortedTransaction) aborts {
	slices.SortFunc(all, func(a, b kmsg.FetchResponseTopicPartitionAbortedTransaction) int {
		return cmp.Compare(a.FirstOffset, b.FirstOffset)
	})
	return aborts{all, map[int64]bool{}}
}

// cover reports whether the next batch is of an aborted transaction.
func (a *aborts) cover(b record.Batch) bool {
	for ; len(a.ahead) > 0 && a.ahead[0].FirstOffset <= int64(b.LastOffset()); a.ahead = a.ahead[1:] {
		a.open[a.ahead[0].ProducerID] = true
	}
	if b.IsControl() {
		delete(a.open, int64(b.ProducerID()))
	}
	return b.IsTransactional() && a.open[int64(b.ProducerID())]
}
