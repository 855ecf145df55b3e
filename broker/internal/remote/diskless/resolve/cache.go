// Package resolve replaces the references of diskless topics with their batches, and caches those on disk (ADR 25).
//
// The cache holds runs. A run is a temporary segment with consecutive committed batches of one replica. A fill
// resolves the next batches and adds them to a run. A read that finds no run starts a fill, and is woken afterwards.
//
// A follower keeps a run only while consumers read it. A leader fills the cache without waiting for a reader
// (prefetch.go), and keeps the runs until their records are in the tier. The upload then needs no download.
//
// The cache is never synced, and is removed at each start. A truncation of the log discards its runs. While
// the disk is full or has failed, a smaller cache is kept in memory.
package resolve

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"moldau.dev/moldau/broker/internal/remote/cache"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// cacheDir is the name of the cache in Options.Dir.
	cacheDir     = ".diskless-cache"
	maxOpenFiles = 256
	// minLimit is the size of the cache in bytes on a disk that is almost full.
	minLimit = 1 << 20
	// maxRunBytes is the size at which a run ends. Each run counts runOverhead bytes more, which limits their number.
	maxRunBytes, runOverhead = 16 << 20, 16 << 10
	// followerTTL is the time for which a follower extends a run, and for which it keeps one that is not read.
	followerTTL = 30 * time.Second
)

// Options configures a Cache. All fields are required.
type Options struct {
	Replicas *replica.Manager
	Objects  *objects.Cache
	FS       vfs.FS
	// Dir is the log directory that holds the cache.
	Dir    string
	Config func() *config.DisklessSettings
	// TierEnd is replica.Tier.End.
	TierEnd func(*replica.Replica) (kafka.Offset, bool)
	Logger  *slog.Logger
}

// Cache implements replica.Resolver. It is safe for concurrent use.
type Cache struct {
	opts Options
	dir  *cache.Dir
	// recentMemory and backlogMemory limit the bytes that are being resolved. They are separate, so that readers of a
	// backlog cannot delay those of new records.
	recentMemory, backlogMemory *semaphore.Weighted
	// readerMemory limits the part of backlogMemory that one reader uses. A hash of its name selects the element.
	readerMemory [64]*semaphore.Weighted
	// size and limit are the current and the maximum size of all runs in bytes.
	size, limit atomic.Int64
	lastFailure atomicptr.Of[failure]
	// diskFailedAt is the time of the last failed write to the disk, or nil.
	diskFailedAt atomicptr.Of[time.Time]
	// led holds the partitions with references that this broker leads.
	led atomicptr.Of[[]*partition]

	// ctx ends when Run does. tasks counts the goroutines that Run must wait for.
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	mu         sync.RWMutex // mu guards partitions and the start of tasks. No other lock is acquired while it is held.
	partitions map[*replica.Replica]*partition
}

// partition is the cache of one replica.
type partition struct {
	c       *Cache
	replica *replica.Replica

	mu sync.Mutex // mu guards the fields below and the runs. It is not held while waiting for the store.
	// generation is the content of the log to which the other fields apply.
	generation storage.Generation
	// runs is sorted by offset, and has no overlaps.
	runs []*run
	// filling holds the first offsets of the fills that are in progress.
	filling []kafka.Offset
	// failures holds the fills that have failed recently.
	failures []*failure
	// prefetched is the offset below which the leader has filled the cache once.
	prefetched kafka.Offset
	// closed is true if the Cache has dropped the partition.
	closed bool
}

type run struct {
	segment           *segment.Segment
	createdAt, usedAt time.Time
	isInMemory        bool
}

// New returns an empty Cache. The caller must call Run.
func New(o Options) (*Cache, error) {
	dir, err := cache.Open(o.FS, filepath.Join(o.Dir, cacheDir), maxOpenFiles)
	if err != nil {
		return nil, err
	}
	c := &Cache{
		opts: o, dir: dir, partitions: map[*replica.Replica]*partition{},
		recentMemory: semaphore.NewWeighted(maxResolvingBytes), backlogMemory: semaphore.NewWeighted(maxResolvingBytes),
	}
	for i := range c.readerMemory {
		c.readerMemory[i] = semaphore.NewWeighted(maxReaderBytes)
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	atomicptr.Store(&c.led, new([]*partition))
	c.updateLimit()
	return c, nil
}

// Run maintains the cache until ctx is done, and then removes it.
func (c *Cache) Run(ctx context.Context) {
	c.tasks.Go(func() { c.runPrefetch(true) })
	c.tasks.Go(func() { c.runPrefetch(false) })
	ticker := time.NewTicker(scanInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		c.scan()
		select {
		case <-ctx.Done():
		case <-ticker.C:
		}
	}
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.tasks.Wait()
	for _, p := range c.all() {
		p.close()
	}
	_ = c.dir.Remove() // The next start tries again.
}

// Stats returns the current and the maximum size of the cache in bytes, and a failure of the last minute or nil.
func (c *Cache) Stats() (size, limit int64, err error) {
	if f := atomicptr.Load(&c.lastFailure); f != nil && time.Since(f.at) < time.Minute {
		err = f.err
	}
	return c.size.Load(), c.limit.Load(), err
}

func (c *Cache) all() []*partition {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Collect(maps.Values(c.partitions))
}

func (c *Cache) partitionOf(r *replica.Replica) *partition {
	c.mu.RLock()
	p := c.partitions[r]
	c.mu.RUnlock()
	if p != nil {
		return p
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.partitions[r] = cmp.Or(c.partitions[r], &partition{c: c, replica: r})
	return c.partitions[r]
}

// lock acquires p.mu, and discards the runs if the log has been truncated or replaced.
func (p *partition) lock() {
	p.mu.Lock()
	if current := p.replica.Log().Generation(); current != p.generation {
		p.removeLocked(func(*run) bool { return true })
		p.generation = current
		p.prefetched = 0
	}
}

// findLocked returns the index of the first run that ends after an offset, and whether that run contains the offset.
func (p *partition) findLocked(offset kafka.Offset) (int, bool) {
	i := sort.Search(len(p.runs), func(i int) bool { return p.runs[i].segment.NextOffset() > offset })
	return i, i < len(p.runs) && p.runs[i].segment.BaseOffset() <= offset
}

func (p *partition) isLeader() bool {
	_, _, isLeader := p.replica.Leadership()
	return isLeader
}

// add caches resolved batches, unless the log has changed since their references were read.
func (p *partition) add(generation storage.Generation, batches []record.Batch) error {
	p.c.evict()
	isLeader, now := p.isLeader(), time.Now()
	p.lock()
	defer p.mu.Unlock()
	for _, b := range batches {
		i, isCached := p.findLocked(b.BaseOffset())
		if isCached || p.closed || generation != p.generation {
			continue
		}
		if i > 0 && p.c.canExtend(p.runs[i-1], b, isLeader) {
			i--
		} else if err := p.insertRunLocked(i, b.BaseOffset()); err != nil {
			return err
		}
		r, before := p.runs[i], p.runs[i].segment.Size()
		r.usedAt = now
		err := r.segment.Append(b, cache.Limits)
		p.c.size.Add(r.segment.Size() - before)
		if err != nil {
			p.removeLocked(func(other *run) bool { return other == r })
			return err
		}
	}
	return nil
}

func (c *Cache) canExtend(r *run, b record.Batch, isLeader bool) bool {
	return r.segment.NextOffset() == b.BaseOffset() && r.segment.CanHoldOffset(b.LastOffset()) &&
		r.isInMemory == c.avoidsDisk() &&
		r.segment.Size() < min(maxRunBytes, c.limit.Load()/16) && (isLeader || time.Since(r.createdAt) < followerTTL)
}

func (p *partition) insertRunLocked(i int, base kafka.Offset) (err error) {
	c := p.c
	dir, isInMemory := c.dir, c.avoidsDisk()
	if isInMemory {
		if dir, err = cache.Open(memfs.New(), "/"+cacheDir, maxOpenFiles); err != nil {
			return err
		}
	}
	file, err := dir.NewSegment(base)
	if err != nil {
		return err
	}
	p.runs = slices.Insert(p.runs, i, &run{segment: file, createdAt: time.Now(), isInMemory: isInMemory})
	c.size.Add(runOverhead)
	return nil
}

func (p *partition) remove(isUnwanted func(*run) bool) {
	p.lock()
	defer p.mu.Unlock()
	p.removeLocked(isUnwanted)
}

func (p *partition) removeLocked(isUnwanted func(*run) bool) {
	p.runs = slices.DeleteFunc(p.runs, func(r *run) bool {
		if !isUnwanted(r) {
			return false
		}
		p.c.size.Add(-r.segment.Size() - runOverhead)
		cache.Discard(r.segment)
		return true
	})
}

func (p *partition) close() {
	p.c.mu.Lock()
	delete(p.c.partitions, p.replica)
	p.c.mu.Unlock()
	p.lock()
	defer p.mu.Unlock()
	p.closed = true
	p.removeLocked(func(*run) bool { return true })
}

// trim removes the runs that are no longer needed.
func (p *partition) trim() {
	log := p.replica.Log()
	_, hasReferences := log.FirstReference()
	if current, _ := p.c.opts.Replicas.Replica(log.TopicPartition()); current != p.replica || !hasReferences {
		p.close()
		return
	}
	start, isLeader := log.LocalLogStartOffset(), p.isLeader()
	p.remove(func(r *run) bool {
		if r.segment.NextOffset() <= start {
			return true
		}
		return !isLeader && time.Since(r.usedAt) > followerTTL
	})
}

// updateLimit shrinks the cache when the disk fills up, because the logs need the space more.
func (c *Cache) updateLimit() {
	limit := c.opts.Config().CacheBytes
	if _, usable, err := c.opts.FS.DiskUsage(c.opts.Dir); err == nil && usable >= 0 {
		limit = max(min(limit, usable/4+c.size.Load()/4), minLimit)
	}
	if c.avoidsDisk() {
		limit = min(limit, c.opts.Config().BufferBytes)
	}
	c.limit.Store(limit)
}

// avoidDisk moves the cache to memory for a minute, so that a full or failed disk does not stop the consumers.
func (c *Cache) avoidDisk(err error) {
	if !c.avoidsDisk() {
		c.opts.Logger.Warn("Caching diskless records in memory, because the disk cannot be written", "error", err)
	}
	atomicptr.Store(&c.diskFailedAt, new(time.Now()))
	c.updateLimit()
}

func (c *Cache) avoidsDisk() bool {
	at := atomicptr.Load(&c.diskFailedAt)
	return at != nil && time.Since(*at) < time.Minute
}

// evict makes room if the cache is full. It first removes the idle runs of followers, because no upload needs those.
func (c *Cache) evict() {
	limit := c.limit.Load()
	if c.size.Load() <= limit {
		return
	}
	type candidate struct {
		partition *partition
		run       *run
		idle      time.Duration
	}
	var all []candidate
	for _, p := range c.all() {
		isLeader := p.isLeader()
		p.lock()
		for _, r := range p.runs {
			idle := time.Since(r.usedAt)
			if isLeader {
				idle = min(idle, time.Second)
			}
			all = append(all, candidate{p, r, idle})
		}
		p.mu.Unlock()
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(b.idle, a.idle) })
	for ; len(all) > 0 && c.size.Load() > limit/8*7; all = all[1:] {
		all[0].partition.remove(func(r *run) bool { return r == all[0].run })
	}
}
