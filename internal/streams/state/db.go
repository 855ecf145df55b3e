package state

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/uuid"
)

const prefixSize = 4

var (
	processKey    = []byte("\x00\x00\x00\x00process")
	catalogPrefix = []byte("\x00\x00\x00\x00store")
	catalogEndKey = []byte("\x00\x00\x00\x00storf")
)

// Options configures a DB.
type Options struct {
	// Memory limits the memtables, the block cache and all Buffers together, in bytes.
	Memory int64
	// FS replaces the operating system's file system in tests.
	FS     vfs.FS
	Logger *slog.Logger
}

// These divisors split Options.Memory. The memtables are part of the block cache's share. They are small, because their
// content must be restored from the changelogs after a crash.
const (
	rowCacheShare    = 2
	blockCacheShare  = 4
	uncommittedShare = 8
	memtableShare    = 32
	maxMemtableSize  = 64 << 20
)

// ID identifies one partition of a store.
type ID struct {
	Application string `json:"application"`
	Name        string `json:"name"`
	Partition   int32  `json:"partition"`
}

// Checkpoint says which part of its changelog a store contains. The zero value describes an empty store.
type Checkpoint struct {
	// TopicID is the ID of the changelog. It changes when the application is reset.
	TopicID uuid.UUID `json:"topicId"`
	// Cluster is the ID of the cluster, which a restore changes. Release 0.2 stored neither Cluster nor Epochs.
	Cluster string `json:"cluster,omitempty"`
	// Offsets holds the next offset to restore. A global store has one for each partition, and any other store has one.
	Offsets []int64 `json:"offsets"`
	// Epochs holds the leader epoch of the record before each offset, or -1 if it is unknown.
	Epochs []int32 `json:"epochs,omitempty"`
	// RecordsEnd is the offset after the last record that was applied. Only markers and aborted records follow it.
	RecordsEnd int64 `json:"recordsEnd,omitempty"`
	// Skipped is the number of offsets that the changelog lacked when the store began to read it.
	Skipped int64 `json:"skipped,omitempty"`
	// Time is the wall time at which the store reached the offsets.
	Time time.Time `json:"time"`
}

// catalogEntry describes a store that exists in the database.
type catalogEntry struct {
	ID
	Checkpoint
	number uint32
	// closedAt is zero while a Store is open for the entry.
	closedAt time.Time
}

// DB is the state directory of one process. It is safe for concurrent use.
type DB struct {
	engine    engine
	guard     *stallGuard
	options   Options
	processID string

	mu         sync.Mutex
	catalog    map[ID]*catalogEntry
	lastNumber uint32
}

// Open opens or creates the database in a directory, and locks it against other processes.
func Open(dir string, options Options) (*DB, error) {
	return openAdjusted(dir, options, func(*pebble.Options) {})
}

// openAdjusted is like Open, but lets adjust change the configuration of Pebble.
func openAdjusted(dir string, options Options, adjust func(*pebble.Options)) (*DB, error) {
	guard := newStallGuard()
	config := &pebble.Options{
		EventListener:      newStallListener(guard, options.Logger),
		FS:                 options.FS,
		Logger:             pebbleLogger{options.Logger},
		DisableWAL:         true,
		FormatMajorVersion: pebble.FormatTableFormatV6,
		CacheSize:          options.Memory / blockCacheShare,
		MemTableSize:       uint64(min(options.Memory/memtableShare, maxMemtableSize)),
		// The memtables are small, so let more of them pile up in level 0 before they are merged with the next level.
		L0CompactionThreshold: 8,
		L0StopWritesThreshold: 48,
		// Every flush adds to the manifest, which Open must replay. Pebble would let it grow to 128 MiB.
		MaxManifestFileSize: 128 << 10,
	}
	config.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	adjust(config)
	p, err := pebble.Open(dir, config)
	if err != nil {
		return nil, err
	}
	db := &DB{engine: pebbleEngine{p}, guard: guard, options: options, catalog: map[ID]*catalogEntry{}}
	if err := errors.Join(db.loadProcessID(), db.loadCatalog()); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return db, nil
}

func (db *DB) loadProcessID() error {
	value, closer, err := db.engine.Get(processKey)
	if err == nil {
		db.processID = string(value)
		return closer.Close()
	}
	if !errors.Is(err, pebble.ErrNotFound) {
		return err
	}
	db.processID = uuid.NewString()
	if err := db.engine.Set(processKey, []byte(db.processID), pebble.NoSync); err != nil {
		return err
	}
	return db.engine.Flush()
}

func (db *DB) loadCatalog() error {
	it, err := db.engine.newIterator(catalogPrefix, catalogEndKey)
	if err != nil {
		return err
	}
	for it.First(); it.Valid(); it.Next() {
		entry := &catalogEntry{number: binary.BigEndian.Uint32(it.Key()[len(catalogPrefix):]), closedAt: time.Now()}
		if err := json.Unmarshal(it.Value(), entry); err != nil {
			return errors.Join(fmt.Errorf("read the list of stores: %w", err), it.Close())
		}
		db.catalog[entry.ID] = entry
		db.lastNumber = max(db.lastNumber, entry.number)
	}
	return it.Close()
}

// ProcessID returns a UUID that stays the same as long as the directory exists.
func (db *DB) ProcessID() string { return db.processID }

// Checkpoints returns the checkpoints of an application's stores on disk, including those that are not open. The caller
// must not modify their offsets.
func (db *DB) Checkpoints(application string) map[ID]Checkpoint {
	db.mu.Lock()
	defer db.mu.Unlock()
	checkpoints := map[ID]Checkpoint{}
	for id, entry := range db.catalog {
		if id.Application == application {
			checkpoints[id] = entry.Checkpoint
		}
	}
	return checkpoints
}

// acquire marks a store as open, and creates it if necessary. It returns nil if the store is already open.
func (db *DB) acquire(id ID) *catalogEntry {
	db.mu.Lock()
	defer db.mu.Unlock()
	entry := db.catalog[id]
	switch {
	case entry == nil:
		db.lastNumber++
		entry = &catalogEntry{ID: id, number: db.lastNumber}
		db.catalog[id] = entry
	case entry.closedAt.IsZero():
		return nil
	}
	entry.closedAt = time.Time{}
	return entry
}

// RemoveUnused deletes the stores that have not been open since the given time.
func (db *DB) RemoveUnused(since time.Time) error {
	return db.removeClosed(func(entry *catalogEntry) bool { return !entry.closedAt.After(since) })
}

// RemoveApplications deletes the closed stores of the applications that match. matches must not call the DB.
func (db *DB) RemoveApplications(matches func(application string) bool) error {
	return db.removeClosed(func(entry *catalogEntry) bool { return matches(entry.Application) })
}

func (db *DB) removeClosed(matches func(*catalogEntry) bool) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	var unused []*catalogEntry
	for _, entry := range db.catalog {
		if !entry.closedAt.IsZero() && matches(entry) {
			unused = append(unused, entry)
		}
	}
	if len(unused) == 0 {
		return nil
	}
	isInDoubt, err := db.write(func(batch writeBatch) (err error) {
		for _, entry := range unused {
			err = errors.Join(err, entry.deleteData(batch), batch.Delete(entry.catalogKey(), nil))
		}
		return err
	})
	for _, entry := range unused {
		if err == nil {
			delete(db.catalog, entry.ID)
		} else if isInDoubt {
			entry.invalidate()
		}
	}
	return err
}

// write commits one batch with the writes of fill. isInDoubt indicates that it may take effect in spite of an error.
func (db *DB) write(fill func(writeBatch) error) (isInDoubt bool, _ error) {
	batch := db.engine.newBatch()
	if err := cmp.Or(db.guard.err(), fill(batch)); err != nil {
		return false, errors.Join(err, batch.Close())
	}
	err := db.guard.run(func() error { return errors.Join(batch.Commit(pebble.NoSync), batch.Close()) })
	return err != nil, err
}

// Flush starts to write the committed changes to disk. It does not wait.
func (db *DB) Flush() error {
	_, err := db.startFlush()
	return err
}

func (db *DB) startFlush() (<-chan struct{}, error) {
	started := make(chan (<-chan struct{}), 1)
	if err := db.guard.run(func() error {
		flushed, err := db.engine.AsyncFlush()
		started <- flushed
		return err
	}); err != nil {
		return nil, err
	}
	return <-started, nil
}

// DiskUsage returns the size of the database's files in bytes.
func (db *DB) DiskUsage() uint64 { return db.engine.diskUsage() }

// flushTimeout limits the wait for the last flush, because Pebble retries a flush to a full disk forever.
const flushTimeout = 30 * time.Second

// Close writes the committed changes to disk and unlocks the directory. No Store or Reader may be in use. After
// ErrStalled, the directory stays locked until the process ends, because Pebble would wait for the stalled write.
func (db *DB) Close() error {
	flushed, err := db.startFlush()
	if errors.Is(err, ErrStalled) {
		return err
	}
	if err == nil {
		select {
		case <-flushed:
		case <-time.After(flushTimeout):
			err = errors.New("the last changes could not be written to disk; they will be restored from the changelogs")
		}
	}
	return errors.Join(err, db.engine.Close())
}

// invalidate sets a checkpoint that belongs to no changelog, so that the next user of the store clears it.
func (e *catalogEntry) invalidate() { e.Checkpoint = Checkpoint{Offsets: []int64{}} }

func (e *catalogEntry) prefix() []byte { return binary.BigEndian.AppendUint32(nil, e.number) }

func (e *catalogEntry) catalogKey() []byte { return slices.Concat(catalogPrefix, e.prefix()) }

func (e *catalogEntry) deleteData(batch writeBatch) error {
	return batch.DeleteRange(e.prefix(), binary.BigEndian.AppendUint32(nil, e.number+1), nil)
}

// pebbleLogger implements pebble.Logger.
type pebbleLogger struct{ logger *slog.Logger }

func (l pebbleLogger) Infof(format string, args ...any) {
	l.logger.Debug("The state database reported an event", "event", fmt.Sprintf(format, args...))
}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.logger.Error("The state database reported an error", "error", fmt.Sprintf(format, args...),
		"hint", "check the disk of the state directory")
}

// Fatalf must not return, because Pebble cannot continue.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	panic("the state database failed; check its disk, or delete the state directory to restore it from Kafka: " +
		fmt.Sprintf(format, args...))
}
