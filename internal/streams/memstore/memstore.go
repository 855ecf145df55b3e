// Package memstore has a state store in memory, for tasks whose state does not outlive the process.
//
// In Apache Kafka: InMemoryKeyValueStore.
package memstore

import (
	"iter"
	"strings"

	"github.com/RaduBerinde/btreemap"
)

// entryOverhead is the approximate memory of an entry without its key and value, in bytes.
const entryOverhead = 80

// Store implements task.Bytes. It is not safe for concurrent use.
type Store struct {
	entries *btreemap.BTreeMap[string, []byte]
	size    int64
}

// New returns an empty Store.
func New() *Store { return &Store{entries: btreemap.New[string, []byte](16, strings.Compare)} }

// Size returns the approximate memory of all entries in bytes.
func (s *Store) Size() int64 { return s.size }

// Get implements task.Reader.
func (s *Store) Get(key []byte) []byte {
	_, value, _ := s.entries.Get(string(key))
	return value
}

// Scan implements task.Reader.
func (s *Store) Scan(start, end []byte) iter.Seq2[[]byte, []byte] {
	return s.scan(start, btreemap.LT(string(end)))
}

// ScanFrom implements task.Scanner.
func (s *Store) ScanFrom(start []byte) iter.Seq2[[]byte, []byte] {
	return s.scan(start, btreemap.Max[string]())
}

func (s *Store) scan(start []byte, end btreemap.UpperBound[string]) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for key, value := range s.entries.Ascend(btreemap.GE(string(start)), end) {
			if !yield([]byte(key), value) {
				return
			}
		}
	}
}

// Set implements task.Bytes.
func (s *Store) Set(key, value []byte) {
	s.size += entrySize(key, value)
	if _, old, existed := s.entries.ReplaceOrInsert(string(key), append([]byte{}, value...)); existed {
		s.size -= entrySize(key, old)
	}
}

// Delete implements task.Bytes.
func (s *Store) Delete(key []byte) {
	if _, old, existed := s.entries.Delete(string(key)); existed {
		s.size -= entrySize(key, old)
	}
}

func entrySize(key, value []byte) int64 { return int64(len(key) + len(value) + entryOverhead) }
