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

// Store implements task.Bytes and task.Scanner. It is not safe for concurrent use. It is an interface, because each
// importer would otherwise compile the generic B-tree again.
type Store interface {
	Get(key []byte) []byte
	Scan(start, end []byte) iter.Seq2[[]byte, []byte]
	ScanFrom(start []byte) iter.Seq2[[]byte, []byte]
	Set(key, value []byte)
	Delete(key []byte)
	// Size returns the approximate memory of all entries in bytes.
	Size() int64
}

type tree struct {
	entries *btreemap.BTreeMap[string, []byte]
	size    int64
}

// New returns an empty Store.
func New() Store { return &tree{entries: btreemap.New[string, []byte](16, strings.Compare)} }

func (s *tree) Size() int64 { return s.size }

func (s *tree) Get(key []byte) []byte {
	_, value, _ := s.entries.Get(string(key))
	return value
}

func (s *tree) Scan(start, end []byte) iter.Seq2[[]byte, []byte] {
	return s.scan(start, btreemap.LT(string(end)))
}

func (s *tree) ScanFrom(start []byte) iter.Seq2[[]byte, []byte] {
	return s.scan(start, btreemap.Max[string]())
}

func (s *tree) scan(start []byte, end btreemap.UpperBound[string]) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for key, value := range s.entries.Ascend(btreemap.GE(string(start)), end) {
			if !yield([]byte(key), value) {
				return
			}
		}
	}
}

func (s *tree) Set(key, value []byte) {
	s.size += entrySize(key, value)
	if _, old, existed := s.entries.ReplaceOrInsert(string(key), append([]byte{}, value...)); existed {
		s.size -= entrySize(key, old)
	}
}

func (s *tree) Delete(key []byte) {
	if _, old, existed := s.entries.Delete(string(key)); existed {
		s.size -= entrySize(key, old)
	}
}

func entrySize(key, value []byte) int64 { return int64(len(key) + len(value) + entryOverhead) }
