package batch

import (
	"slices"

	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/types"
)

// keyEncoder computes the keys of rows for a hash table.
type keyEncoder struct {
	parts []expr.Compiled
	// values and key belong to the row that was encoded last.
	values []any
	key    []byte
}

func newKeyEncoder(parts []expr.Compiled) *keyEncoder {
	return &keyEncoder{parts: parts, values: make([]any, len(parts))}
}

func (k *keyEncoder) encode(row []any) error {
	if err := expr.EvalAll(k.values, k.parts, row, nil); err != nil {
		return err
	}
	k.key = appendKey(k.key[:0], k.values)
	return nil
}

func (k *keyEncoder) hasNull() bool { return slices.Contains(k.values, nil) }

// appendKey appends an encoding that is the same for equal values of the same types.
func appendKey(dst []byte, values []any) []byte {
	for _, v := range values {
		dst = types.AppendKey(dst, v)
	}
	return dst
}

// keySet is a set of encoded keys.
type keySet map[string]struct{}

// add adds a key, and reports whether it is new.
func (s keySet) add(key []byte, memory *account) (bool, error) {
	if _, ok := s[string(key)]; ok {
		return false, nil
	}
	s[string(key)] = struct{}{}
	return true, memory.charge(len(key) + entrySize)
}

// hashTable holds rows and finds them by key. If the key has no parts, all rows match it.
type hashTable struct {
	rows [][]any
	// indexes leaves out the rows with NULL in their key, because NULL equals nothing.
	indexes map[string][]int
}

func buildHashTable(input *operator, parts []expr.Compiled, memory *account) (*hashTable, error) {
	t := &hashTable{indexes: map[string][]int{}}
	encoder := newKeyEncoder(parts)
	return t, input.run(func(row []any) error {
		if err := encoder.encode(row); err != nil {
			return err
		}
		if !encoder.hasNull() {
			t.indexes[string(encoder.key)] = append(t.indexes[string(encoder.key)], len(t.rows))
		}
		t.rows = append(t.rows, row)
		return memory.charge(types.Size(row) + len(encoder.key) + entrySize)
	})
}
