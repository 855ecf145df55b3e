package task

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"

	"moldau.dev/moldau/internal/streams/plan"
)

// slot identifies an entry among those of one record key:
//
//	store    time                  second
//	window   start of the window   0
//	session  end of the session    start of the session
//	join     time of the record    sequence number
type slot struct{ time, second int64 }

// windowLayout is the layout of window, session and join stores. All numbers are big-endian. The field second has 8
// bytes in a session store, and 4 bytes otherwise.
//
//	changelog  key | time | second                           -> value, with the timestamp in the record
//	entry      'k' | key length int32 | key | time | second  -> timestamp | value
//	index      't' | time | key | second                     -> empty, or a flag
//	           't' | time | second | key                     -> empty, in a session store
//	expiry     'x'                                           -> the highest time that may have expired
//
// The length keeps the entries of a key together, even if it is a prefix of another key. The index has the order in
// which Kafka Streams emits final results. It is not logged. Nor is the expiry, which only some stores have.
//
// In Apache Kafka: WindowKeySchema, SessionKeySchema, ChangeLoggingTimestampedWindowBytesStore,
// ChangeLoggingSessionBytesStore.
type windowLayout struct {
	kind plan.StoreKind
	// grid computes the end of each window of a window store.
	grid windowGrid
}

const (
	entryPrefix     = 'k'
	entryHeaderSize = 1 + 4
	expiryKey       = "x"
)

// Restore implements Layout.
func (l windowLayout) Restore(store Bytes, record Change) error {
	if len(record.Key) < timestampSize+l.secondSize() {
		return l.malformed(record.Key)
	}
	key, at := l.splitKey(record.Key)
	if !l.isValid(at) {
		return l.malformed(record.Key)
	}
	entryKey, indexKey := l.appendEntryKey(nil, key, at), l.appendIndexKey(nil, key, at)
	if record.Value == nil {
		store.Delete(entryKey)
		store.Delete(indexKey)
		return nil
	}
	if l.kind == plan.SessionStore {
		// Kafka Streams logs the time of the latest input record, but the timestamp of a session is its end.
		record.Timestamp = at.time
	}
	store.Set(entryKey, append(appendInt64(nil, record.Timestamp), record.Value...))
	store.Set(indexKey, []byte{})
	return nil
}

func (l windowLayout) isValid(at slot) bool {
	highestSecond := int64(math.MaxInt32)
	if l.kind == plan.WindowStore {
		highestSecond = 0
	}
	if l.kind == plan.SessionStore {
		highestSecond = at.time
	}
	return at.time >= 0 && at.time <= maxTimestamp && at.second >= 0 && at.second <= highestSecond
}

func (l windowLayout) malformed(key []byte) error {
	return fmt.Errorf("the changelog key %.64x does not have the format of a store of kind %s; "+
		"if another operator used this name before, rename the store or reset the application", key, l.kind)
}

// Changelog implements Layout.
func (l windowLayout) Changelog(key, value []byte) (Change, bool) {
	if key[0] != entryPrefix {
		return Change{}, false
	}
	return keyValueLayout{}.Changelog(key[entryHeaderSize:], value)
}

// Query implements Layout. The windows are in ascending order.
func (l windowLayout) Query(store Reader, key []byte) []Entry {
	var entries []Entry
	if data := store.Get([]byte(expiryKey)); data != nil {
		at := readInt64(data)
		entries = []Entry{{Start: at, End: at}}
		if l.kind == plan.WindowStore && at >= 0 {
			entries[0].End = l.grid.end(at)
		}
	}
	for e := range l.scan(store, key, 0, maxTimestamp) {
		start, end := l.bounds(e.slot)
		value := e.data[timestampSize:]
		entries = append(entries, Entry{Value: value, Timestamp: e.timestamp(), Start: start, End: end})
	}
	return entries
}

// row returns the row of an entry or of an index key. It reports false for an index key without an entry.
func (l windowLayout) row(store Reader, position, data []byte) (Row, bool) {
	row := Row{Position: position}
	var at slot
	if position[0] == entryPrefix {
		row.Key, at = l.splitKey(position[entryHeaderSize:])
	} else {
		row.Key, at = l.splitIndexKey(position)
		data = store.Get(l.appendEntryKey(nil, row.Key, at))
	}
	if data == nil {
		return Row{}, false
	}
	row.Entry = entryOf(data)
	row.Start, row.End = l.bounds(at)
	return row, true
}

// windowEntry is a copy of a stored entry. The data is a timestamp followed by a value, or nil if the slot is empty.
type windowEntry struct {
	slot
	data []byte
}

func (e windowEntry) timestamp() int64 { return readInt64(e.data) }

// scan yields the entries of a key with first <= time <= last, in ascending order.
func (l windowLayout) scan(store Reader, key []byte, first, last int64) iter.Seq[windowEntry] {
	return func(yield func(windowEntry) bool) {
		if max(first, 0) > last {
			return
		}
		start := l.appendEntryKey(nil, key, slot{time: max(first, 0)})
		for entryKey, data := range store.Scan(start, l.appendEntryKey(nil, key, slot{time: last + 1})) {
			if _, at := l.splitKey(entryKey); !yield(windowEntry{at, slices.Clone(data)}) {
				return
			}
		}
	}
}

// bounds returns the window of a slot.
func (l windowLayout) bounds(at slot) (start, end int64) {
	if l.kind == plan.SessionStore {
		return at.second, at.time
	}
	return at.time, l.grid.end(at.time)
}

func (l windowLayout) appendEntryKey(dst, key []byte, at slot) []byte {
	dst = slices.Grow(dst, entryHeaderSize+len(key)+2*timestampSize)
	dst = binary.BigEndian.AppendUint32(append(dst, entryPrefix), uint32(len(key)))
	return l.appendSecond(appendInt64(append(dst, key...), at.time), at)
}

// splitKey separates the slot at the end of a changelog key or an entry key from the bytes before it.
func (l windowLayout) splitKey(data []byte) ([]byte, slot) {
	second := len(data) - l.secondSize()
	end := second - timestampSize
	return data[:end], slot{readInt64(data[end:]), l.readSecond(data[second:])}
}

func (l windowLayout) appendIndexKey(dst, key []byte, at slot) []byte {
	dst = appendIndexHeader(dst, at.time)
	if l.kind == plan.SessionStore {
		return append(l.appendSecond(dst, at), key...)
	}
	return l.appendSecond(append(dst, key...), at)
}

// splitIndexKey reverses appendIndexKey.
func (l windowLayout) splitIndexKey(data []byte) (key []byte, at slot) {
	at.time = readInt64(data[1:])
	data = data[indexHeaderSize:]
	if l.kind == plan.SessionStore {
		at.second = l.readSecond(data)
		return data[l.secondSize():], at
	}
	end := len(data) - l.secondSize()
	at.second = l.readSecond(data[end:])
	return data[:end], at
}

func (l windowLayout) secondSize() int {
	if l.kind == plan.SessionStore {
		return 8
	}
	return 4
}

func (l windowLayout) appendSecond(dst []byte, at slot) []byte {
	if l.kind == plan.SessionStore {
		return appendInt64(dst, at.second)
	}
	return binary.BigEndian.AppendUint32(dst, uint32(at.second))
}

func (l windowLayout) readSecond(data []byte) int64 {
	if l.kind == plan.SessionStore {
		return readInt64(data)
	}
	return int64(binary.BigEndian.Uint32(data))
}

// windowStore is one partition of a store with windowLayout, as an operator uses it. Its methods take encoded keys.
// Those that change the store cannot fail, so an operator that encodes all values first changes all or nothing.
type windowStore struct {
	*Store
	layout windowLayout
	task   *Task
	bytes  Bytes
	// oldest is at the entry with the lowest time. It is also the first element of cursors.
	oldest  *indexCursor
	cursors []*indexCursor
	buffer  []byte
	// cache may be nil. recent is a buffer for one of its values.
	cache  Cache
	recent recentSlots
}

func (s *step) windowStore(store *Store) *windowStore {
	w := &windowStore{Store: store, layout: store.Layout.(windowLayout), task: s.task, bytes: s.task.host.Store(store)}
	w.cache, _ = w.bytes.(Cache)
	w.oldest = w.newCursor(0)
	return w
}

// newCursor returns a cursor that follows the changes of the store. It starts at the given time.
func (w *windowStore) newCursor(from int64) *indexCursor {
	cursor := newIndexCursor(w.bytes, from)
	w.cursors = append(w.cursors, cursor)
	return cursor
}

// get returns the data of an entry, or nil. The result is valid until the next call of any store.
func (w *windowStore) get(key []byte, at slot) []byte { return w.bytes.Get(w.entryKey(key, at)) }

// scan returns the entries of a key with first <= time <= last, in ascending order.
func (w *windowStore) scan(key []byte, first, last int64) []windowEntry {
	return slices.Collect(w.entries(key, first, last))
}

// read returns the decoded key and value of an entry.
func (w *windowStore) read(key []byte, at slot) (Record, error) {
	decoded, err := w.DecodeKey(key)
	if err != nil {
		return Record{}, err
	}
	v, err := w.decodeStamped(w.get(key, at))
	return Record{Key: decoded, Value: v.value, Timestamp: v.timestamp}, err
}

// encode returns the data of an entry, or nil if the value is nil.
func (w *windowStore) encode(key []byte, v stamped) (data []byte, err error) {
	if v.value == nil {
		return nil, nil
	}
	if w.buffer, err = w.encodeStamped(w.buffer[:0], v); err != nil {
		return nil, err
	}
	return slices.Clone(w.buffer), w.task.checkSize(w.Changelog, len(key)+len(w.buffer)+w.layout.secondSize())
}

// insert adds an entry in an empty slot.
func (w *windowStore) insert(key []byte, at slot, data []byte) {
	w.replace(key, at, data)
	w.updateRecent(key, at, true)
	w.buffer = w.layout.appendIndexKey(w.buffer[:0], key, at)
	w.bytes.Set(w.buffer, []byte{})
	for _, cursor := range w.cursors {
		cursor.added(w.buffer)
	}
}

// replace changes an entry that exists.
func (w *windowStore) replace(key []byte, at slot, data []byte) {
	w.bytes.Set(w.entryKey(key, at), data)
}

// remove deletes an entry that exists.
func (w *windowStore) remove(key []byte, at slot) {
	w.bytes.Delete(w.entryKey(key, at))
	w.updateRecent(key, at, false)
	w.buffer = w.layout.appendIndexKey(w.buffer[:0], key, at)
	w.bytes.Delete(w.buffer)
	for _, cursor := range w.cursors {
		cursor.removed(w.buffer)
	}
}

// expire deletes the entries of all keys with a time up to limit, as far as Task.spend allows. If before is not nil, it
// receives the index key of each entry before that is deleted.
func (w *windowStore) expire(limit int64, before func(indexKey []byte)) {
	for w.oldest.isDue(limit) && w.task.spend() {
		indexKey := w.oldest.next(limit)
		if before != nil {
			before(indexKey)
		}
		w.remove(w.layout.splitIndexKey(indexKey))
	}
}

// noteExpiry records that the entries up to a time may have expired.
func (w *windowStore) noteExpiry(at int64) { w.bytes.Set([]byte(expiryKey), appendInt64(nil, at)) }

func (w *windowStore) hasFlag(indexKey []byte) bool { return len(w.bytes.Get(indexKey)) > 0 }

// setFlag marks an entry that exists. The flag is part of the index, so a restore from the changelog clears it.
func (w *windowStore) setFlag(key []byte, at slot) {
	w.buffer = w.layout.appendIndexKey(w.buffer[:0], key, at)
	w.bytes.Set(w.buffer, []byte{1})
}

func (w *windowStore) clearFlag(key []byte, at slot) {
	w.buffer = w.layout.appendIndexKey(w.buffer[:0], key, at)
	if len(w.bytes.Get(w.buffer)) > 0 {
		w.bytes.Set(w.buffer, []byte{})
	}
}

func (w *windowStore) entryKey(key []byte, at slot) []byte {
	w.buffer = w.layout.appendEntryKey(w.buffer[:0], key, at)
	return w.buffer
}
