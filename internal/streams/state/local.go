package state

import (
	"iter"
	"log/slog"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"moldau.dev/moldau/internal/streams/localstore"
)

// localMemory results in a block cache of 32 MiB, which includes the memtables. Local stores have no row cache.
const localMemory = 128 << 20

// OpenLocal is a localstore.Opener.
func OpenLocal(dir string, logger *slog.Logger) (localstore.DB, error) {
	options := Options{Memory: localMemory, Logger: logger, tune: func(o *pebble.Options) {
		// Let the read of a damaged file return an error, instead of ending the process.
		o.EventListener.DataCorruption = func(pebble.DataCorruptionInfo) {}
		// Each merge of level 0 rewrites the whole next level, so keep that one small, and merge less often.
		o.L0CompactionThreshold, o.LBaseMaxBytes = 24, 32<<20
	}}
	db, err := Open(dir, options)
	if pebble.IsCorruptionError(err) && vfs.Default.RemoveAll(dir) == nil {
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
		return &localStore{Store: s}
	}
	return nil
}

// localStore leaves it to its user to store a position among the entries. Its Checkpoint only shows that it is not new.
type localStore struct {
	*Store
	// lookup is reused until the next commit. Unlike pebble.DB.Get, it uses the Bloom filters of the last level, which
	// makes the search for a new key several times faster.
	lookup *pebble.Iterator
}

func (s *localStore) Get(key []byte) []byte {
	if len(s.changes) == 0 || s.changes[string(key)] != nil {
		return s.Store.Get(key) // Without changes, no commit may follow that would close the iterator.
	}
	r := &s.committed
	if s.lookup == nil {
		it, err := r.db.NewIter(&pebble.IterOptions{UseL6Filters: true})
		if err != nil {
			r.fail(err)
			return nil
		}
		s.lookup = it
	}
	r.key = append(append(r.key[:0], r.prefix...), key...)
	if !s.lookup.SeekPrefixGE(r.key) {
		r.fail(s.lookup.Error())
		return nil
	}
	value, err := s.lookup.ValueAndErr()
	r.fail(err)
	return value
}

func (s *localStore) closeLookup() {
	if s.lookup != nil {
		s.committed.fail(s.lookup.Close())
		s.lookup = nil
	}
}

func (s *localStore) Scan(start, end []byte) iter.Seq2[[]byte, []byte] {
	return s.committed.Scan(start, end)
}

func (s *localStore) Commit() error {
	s.closeLookup()
	return s.Store.Commit(Checkpoint{Offsets: []int64{}})
}

func (s *localStore) Clear() error {
	s.closeLookup()
	return s.Store.Clear(Checkpoint{Offsets: []int64{}})
}

func (s *localStore) Err() error { return s.buffer.err }

func (s *localStore) Close() {
	s.closeLookup()
	s.Store.Close()
}
