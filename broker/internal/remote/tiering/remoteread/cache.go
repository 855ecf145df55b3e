package remoteread

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"moldau.dev/moldau/broker/internal/base/slots"
	"moldau.dev/moldau/broker/internal/base/throttle"
	"moldau.dev/moldau/broker/internal/remote/cache"
	"moldau.dev/moldau/broker/internal/remote/tiering/layout"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Options configures a Cache. All fields are required, except for Admission.
type Options struct {
	Layout layout.Layout
	FS     vfs.FS
	// Dir is the directory of the cache. The Cache creates it on demand, and removes it with all its contents.
	Dir    string
	Config func() *config.StoreSettings
	// OnDownload is called after each download of size bytes of records, and OnDamage for each missing or corrupt
	// object. OnDownload must not block. OnDamage is called without locks, and may read the store.
	OnDownload func(p remotemeta.Partition, size int64, err error)
	OnDamage   func(p remotemeta.Partition, s *remotemeta.Segment, err error)
	// Admission paces the downloads of records.
	Admission *admission.Controller
}

const (
	// maxChunkSize is the chunk size in bytes, unless the cache is too small for minChunks of them.
	maxChunkSize = 4 << 20
	minChunks    = 16
	// minCost is the number of bytes that any entry counts for, which bounds the number of entries.
	minCost = 64 << 10
	// maxIndexBytes caps the memory for chunk tables and transaction indexes. Kafka's setting is meant for a disk.
	maxIndexBytes = 64 << 20
	// minIndexBytes is the lower limit of that memory. With less, the indexes of one fetch could evict each other.
	minIndexBytes = 256 << 10
	// entryOverhead is the number of bytes that an entry in memory counts for, in addition to its value.
	entryOverhead = 1 << 10
	maxOpenFiles  = 128
	// damageTTL replaces cache.FailureTTL for damage.
	damageTTL = 10 * time.Second
	// unreadTTL is the time after which a chunk that no consumer has read may be evicted.
	unreadTTL = 10 * time.Second
)

// Cache reads remote segments through a bounded disk cache. It is safe for concurrent use.
type Cache struct {
	opts      Options
	chunkSize int64
	dir       *cache.Dir
	throttle  throttle.Throttle
	downloads slots.Pool
	// indexDownloads is a separate pool, because the download of a chunk waits for an index.
	indexDownloads slots.Pool
	indexRequests  atomic.Int64
	emptied        *segmentSet // emptied holds the segments that are known to have only placeholders.
	ctx            context.Context
	cancel         context.CancelFunc
	loaders        sync.WaitGroup

	mu      sync.Mutex // mu guards the fields below, and the entries. It is never held during I/O.
	entries map[key]*entry
	// disk holds the chunks that have been read, and memory all other loaded entries.
	disk, memory lru
	// unread holds the chunks that are loading or have not been read.
	unread lru
	// loading counts the chunks that are being downloaded or wait for a slot.
	loading usage
}

// key identifies an entry. part is the number of a chunk, or one of the negative constants below.
type key struct {
	segment kafka.UUID
	part    int
	// abortedBelow is not 0 for the aborted transactions of a chunk. It is the offset up to which they are complete.
	abortedBelow kafka.Offset
}

const (
	tablePart = -1
	txnsPart  = -2
	timesPart = -3
)

// entry is the result of a download. value and err are valid when done is closed.
type entry struct {
	key   key
	done  chan struct{}
	value any
	err   error
	// waiters are woken when the download ends. The map is nil from then on.
	waiters  map[Waiter]struct{}
	loadedAt time.Time
	// reader is the reader that has started the download of a chunk.
	reader string
	// cost is the size in bytes that counts towards the list that holds the entry.
	cost    int64
	list    *lru
	element *list.Element
}

// Waiter is woken when a download for which Read has returned ErrPending ends. It must be comparable.
type Waiter interface{ WakeReaders() }

// lru is a list of entries with the least recently used one first.
type lru struct {
	entries list.List
	bytes   usage
}

// usage is the amount of a limited resource that the readers use. The zero value is ready to use.
type usage struct {
	total    int64
	byReader map[string]int64
}

func (u *usage) add(reader string, amount int64) {
	if u.byReader == nil {
		u.byReader = map[string]int64{}
	}
	u.total += amount
	u.byReader[reader] += amount
	if u.byReader[reader] == 0 {
		delete(u.byReader, reader)
	}
}

// admits reports whether a reader may take more of a resource with the given limit. It may if it uses less than remains
// free. This is the rule of Choudhury and Hahne, "Dynamic Queue Length Thresholds for Shared-Memory Packet Switches".
func (u *usage) admits(reader string, limit int64) bool { return u.byReader[reader] < limit-u.total }

// moveTo makes e the last entry of a list, or removes it from its list if to is nil.
func (e *entry) moveTo(to *lru, cost int64) {
	if to != nil && to == e.list && cost == e.cost {
		to.entries.MoveToBack(e.element)
		return
	}
	if e.list != nil {
		e.list.entries.Remove(e.element)
		e.list.bytes.add(e.reader, -e.cost)
	}
	e.list = to
	e.cost = cost
	if to != nil {
		e.element = to.entries.PushBack(e)
		to.bytes.add(e.reader, cost)
	}
}

// New returns an empty Cache, and removes the files of an earlier one. The caller must call Close.
func New(o Options) (*Cache, error) {
	dir, err := cache.Open(o.FS, o.Dir, maxOpenFiles)
	if err != nil {
		return nil, err
	}
	c := &Cache{
		opts:      o,
		chunkSize: min(maxChunkSize, o.Config().CacheBytes/minChunks),
		dir:       dir,
		throttle:  throttle.New(),
		downloads: slots.New(func() int { return o.Config().Readers }),
		emptied:   &segmentSet{ids: map[kafka.UUID]bool{}},
		entries:   map[key]*entry{},
	}
	c.indexDownloads = slots.New(func() int { return o.Config().Readers })
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c, nil
}

// Close ends all downloads and removes the cache's directory.
func (c *Cache) Close() error {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.loaders.Wait()
	c.Clear()
	return c.dir.Remove()
}

// Stats returns the disk space in bytes that the cache uses or has reserved, and the number of chunks that are loading.
func (c *Cache) Stats() (bytes int64, loading int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.disk.bytes.total + c.unread.bytes.total, int(c.loading.total)
}

// IndexDownloads returns the number of indexes that have been requested from the store.
func (c *Cache) IndexDownloads() int64 { return c.indexRequests.Load() }

// Trim enforces the size limits. It must be called periodically, to free the chunks that no consumer has read.
func (c *Cache) Trim() {
	settings := c.opts.Config()
	// Keep the newest chunk and the newest index even if they exceed the limits, so that their reader can finish.
	c.evict(unreadTTL, settings.CacheBytes, min(max(settings.IndexCacheBytes, minIndexBytes), maxIndexBytes), 1)
}

// Clear evicts all loaded entries, for example to free space on a full disk.
func (c *Cache) Clear() { c.evict(0, -1, -1, 0) }

func (c *Cache) evict(unreadFor time.Duration, diskBytes, memoryBytes int64, keep int) {
	var evicted []*chunk
	c.mu.Lock()
	for element := c.unread.entries.Front(); element != nil; {
		e := element.Value.(*entry)
		element = element.Next()
		if e.waiters == nil && time.Since(e.loadedAt) >= unreadFor {
			e.moveTo(&c.disk, e.cost)
		}
	}
	for l, limit := range map[*lru]int64{&c.disk: diskBytes - c.unread.bytes.total, &c.memory: memoryBytes} {
		for l.bytes.total > limit && l.entries.Len() > keep {
			evicted = append(evicted, c.removeLocked(l.entries.Front().Value.(*entry))...)
		}
	}
	c.mu.Unlock()
	discard(evicted)
}

// removeLocked removes a loaded entry. It returns its chunk, if it has one, which the caller must discard.
func (c *Cache) removeLocked(e *entry) []*chunk {
	e.moveTo(nil, 0)
	delete(c.entries, e.key)
	if ch, ok := e.value.(*chunk); ok && ch != nil {
		return []*chunk{ch}
	}
	return nil
}

// discard removes the files of chunks. Records that are being sent stay readable.
func discard(chunks []*chunk) {
	for _, ch := range chunks {
		cache.Discard(ch.records)
	}
}

// lookupLocked returns the entry for a key, or nil if there is none or its failure has expired.
func (c *Cache) lookupLocked(k key) *entry {
	e := c.entries[k]
	if e == nil || e.waiters != nil || e.err == nil {
		return e
	}
	switch age := time.Since(e.loadedAt); {
	case age < cache.FailureTTL, IsDamage(e.err) && age < damageTTL:
		return e
	}
	c.removeLocked(e)
	return nil
}

// expireDamaged evicts a chunk that ends with damage and is older than damageTTL. It reports whether it did.
func (c *Cache) expireDamaged(at position) bool {
	var evicted []*chunk
	c.mu.Lock()
	if e := c.entries[at.key()]; e != nil && e.waiters == nil && time.Since(e.loadedAt) >= damageTTL {
		evicted = c.removeLocked(e)
	}
	c.mu.Unlock()
	discard(evicted)
	return len(evicted) > 0
}

// loader downloads the value of an entry, and returns it with its size in bytes.
type loader func(ctx context.Context) (value any, size int64, err error)

// startLocked adds an entry and starts its download. It returns nil if the Cache is closed.
func (c *Cache) startLocked(k key, load loader, onLoadedLocked func(*entry)) *entry {
	if c.ctx.Err() != nil {
		return nil
	}
	e := &entry{key: k, done: make(chan struct{}), waiters: map[Waiter]struct{}{}}
	c.entries[k] = e
	c.loaders.Go(func() {
		value, size, err := load(c.ctx)
		c.mu.Lock()
		waiters := e.waiters
		e.value = value
		e.err = err
		e.waiters = nil
		e.loadedAt = time.Now()
		if e.list == &c.unread && err == nil {
			e.moveTo(&c.unread, max(size, minCost))
		} else {
			e.moveTo(&c.memory, size+entryOverhead)
		}
		if onLoadedLocked != nil {
			onLoadedLocked(e)
		}
		c.mu.Unlock()
		close(e.done)
		for w := range waiters {
			w.WakeReaders()
		}
		c.Trim()
	})
	return e
}

// pending is the error of a lookup that must wait for an entry. entry is nil if its download could not start.
type pending struct{ entry *entry }

func (pending) Error() string { return ErrPending.Error() }

func (pending) Is(target error) bool { return target == ErrPending }

// resultLocked returns the value of an entry, which may be nil. If it is still loading, w is woken afterwards.
func resultLocked[T any](e *entry, w Waiter) (value T, err error) {
	switch {
	case e == nil:
		return value, pending{}
	case e.waiters != nil:
		if w != nil {
			e.waiters[w] = struct{}{}
		}
		return value, pending{e}
	case e.err != nil:
		return value, e.err
	}
	return e.value.(T), nil
}

// cached returns a value that is kept in memory, and starts its download if necessary.
func cached[T any](c *Cache, k key, w Waiter, load func(context.Context) (T, int64, error)) (T, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.lookupLocked(k)
	if e == nil {
		e = c.startLocked(k, func(ctx context.Context) (any, int64, error) { return load(ctx) }, nil)
	} else if e.list != nil {
		e.moveTo(e.list, e.cost)
	}
	return resultLocked[T](e, w)
}

// await repeats a lookup until it no longer returns ErrPending.
func await[T any](ctx context.Context, lookup func() (T, error)) (T, error) {
	for {
		value, err := lookup()
		wait, ok := errors.AsType[pending](err)
		if !ok {
			return value, err
		}
		var done <-chan struct{}
		var retry <-chan time.Time
		if wait.entry != nil {
			done = wait.entry.done
		} else {
			retry = time.After(100 * time.Millisecond)
		}
		select {
		case <-done:
		case <-retry:
		case <-ctx.Done():
			return value, ctx.Err()
		}
	}
}

// TempPath returns the path for a temporary file, which does not count towards the size of the cache.
func (c *Cache) TempPath() (string, error) { return c.dir.TempPath() }
