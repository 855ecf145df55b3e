// Package schedule is the state machine of one partition of a delay topic (ADR 26). Its state changes only when the
// partition's committed records are applied. The log has four kinds of records:
//
//	key        value    header                       effect
//	any, null  any      deliver-at or deliver-after  adds a waiting record, and replaces the one with the same key
//	any        null                                  cancels the waiting record with that key
//	any, null  null     queueheader.Receipt          removes a due record, unless a newer one has replaced it
//	OutboxKey  Outbox                                replaces the outbox
//
// Clients write the first two kinds. The leader writes the receipts of due records in one batch with an outbox that
// holds these records, so each record is either waiting or has been in exactly one outbox.
//
// The state is kept in a sorted store:
//
//	't' | due | offset  a waiting record
//	'k' | key           the 't' key of the record with that key
//	'o' | offset        the 't' key of a record without a key
//	'x'                 the outbox
//	'p'                 the Position
package schedule

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/queueheader"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/streams/localstore"
)

var positionKey, outboxKey = []byte("p"), []byte("x")

// Position describes the part of the log that a Schedule contains.
type Position struct {
	// Next is the next offset to apply, and Epoch is the leader epoch of the offset before it.
	Next  kafka.Offset
	Epoch kafka.LeaderEpoch
	// Waiting is the number of waiting records, without those in the outbox.
	Waiting int64
}

// Schedule holds the waiting records of a partition. It is not safe for concurrent use. The results of its methods are
// valid only if the store has no error afterwards.
type Schedule struct {
	Position
	// Outbox is nil before the first delivery. It is replaced and never modified.
	Outbox *Outbox
	// Replaced and Canceled count the waiting records that Apply has removed at the request of a client.
	Replaced, Canceled int64

	store localstore.Store
	// floor is a key below which no record waits. Scans start there, so that they do not step over deleted entries.
	floor  []byte
	buffer []byte
	// updates wait for Commit, which sorts them. A store on disk looks up sorted keys several times faster.
	updates []update
	// receipts counts the receipts among the updates.
	receipts int
}

// update removes the waiting record with the identity id if its offset is at most upTo. A receipt thus also removes
// older records, because compaction may have removed the one that replaced them.
type update struct {
	id []byte
	// offset is that of the record that has caused the update.
	offset, upTo kafka.Offset
	// at, if not nil, is the 't' key of the new record.
	at []byte
}

// Open returns the Schedule that was last committed to a store.
func Open(store localstore.Store) (*Schedule, error) {
	s := &Schedule{store: store, floor: timeKey(0, 0)}
	var err error
	if stored := store.Get(positionKey); stored != nil {
		_, err = binary.Decode(stored, binary.BigEndian, &s.Position)
	}
	if stored := store.Get(outboxKey); stored != nil && err == nil {
		s.Outbox, err = decodeOutbox(stored)
	}
	if err != nil {
		return nil, err
	}
	return s, store.Err()
}

// Commit stores the applied changes, which are those of all offsets below next.
func (s *Schedule) Commit(next kafka.Offset, epoch kafka.LeaderEpoch) error {
	slices.SortFunc(s.updates, func(a, b update) int {
		return cmp.Or(bytes.Compare(a.id, b.id), cmp.Compare(a.offset, b.offset))
	})
	first := s.firstWaiting(s.receipts)
	for i, u := range s.updates {
		// Receipts are usually for the first records, and one scan is much faster than a lookup of each key. Its result
		// is outdated if this loop has already changed the key.
		old := first[u.upTo]
		switch {
		case old == nil, u.upTo == u.offset, i > 0 && bytes.Equal(u.id, s.updates[i-1].id):
			old = s.store.Get(u.id)
		}
		s.update(u, old)
	}
	s.Next = next
	s.Epoch = epoch
	s.updates = nil
	s.receipts = 0
	position, err := binary.Append(nil, binary.BigEndian, s.Position)
	if err != nil {
		return err
	}
	s.store.Set(positionKey, position)
	return s.store.Commit()
}

// Apply applies a batch that is neither aborted nor a marker. It returns the approximate memory of the changes in
// bytes. The caller must Commit them before it reads. After an error, the Schedule must not be used.
func (s *Schedule) Apply(b record.Batch) (size int, _ error) {
	const overhead = 400
	for r, err := range b.Records(record.MaxStoredDecompressed) {
		s.buffer = s.buffer[:0]
		if err == nil {
			err = s.apply(&r, b.Offset(&r), b.MaxTimestamp())
		}
		if err != nil {
			return 0, fmt.Errorf("read the batch at offset %d: %w", b.BaseOffset(), err)
		}
		size += overhead + len(r.Key) + len(s.buffer)
	}
	s.buffer = nil
	return size, nil
}

func (s *Schedule) apply(r *record.Record, offset kafka.Offset, appendMs int64) (err error) {
	u := update{offset: offset, upTo: offset}
	switch delivered, isReceipt := queueheader.ParseReceipt(r); {
	case isReceipt:
		u.upTo = delivered
		s.receipts++
	case string(r.Key) == OutboxKey:
		s.store.Set(outboxKey, r.Value)
		s.Outbox, err = decodeOutbox(r.Value)
		return err
	case r.Value != nil:
		var times queueheader.Times
		times, err = queueheader.Parse(r.Headers, appendMs)
		u.at = timeKey(max(times.Due, appendMs), offset)
		s.buffer = appendMessage(s.buffer, r)
		s.store.Set(u.at, s.buffer)
	}
	u.id = identity(r.Key, u.upTo)
	s.updates = append(s.updates, u)
	return err
}

// firstWaiting returns the 't' keys of the first n waiting records by their offsets, if n is worth a scan.
func (s *Schedule) firstWaiting(n int) map[kafka.Offset][]byte {
	if n < 2 {
		return nil
	}
	first := make(map[kafka.Offset][]byte, n)
	s.NextDue(math.MaxInt64) // This raises the floor, which nothing else does on a follower.
	for e := range s.From(nil) {
		first[e.Offset] = bytes.Clone(e.Cursor)
		if len(first) == n {
			break
		}
	}
	return first
}

// update applies u. old is the 't' key of the record that waits with the same identity, or nil.
func (s *Schedule) update(u update, old []byte) {
	if old != nil && newEntry(old, nil).Offset <= u.upTo {
		s.store.Delete(old)
		s.store.Delete(u.id)
		s.Waiting--
		if u.at != nil {
			s.Replaced++
		} else if u.upTo == u.offset {
			s.Canceled++
		}
	}
	if u.at != nil {
		s.store.Set(u.id, u.at)
		s.Waiting++
		if bytes.Compare(u.at, s.floor) < 0 {
			s.floor = u.at
		}
	}
}

func identity(key []byte, offset kafka.Offset) []byte {
	if key == nil {
		return binary.BigEndian.AppendUint64([]byte("o"), uint64(offset))
	}
	return append([]byte("k"), key...)
}

func timeKey(dueMs int64, offset kafka.Offset) []byte {
	key := binary.BigEndian.AppendUint64(append(make([]byte, 0, 17), 't'), uint64(max(dueMs, 0)))
	return binary.BigEndian.AppendUint64(key, uint64(offset))
}

// Entry is a waiting record. Its slices are valid until the next iteration or call.
type Entry struct {
	DueMs  int64
	Offset kafka.Offset
	// Cursor can be passed to Schedule.From to continue an iteration at this entry.
	Cursor  []byte
	Message Messages
}

func newEntry(at, message []byte) Entry {
	return Entry{int64(binary.BigEndian.Uint64(at[1:])), kafka.Offset(binary.BigEndian.Uint64(at[9:])), at, message}
}

// Find returns the waiting record with a key.
func (s *Schedule) Find(key []byte) (Entry, bool) {
	at := bytes.Clone(s.store.Get(identity(key, kafka.UnknownOffset)))
	if at == nil {
		return Entry{}, false
	}
	return newEntry(at, s.store.Get(at)), true
}

// From yields the waiting records from a cursor on, by due time and then by offset. Any cursor is valid.
func (s *Schedule) From(cursor []byte) iter.Seq[Entry] { return s.scan(cursor, math.MaxInt64) }

func (s *Schedule) scan(start []byte, untilMs int64) iter.Seq[Entry] {
	if bytes.Compare(start, s.floor) < 0 {
		start = s.floor
	}
	return func(yield func(Entry) bool) {
		for at, message := range s.store.Scan(start, timeKey(untilMs, math.MaxInt64)) {
			if !yield(newEntry(at, message)) {
				return
			}
		}
	}
}

// NextDue returns the first due time in Unix milliseconds. It returns false if no record is due by untilMs.
func (s *Schedule) NextDue(untilMs int64) (int64, bool) {
	for e := range s.scan(nil, untilMs) {
		s.floor = bytes.Clone(e.Cursor)
		return e.DueMs, true
	}
	if end := timeKey(untilMs, 0); bytes.Compare(end, s.floor) > 0 {
		s.floor = end
	}
	return 0, false
}
