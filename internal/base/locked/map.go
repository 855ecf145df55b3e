// Package locked provides a map that a mutex guards.
package locked

import "sync"

// Map is a map that is safe for concurrent use. The zero value is an empty map. A Map must not be copied.
//
// Unlike [sync.Map], it has typed keys and values, and is cheap to compile. All operations take the same lock, so use
// sync.Map for data that each request or record needs.
type Map[K comparable, V any] struct {
	mu      sync.Mutex
	entries map[K]V
}

// Load returns the value of a key, and reports whether the map has the key.
func (m *Map[K, V]) Load(key K) (value V, ok bool) {
	m.mu.Lock()
	value, ok = m.entries[key]
	m.mu.Unlock()
	return value, ok
}

// Store sets the value of a key.
func (m *Map[K, V]) Store(key K, value V) {
	m.mu.Lock()
	if m.entries == nil {
		m.entries = map[K]V{}
	}
	m.entries[key] = value
	m.mu.Unlock()
}

// LoadOrStore returns the value of a key and true if the map has the key. Otherwise it stores and returns value.
func (m *Map[K, V]) LoadOrStore(key K, value V) (actual V, loaded bool) {
	m.mu.Lock()
	actual, loaded = m.entries[key]
	if !loaded {
		if m.entries == nil {
			m.entries = map[K]V{}
		}
		m.entries[key], actual = value, value
	}
	m.mu.Unlock()
	return actual, loaded
}

// Delete removes a key, and reports whether the map had it.
func (m *Map[K, V]) Delete(key K) bool {
	m.mu.Lock()
	_, ok := m.entries[key]
	delete(m.entries, key)
	m.mu.Unlock()
	return ok
}

// Keys returns a copy of the keys, in no particular order.
func (m *Map[K, V]) Keys() []K {
	m.mu.Lock()
	keys := make([]K, 0, len(m.entries))
	for key := range m.entries {
		keys = append(keys, key)
	}
	m.mu.Unlock()
	return keys
}
