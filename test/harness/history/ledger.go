package history

import (
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Ledger tracks the records that producers sent and the offsets at which they were acknowledged. It is safe for
// concurrent use.
type Ledger struct {
	mu         sync.Mutex
	next       map[stream]int64
	partitions map[Partition]*partitionState
	expiring   map[string]bool
	acked      int64
}

// partitionState holds the acknowledged and consumed records of one partition.
type partitionState struct {
	// acked maps offsets to acknowledged records, and offsets is the reverse map. If retention may delete the topic's
	// records, both maps hold only the records that have not been consumed and checked yet.
	acked   map[int64]id
	offsets map[id]int64
	// read holds the records that were consumed before their acknowledgement arrived. It is used only for topics with
	// retention.
	read map[id]int64
	// verified is the highest offset up to which any Reader has checked the partition. It is used only for topics with
	// retention.
	verified int64
	// deletedBelow is the offset below which retention may have deleted records before they were read.
	deletedBelow int64
	// ackedEnd is the highest acknowledged offset plus 1.
	ackedEnd int64
}

// NewLedger returns an empty Ledger. The arguments name the expiring topics, whose records retention may delete. For
// these topics the Ledger keeps only the records that have not been read yet.
func NewLedger(expiring ...string) *Ledger {
	l := &Ledger{next: map[stream]int64{}, partitions: map[Partition]*partitionState{}, expiring: map[string]bool{}}
	for _, topic := range expiring {
		l.expiring[topic] = true
	}
	return l
}

func (l *Ledger) state(p Partition) *partitionState {
	t := l.partitions[p]
	if t == nil {
		t = &partitionState{acked: map[int64]id{}, offsets: map[id]int64{}, read: map[id]int64{}}
		l.partitions[p] = t
	}
	return t
}

// Attempt is a record that a producer has sent, and that has not been acknowledged yet.
type Attempt struct {
	Record *kgo.Record
	id     id
}

// Attempt creates the producer's next record for a partition, with a value of about size bytes. Producer names must be
// unique within a Ledger and must not contain spaces. A producer must send the records of a partition in the order in
// which it created them.
func (l *Ledger) Attempt(producer string, p Partition, size int) Attempt {
	l.mu.Lock()
	s := stream{producer, p}
	i := id{s, l.next[s]}
	l.next[s]++
	l.mu.Unlock()
	return Attempt{Record: i.record(size), id: i}
}

// Acked records that a record was acknowledged with the given offset. An error indicates a broker bug: the offset
// contradicts an earlier read, or it was acknowledged for two records.
func (l *Ledger) Acked(a Attempt, offset int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked++
	t := l.state(a.id.Partition)
	t.ackedEnd = max(t.ackedEnd, offset+1)
	if at, done := t.read[a.id]; done {
		delete(t.read, a.id)
		if at != offset {
			return fmt.Errorf("%v was acknowledged with offset %d, but was read at %d", a.id, offset, at)
		}
		return nil
	}
	if offset < t.deletedBelow {
		return nil
	}
	if offset < t.verified {
		return fmt.Errorf("%v was acknowledged with offset %d, where a different record was read", a.id, offset)
	}
	if other, taken := t.acked[offset]; taken {
		return fmt.Errorf("%v and %v were both acknowledged with offset %d", other, a.id, offset)
	}
	t.acked[offset], t.offsets[a.id] = a.id, offset
	return nil
}

// Failed records that a record will never be acknowledged. The record may or may not be in the log.
func (l *Ledger) Failed(a Attempt) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.state(a.id.Partition).read, a.id)
}

// Forget discards the state of a deleted topic.
func (l *Ledger) Forget(topic string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for p := range l.partitions {
		if p.Topic == topic {
			delete(l.partitions, p)
		}
	}
	for s := range l.next {
		if s.Topic == topic {
			delete(l.next, s)
		}
	}
}

// AckedRecords returns the number of acknowledged records.
func (l *Ledger) AckedRecords() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acked
}

// Snapshot returns a new Ledger with the records acknowledged so far. Use it to check a copy of the broker's state
// taken at the same moment.
func (l *Ledger) Snapshot() *Ledger {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := NewLedger()
	s.acked = l.acked
	for p, t := range l.partitions {
		c := s.state(p)
		c.ackedEnd, c.verified = t.ackedEnd, t.verified
		for offset, i := range t.acked {
			c.acked[offset], c.offsets[i] = i, offset
		}
	}
	return s
}

// Prefix returns a new Ledger with the acknowledged records below the given end offsets. Use it to continue with a
// cluster that was restored from a backup. The topics must not be expiring.
func (l *Ledger) Prefix(ends map[Partition]int64) *Ledger {
	l.mu.Lock()
	defer l.mu.Unlock()
	prefix := NewLedger()
	maps.Copy(prefix.next, l.next)
	for p, end := range ends {
		c := prefix.state(p)
		for offset, i := range l.state(p).acked {
			if offset < end {
				c.acked[offset], c.offsets[i], c.ackedEnd = i, offset, max(c.ackedEnd, offset+1)
			}
		}
	}
	return prefix
}

// checkNoneAcked returns an error if an acknowledged record has an offset in [from, to). The caller must hold the
// Ledger's lock.
func (t *partitionState) checkNoneAcked(from, to int64) error {
	var offsets []int64
	for offset := range t.acked {
		if offset >= from && offset < to {
			offsets = append(offsets, offset)
		}
	}
	if len(offsets) == 0 {
		return nil
	}
	slices.Sort(offsets)
	return fmt.Errorf("%d acknowledged records are lost, the first is %v at offset %d",
		len(offsets), t.acked[offsets[0]], offsets[0])
}
