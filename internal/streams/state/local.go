package state

import (
	"iter"
	"log/slog"
	"os"

	"github.com/cockroachdb/pebble/v2"

	"moldau.dev/moldau/internal/streams/localstore"
)

// localMemory results in a block cache of 48 MiB, which includes the memtables. Local stores have no row cache.
const localMemory = 192 << 20

// OpenLocal is a localstore.Opener.
func OpenLocal(dir string, logger *slog.Logger) (localstore.DB, error) {
	options := Options{Memory: localMemory, Logger: logger, survivesCorruption: true}
	db, err := Open(dir, options)
	if pebble.IsCorruptionError(err) && os.RemoveAll(dir) == nil {
		logger.Warn("Deleted a damaged state database, which will be rebuilt", "dir", dir, "error", err,
			"hint", "check the disk")
		db, err = Open(dir, options)
	}
	if err != nil {
		return nil, err
	}
	return localDB{db}, nil
}

type localDB struct{ *DB }

func (db localDB) Open(name string) localstore.Store {
	buffer := &Buffer{db: db.DB}
	if s := buffer.Open(ID{Name: name}); s != nil {
		return localStore{s}
	}
	return nil
}

// localStore leaves it to its user to store a position among the entries. Its Checkpoint only shows that it is not new.
type localStore struct{ *Store }

func (s localStore) Commit() error { return s.Store.Commit(Checkpoint{Offsets: []int64{}}) }
func (s localStore) Clear() error  { return s.Store.Clear(Checkpoint{Offsets: []int64{}}) }
func (s localStore) Err() error    { return s.buffer.err }

func (s localStore) Scan(start, end []byte) iter.Seq2[[]byte, []byte] {
	return s.committed.Scan(start, end)
}
