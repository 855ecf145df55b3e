package history

import (
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Reader checks the records consumed from partitions against the produced and acknowledged records in a Ledger. It is
// not safe for concurrent use.
type Reader struct {
	ledger *Ledger
	// next is the next expected offset of each partition. last is the number of the latest record read from each
	// producer.
	next map[Partition]int64
	last map[Partition]map[string]int64
	// Records is the number of records read.
	Records int64
}

// Reader returns a Reader that starts at offset 0 of every partition.
func (l *Ledger) Reader() *Reader {
	return &Reader{ledger: l, next: map[Partition]int64{}, last: map[Partition]map[string]int64{}}
}

// Next returns the next expected offset of a partition.
func (r *Reader) Next(p Partition) int64 { return r.next[p] }

// Read checks the next consumed record of a partition against the produced and acknowledged records. It advances past
// the record even if it returns an error.
func (r *Reader) Read(record *kgo.Record) error {
	p := Partition{record.Topic, record.Partition}
	next := r.next[p]
	r.next[p] = record.Offset + 1
	r.Records++
	if record.Offset != next {
		return fmt.Errorf("%v: offset %d follows %d", p, record.Offset, next-1)
	}
	i, err := identify(record)
	if err != nil {
		return err
	}
	if r.last[p] == nil {
		r.last[p] = map[string]int64{}
	}
	switch last, known := r.last[p][i.producer]; {
	case known && last == i.number:
		return fmt.Errorf("%v: offset %d holds %v a second time", p, record.Offset, i)
	case known && last > i.number:
		return fmt.Errorf("%v: offset %d holds %v after record %d: it was written twice or out of order",
			p, record.Offset, i, last)
	}
	r.last[p][i.producer] = i.number
	return r.ledger.read(i, record.Offset)
}

// read marks a record as read at the given offset. It returns an error if this contradicts the offset in a produce
// acknowledgement.
func (l *Ledger) read(i id, offset int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.state(i.Partition)
	if at, acked := t.offsets[i]; acked && at != offset {
		return fmt.Errorf("%v was acknowledged with offset %d, but is at %d", i, at, offset)
	}
	if other, acked := t.acked[offset]; acked && other != i {
		return fmt.Errorf("%v was acknowledged with offset %d, but that offset holds %v", other, offset, i)
	}
	if !l.expiring[i.Topic] || offset < t.verified {
		return nil
	}
	if _, acked := t.acked[offset]; !acked {
		// The record was read before its producer got an acknowledgement. Remember the offset, to check it if the
		// acknowledgement arrives later.
		t.read[i] = offset
	}
	delete(t.acked, offset)
	delete(t.offsets, i)
	t.verified = offset + 1
	return nil
}

// SkipTo advances the reader to the given offset after the broker has deleted the earlier records. The broker was
// permitted to delete only the offsets below allowed. SkipTo returns an error if it skips an acknowledged record at or
// above that limit.
func (r *Reader) SkipTo(p Partition, to, allowed int64) error {
	from := r.next[p]
	r.next[p] = to
	l := r.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	t := l.state(p)
	if to < from {
		return fmt.Errorf("%v: offset %d follows %d", p, to, from-1)
	}
	lost := t.checkNoneAcked(max(from, allowed), to)
	if l.expiring[p.Topic] {
		for offset, i := range t.acked {
			if offset < to {
				delete(t.acked, offset)
				delete(t.offsets, i)
			}
		}
		t.deletedBelow = max(t.deletedBelow, to)
	}
	if lost != nil {
		return fmt.Errorf("%v: offsets %d to %d are gone: %w", p, from, to-1, lost)
	}
	return nil
}

// CheckEnd must be called at the end of a partition. It returns an error if an acknowledged record has not been read.
func (r *Reader) CheckEnd(p Partition) error {
	r.ledger.mu.Lock()
	defer r.ledger.mu.Unlock()
	if err := r.ledger.state(p).checkNoneAcked(r.next[p], math.MaxInt64); err != nil {
		return fmt.Errorf("%v ends at offset %d: %w", p, r.next[p], err)
	}
	return nil
}

// AckedEndOffsets returns the highest acknowledged offset plus 1 for each partition that the Ledger tracks.
func (l *Ledger) AckedEndOffsets() map[Partition]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	ends := map[Partition]int64{}
	for p, t := range l.partitions {
		ends[p] = t.ackedEnd
	}
	return ends
}
