package state

import (
	"io"

	"github.com/cockroachdb/pebble/v2"
)

// engine is the part of pebble.DB that the stores use. The exported types of this package refer to Pebble only through
// the interfaces in this file. Otherwise each importer would compile Pebble's generic trees again.
type engine interface {
	view
	Set(key, value []byte, options *pebble.WriteOptions) error
	Flush() error
	AsyncFlush() (<-chan struct{}, error)
	newBatch() writeBatch
	newSnapshot() view
	// newLookup returns an iterator whose SeekPrefixGE uses the Bloom filters of all levels.
	newLookup() (iterator, error)
	// diskUsage returns the size of all files in bytes.
	diskUsage() uint64
}

// view reads the database, or a snapshot of it.
type view interface {
	Get(key []byte) ([]byte, io.Closer, error)
	// newIterator returns an iterator over the entries with start <= key < end.
	newIterator(start, end []byte) (iterator, error)
	Close() error
}

// iterator is implemented by pebble.Iterator.
type iterator interface {
	First() bool
	SeekPrefixGE(key []byte) bool
	Next() bool
	Valid() bool
	Key() []byte
	Value() []byte
	ValueAndErr() ([]byte, error)
	Error() error
	Close() error
}

// writeBatch is implemented by pebble.Batch.
type writeBatch interface {
	Set(key, value []byte, options *pebble.WriteOptions) error
	Delete(key []byte, options *pebble.WriteOptions) error
	DeleteRange(start, end []byte, options *pebble.WriteOptions) error
	Commit(options *pebble.WriteOptions) error
	Close() error
}

type pebbleEngine struct{ db *pebble.DB }

func (e pebbleEngine) Get(key []byte) ([]byte, io.Closer, error) { return e.db.Get(key) }
func (e pebbleEngine) Flush() error                              { return e.db.Flush() }
func (e pebbleEngine) AsyncFlush() (<-chan struct{}, error)      { return e.db.AsyncFlush() }
func (e pebbleEngine) Close() error                              { return e.db.Close() }

func (e pebbleEngine) Set(key, value []byte, options *pebble.WriteOptions) error {
	return e.db.Set(key, value, options)
}

func (e pebbleEngine) newBatch() writeBatch { return e.db.NewBatch() }
func (e pebbleEngine) newSnapshot() view    { return pebbleView{e.db.NewSnapshot()} }
func (e pebbleEngine) diskUsage() uint64    { return e.db.Metrics().DiskSpaceUsage() }

func (e pebbleEngine) newLookup() (iterator, error) {
	return e.db.NewIter(&pebble.IterOptions{UseL6Filters: true})
}

func (e pebbleEngine) newIterator(start, end []byte) (iterator, error) {
	return pebbleView{e.db}.newIterator(start, end)
}

type pebbleView struct{ pebble.Reader }

func (v pebbleView) newIterator(start, end []byte) (iterator, error) {
	return v.NewIter(&pebble.IterOptions{LowerBound: start, UpperBound: end})
}
