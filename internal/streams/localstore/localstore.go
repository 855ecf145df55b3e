// Package localstore is the interface through which a broker uses state stores. Only the command line links the
// implementation on disk, which is in package state. A broker that is embedded in another program uses Memory.
package localstore

import (
	"iter"
	"log/slog"
	"time"

	"moldau.dev/moldau/internal/streams/memstore"
)

// Opener opens or creates the DB in a directory.
type Opener func(dir string, logger *slog.Logger) (DB, error)

// DB holds stores whose content can be rebuilt. It is safe for concurrent use.
type DB interface {
	// Open opens or creates a store. It fails if the store is already open.
	Open(name string) (Store, error)
	// Flush starts to write the committed changes to disk.
	Flush() error
	// RemoveUnused deletes the stores that have not been open since the given time.
	RemoveUnused(since time.Time) error
	// Close must be called after all stores are closed.
	Close() error
}

// Store is a sorted map. After a crash, it has the content of some earlier Commit or is empty. It is not safe for
// concurrent use.
type Store interface {
	// Get returns nil if the key has no value. The result is valid until the next call.
	Get(key []byte) []byte
	// Scan yields the committed entries with start <= key < end. The slices are valid during one iteration.
	Scan(start, end []byte) iter.Seq2[[]byte, []byte]
	Set(key, value []byte)
	Delete(key []byte)
	Commit() error
	// Clear deletes all entries.
	Clear() error
	// Err returns the first error of any call. Results may have been wrong since then, and Commit fails.
	Err() error
	Close()
}

// Memory is an Opener whose stores are in memory, and lose their content when they are closed.
func Memory(string, *slog.Logger) (DB, error) { return memoryDB{}, nil }

type memoryDB struct{}

func (memoryDB) Open(string) (Store, error)   { return &memoryStore{memstore.New()}, nil }
func (memoryDB) Flush() error                 { return nil }
func (memoryDB) RemoveUnused(time.Time) error { return nil }
func (memoryDB) Close() error                 { return nil }

type memoryStore struct{ memstore.Store }

func (*memoryStore) Commit() error { return nil }
func (*memoryStore) Err() error    { return nil }
func (*memoryStore) Close()        {}

func (s *memoryStore) Clear() error {
	s.Store = memstore.New()
	return nil
}
