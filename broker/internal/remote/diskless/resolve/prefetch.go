package resolve

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/kafka"
)

const (
	// scanInterval is the time between two searches for the partitions that need a prefetch.
	scanInterval = time.Second
	// prefetchInterval is the time between two prefetches of recent records.
	prefetchInterval = 100 * time.Millisecond
	// parallelPrefetches is the number of partitions that one prefetch fills at a time.
	parallelPrefetches = 16
	// sweepObjects is the number of objects in one step through a backlog. They must fit into the memory together.
	sweepObjects = 12
	// minSharing is the number of partitions per object from which a backlog is read as whole objects.
	minSharing = 3
	// minRolledBytes is the size of the smallest segment that is rolled because the cache is filling up.
	minRolledBytes = 256 << 10
)

// scan finds the partitions that need a prefetch, and keeps the cache within its limit.
func (c *Cache) scan() {
	var led []*partition
	for _, r := range c.opts.Replicas.Replicas() {
		tier := r.Log().Config().Tier
		if _, _, isLeader := r.Leadership(); isLeader && tier.Enabled && !tier.CopyDisabled {
			if _, hasReferences := r.Log().FirstReference(); hasReferences {
				led = append(led, c.partitionOf(r))
			}
		}
	}
	atomicptr.Store(&c.led, &led)
	c.opts.Objects.Trim()
	all := c.all()
	for _, p := range all {
		p.trim()
	}
	if len(all) > 0 {
		c.updateLimit()
		c.evict()
		c.rollLargest(led)
	}
}

// rollLargest rolls the largest active segments while their records would fill most of the cache. The tier then uploads
// them, which frees their runs.
func (c *Cache) rollLargest(led []*partition) {
	sizes, total := map[*partition]int64{}, int64(0)
	for _, p := range led {
		// The last segment is the active one. After an error, the next scan tries again.
		_ = p.replica.Log().EachSegment(func(e storage.SegmentExtent) { sizes[p] = e.References.Bytes })
		total += sizes[p]
	}
	largestFirst := func(a, b *partition) int { return cmp.Compare(sizes[b], sizes[a]) }
	for _, p := range sorts.SortedFunc(slices.Values(led), largestFirst) {
		if total <= c.limit.Load()/3*2 || sizes[p] < minRolledBytes {
			return
		}
		total -= sizes[p]
		_ = p.replica.ChangeLog((*storage.Log).Roll) // The log reports a failure of its disk.
	}
}

// runPrefetch fills the cache either for the partitions whose next records are recent, or for those with a backlog.
func (c *Cache) runPrefetch(recent bool) {
	for delay := prefetchInterval; pause.For(c.ctx, delay) == nil; {
		switch led := *atomicptr.Load(&c.led); {
		case c.size.Load() < c.limit.Load()/8*7 && c.prefetch(led, recent):
			delay = 0
		case recent && len(led) > 0:
			delay = prefetchInterval
		default:
			delay = scanInterval
		}
	}
}

// prefetch fills the next chunk of each partition, and reports whether it should be called again at once.
func (c *Cache) prefetch(led []*partition, recent bool) bool {
	chunks := map[*partition]chunk{}
	for _, p := range led {
		if from, ok := p.nextPrefetch(); ok {
			if ch := p.readUncached(from); len(ch.batches) > 0 && c.isRecent(ch.ranges()) == recent {
				chunks[p] = ch
			}
		}
	}
	if !recent {
		limitToOldestObjects(chunks)
	}
	var hasFilled atomic.Bool
	var fills errgroup.Group
	fills.SetLimit(parallelPrefetches)
	for p, ch := range chunks {
		fills.Go(func() error {
			p.lock()
			isClaimed := len(ch.batches) > 0 && p.claimLocked(ch.from)
			p.mu.Unlock()
			if isClaimed && p.fill(ch) {
				hasFilled.Store(true)
			}
			return nil
		})
	}
	_ = fills.Wait() // A fill reports its own failure.
	return hasFilled.Load()
}

// nextPrefetch returns the first committed offset that the upload will need and that has never been cached.
func (p *partition) nextPrefetch() (kafka.Offset, bool) {
	log := p.replica.Log()
	p.lock()
	for i, ok := p.findLocked(p.prefetched); ok; i, ok = p.findLocked(p.prefetched) {
		p.prefetched = p.runs[i].segment.NextOffset()
	}
	from := p.prefetched
	p.mu.Unlock()
	if from >= log.HighWatermark() {
		return 0, false
	}
	if uploaded, ok := p.c.opts.TierEnd(p.replica); ok {
		from = max(from, uploaded)
	}
	from, ok := log.NextReferenced(max(from, log.LogStartOffset()))
	p.lock()
	defer p.mu.Unlock()
	p.prefetched = max(p.prefetched, from)
	return from, ok && !p.closed && p.failureLocked(from) == nil
}

// limitToOldestObjects shortens the chunks of a backlog to the same few objects. A new leader thereby downloads each
// object once for all its partitions.
func limitToOldestObjects(chunks map[*partition]chunk) {
	var uses []int64
	for _, ch := range chunks {
		var newest int64
		for _, r := range ch.ranges() {
			newest = max(newest, r.Object.Sequence) // A range is not reached before those that precede it.
			uses = append(uses, newest)
		}
	}
	if len(uses) == 0 {
		return
	}
	sorts.Sort(uses)
	oldest := slices.Compact(slices.Clone(uses))
	oldest = oldest[:min(len(oldest), sweepObjects)]
	last := oldest[len(oldest)-1]
	selected, _ := slices.BinarySearch(uses, last+1)
	for p, ch := range chunks {
		ranges := ch.ranges()
		if i := slices.IndexFunc(ranges, func(r byteRange) bool { return r.Object.Sequence > last }); i >= 0 {
			ch.batches = ch.batches[:ranges[i].first]
		}
		ch.isShared = selected >= minSharing*len(oldest)
		chunks[p] = ch
	}
}
