package task

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
)

// timer is an entry of a timer store. The key is the encoded record key.
type timer struct {
	at   int64
	kind byte
	key  []byte
}

// These are the kinds of timers, in the order in which they fire at the same time.
const (
	userTimer byte = iota
	expiryTimer
)

const (
	expiryPrefix = 'e'
	// timerOverhead is the most that a changelog record of a timer store adds to the record key, in bytes.
	timerOverhead = indexHeaderSize + 1
)

// timerLayout is a keyValueLayout with three kinds of entries. The times are big-endian and have 8 bytes.
//
//	timer   't' | time | kind int8 | key         -> empty
//	expiry  'e' | key                            -> time of the key's expiry timer
//	by key  'k' | key length int32 | key | time  -> empty, for each timer of the user; not logged
//
// The timestamp of a changelog record is the time at which the timer was set, because brokers reject future timestamps.
type timerLayout struct{ keyValueLayout }

// Restore implements Layout.
func (l timerLayout) Restore(store Bytes, record Change) error {
	key, value := record.Key, record.Value
	isTimer := len(key) >= timerOverhead && key[0] == indexPrefix && readInt64(key[1:]) >= 0 &&
		key[indexHeaderSize] <= expiryTimer
	isExpiry := len(key) > 0 && key[0] == expiryPrefix && (value == nil || len(value) == timestampSize)
	if !isTimer && !isExpiry {
		return fmt.Errorf("the changelog record with the key %.64x is not a timer; "+
			"if another operator used this name before, rename the store or reset the application", key)
	}
	if isTimer {
		indexByKey(store, parseTimer(key), value != nil)
	}
	return l.keyValueLayout.Restore(store, record)
}

// Changelog implements Layout.
func (l timerLayout) Changelog(key, value []byte) (Change, bool) {
	if key[0] == entryPrefix {
		return Change{}, false
	}
	return l.keyValueLayout.Changelog(key, value)
}

func parseTimer(key []byte) timer {
	return timer{at: readInt64(key[1:]), kind: key[indexHeaderSize], key: key[timerOverhead:]}
}

func byKey(key []byte, at int64) []byte {
	return appendInt64(append(binary.BigEndian.AppendUint32([]byte{entryPrefix}, uint32(len(key))), key...), at)
}

// indexByKey records whether a timer exists.
func indexByKey(store Bytes, t timer, exists bool) {
	switch {
	case t.kind != userTimer:
	case exists:
		store.Set(byKey(t.key, t.at), []byte{})
	default:
		store.Delete(byKey(t.key, t.at))
	}
}

// timerStore is one partition of a store with timerLayout.
type timerStore struct {
	bytes  Bytes
	cursor *indexCursor
	buffer []byte
}

func (s *step) timerStore(store *Store) *timerStore {
	bytes := s.task.host.Store(store)
	return &timerStore{bytes: bytes, cursor: newIndexCursor(bytes, 0)}
}

// indexAll builds the index by key, which a state directory of version 0.2 lacks.
func (s *timerStore) indexAll() {
	for all := newIndexCursor(s.bytes, 0); !all.isEmpty(); {
		indexByKey(s.bytes, parseTimer(all.next(math.MaxInt64)), true)
	}
}

// set adds a timer unless it exists. The timestamp is for the changelog.
func (s *timerStore) set(t timer, timestamp int64) {
	if key := s.timerKey(t); s.bytes.Get(key) == nil {
		s.bytes.Set(key, appendInt64(nil, timestamp))
		s.cursor.added(key)
		indexByKey(s.bytes, t, true)
	}
}

// cancel removes a timer, and reports whether it existed.
func (s *timerStore) cancel(t timer) bool {
	key := s.timerKey(t)
	if s.bytes.Get(key) == nil {
		return false
	}
	s.bytes.Delete(key)
	s.cursor.removed(key)
	indexByKey(s.bytes, t, false)
	return true
}

// takeFirst removes and returns the first timer, which must exist.
func (s *timerStore) takeFirst() timer {
	key := s.cursor.next(math.MaxInt64)
	s.bytes.Delete(key)
	t := parseTimer(key)
	indexByKey(s.bytes, t, false)
	return t
}

// takeDueOfKey removes and returns the first timer of a record key, and reports whether there was one with a time up to
// now. Unless withUserTimers is true, it considers only the expiry.
func (s *timerStore) takeDueOfKey(key []byte, now int64, withUserTimers bool) (timer, bool) {
	expiry, expires := s.expiry(key)
	expires = expires && expiry.at <= now
	if expires {
		now = expiry.at
	}
	for withUserTimers {
		t := timer{at: noTime, kind: userTimer, key: slices.Clone(key)}
		for entry := range s.bytes.Scan(byKey(key, 0), byKey(key, now+1)) {
			t.at = readInt64(entry[len(entry)-timestampSize:])
			break
		}
		if t.at == noTime {
			break
		}
		if s.cancel(t) {
			return t, true
		}
		indexByKey(s.bytes, t, false) // Version 0.2 removes a timer without its entry in this index.
	}
	return expiry, expires && s.cancel(expiry)
}

// setExpiry replaces the expiry timer of a record key.
func (s *timerStore) setExpiry(key []byte, at, timestamp int64) {
	if old, ok := s.expiry(key); ok && old.at == at {
		return
	} else if ok {
		s.cancel(old)
	}
	s.bytes.Set(s.expiryKey(key), appendInt64(appendInt64(nil, timestamp), at))
	s.set(timer{at, expiryTimer, key}, timestamp)
}

// cancelExpiry removes the expiry timer of a record key, if it has one.
func (s *timerStore) cancelExpiry(key []byte) {
	if old, ok := s.expiry(key); ok {
		s.cancel(old)
		s.bytes.Delete(s.expiryKey(key))
	}
}

func (s *timerStore) expiry(key []byte) (timer, bool) {
	data := s.bytes.Get(s.expiryKey(key))
	if data == nil {
		return timer{}, false
	}
	return timer{readInt64(data[timestampSize:]), expiryTimer, key}, true
}

func (s *timerStore) timerKey(t timer) []byte {
	s.buffer = append(append(appendIndexHeader(s.buffer[:0], t.at), t.kind), t.key...)
	return s.buffer
}

func (s *timerStore) expiryKey(key []byte) []byte {
	s.buffer = append(append(s.buffer[:0], expiryPrefix), key...)
	return s.buffer
}
