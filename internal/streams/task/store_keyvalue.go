package task

import "slices"

// keyValueLayout stores each record key unchanged, with a timestamp and a value. The changelog has the key and the
// value, and the record's timestamp is that of the value.
//
// In Apache Kafka: ChangeLoggingTimestampedKeyValueBytesStore.
type keyValueLayout struct{}

// Restore implements Layout.
func (keyValueLayout) Restore(store Bytes, record Change) error {
	if record.Value == nil {
		store.Delete(record.Key)
		return nil
	}
	value := make([]byte, 0, timestampSize+len(record.Value))
	store.Set(record.Key, append(appendInt64(value, record.Timestamp), record.Value...))
	return nil
}

// Changelog implements Layout.
func (keyValueLayout) Changelog(key, value []byte) (Change, bool) {
	if value == nil {
		return Change{Key: key}, true
	}
	return Change{Key: key, Value: value[timestampSize:], Timestamp: readInt64(value)}, true
}

// Query implements Layout.
func (keyValueLayout) Query(store Reader, key []byte) []Entry {
	value := store.Get(key)
	if value == nil {
		return nil
	}
	return []Entry{entryOf(value)}
}

// row returns the row of a stored entry.
func (keyValueLayout) row(_ Reader, position, data []byte) (Row, bool) {
	return Row{Position: position, Key: position, Entry: entryOf(data)}, true
}

// entryOf returns a copy of a stored timestamp and value.
func entryOf(data []byte) Entry {
	return Entry{Value: slices.Clone(data[timestampSize:]), Timestamp: readInt64(data)}
}

// keyValues is one partition of a store with keyValueLayout, as an operator uses it.
type keyValues struct {
	*Store
	task  *Task
	bytes Bytes
	// key and value are buffers for encoding.
	key, value []byte
}

func (s *step) keyValues(store *Store) *keyValues {
	return &keyValues{Store: store, task: s.task, bytes: s.task.host.Store(store)}
}

// get returns the value of a key. The key must not be nil.
func (kv *keyValues) get(key any) (v stamped, err error) {
	if kv.key, err = kv.EncodeKey(kv.key[:0], key); err != nil {
		return stamped{}, err
	}
	return kv.decodeStamped(kv.bytes.Get(kv.key))
}

// put stores the value of a key. The key must not be nil. A nil value deletes the key.
func (kv *keyValues) put(key any, v stamped) (err error) {
	if kv.key, err = kv.EncodeKey(kv.key[:0], key); err != nil {
		return err
	}
	kv.value = kv.value[:0]
	if v.value != nil {
		if kv.value, err = kv.encodeStamped(kv.value, v); err != nil {
			return err
		}
	}
	if err := kv.task.checkSize(kv.Changelog, len(kv.key)+len(kv.value)); err != nil {
		return err
	}
	if v.value == nil {
		kv.bytes.Delete(kv.key)
	} else {
		kv.bytes.Set(kv.key, kv.value)
	}
	return nil
}

// loggedBytes is one partition of a store with keyValueLayout whose entries have no codec and no time of their own.
type loggedBytes struct {
	Bytes
	task   *Task
	buffer []byte
}

func (s *step) loggedBytes(store *Store) *loggedBytes {
	return &loggedBytes{Bytes: s.task.host.Store(store), task: s.task}
}

// get returns the value of a key, or nil. The result is valid until the next call of any store.
func (l *loggedBytes) get(key []byte) []byte {
	if data := l.Get(key); data != nil {
		return data[timestampSize:]
	}
	return nil
}

func (l *loggedBytes) set(key, value []byte) {
	l.buffer = append(appendInt64(l.buffer[:0], max(l.task.StreamTime(), 0)), value...)
	l.Set(key, l.buffer)
}
