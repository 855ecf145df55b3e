package state

import (
	"encoding/binary"
	"errors"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Reader reads the committed entries of a store. It implements task.Scanner. One Reader must be used by one goroutine,
// but any number of Readers can be used while the store changes.
type Reader struct {
	db     view
	prefix []byte
	// err points to the first error of this Reader, or of the Buffer that it belongs to.
	err *error
	// key and value are reused by Get.
	key, value []byte
}

// Err returns the first error of a read. After an error, results may be incomplete.
func (r *Reader) Err() error { return *r.err }

func (r *Reader) fail(err error) {
	if *r.err == nil {
		*r.err = err
	}
}

// Get returns the value of a key, or nil if there is none. The result is valid until the next call.
func (r *Reader) Get(key []byte) []byte {
	r.key = append(append(r.key[:0], r.prefix...), key...)
	value, closer, err := r.db.Get(r.key)
	if err != nil {
		if !errors.Is(err, pebble.ErrNotFound) {
			r.fail(err)
		}
		return nil
	}
	r.value = append(r.value[:0], value...)
	r.fail(closer.Close())
	return notNil(r.value)
}

// Scan yields the entries with start <= key < end in ascending order. The slices are valid until the next iteration.
func (r *Reader) Scan(start, end []byte) iter.Seq2[[]byte, []byte] {
	return r.scan(slices.Concat(r.prefix, start), slices.Concat(r.prefix, end))
}

// ScanFrom is like Scan without an upper bound.
func (r *Reader) ScanFrom(start []byte) iter.Seq2[[]byte, []byte] {
	nextStore := binary.BigEndian.AppendUint32(nil, binary.BigEndian.Uint32(r.prefix)+1)
	return r.scan(slices.Concat(r.prefix, start), nextStore)
}

// scan takes keys of the database, which include the prefix of the store.
func (r *Reader) scan(start, end []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		if slices.Compare(start, end) >= 0 {
			return
		}
		it, err := r.db.newIterator(start, end)
		if err != nil {
			r.fail(err)
			return
		}
		defer func() { r.fail(it.Close()) }()
		for it.First(); it.Valid(); it.Next() {
			value, err := it.ValueAndErr()
			if err != nil {
				r.fail(err)
				return
			}
			if !yield(it.Key()[prefixSize:], notNil(value)) {
				return
			}
		}
	}
}

// notNil returns an empty slice instead of nil, because nil means that a key has no value.
func notNil(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}
