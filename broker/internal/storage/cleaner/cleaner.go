package cleaner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/compaction"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Options is what a Cleaner needs; all must be set.
type Options struct {
	Logs *storage.Manager
	// Config returns the settings in force. See Reconfigure.
	Config func() *config.CleanerSettings
	// InSync reports whether all replicas of a partition are in its ISR.
	//
	// Differs from Kafka: tombstones and transaction markers are not removed while a replica is out
	// of sync. There one that is away for longer than delete.retention.ms misses them: it keeps
	// deleted values for ever, and takes aborted records for committed ones or for undecided.
	InSync func(kafka.TopicPartition) bool
	Logger *slog.Logger
}

// Cleaner compacts the logs of a node. It is safe for concurrent use.
type Cleaner struct {
	o        Options
	throttle throttle
	// wake says that a cleaning has ended, or the settings have changed.
	wake chan struct{}
	// rolled is when roll last began a segment of a log; it belongs to Run.
	rolled map[*storage.Log]time.Time

	mu          sync.Mutex // Guards the fields below; leaf lock.
	cleaning    map[kafka.TopicPartition]bool
	uncleanable map[*storage.Log]failure
	// lagged is when a replica of the log was last seen out of sync, within writeBackTime.
	lagged map[*storage.Log]time.Time
	stats  Stats
}

// failure is why a log was not cleaned, and when it is tried again.
type failure struct {
	err        error
	dirtyBytes int64
	retry      time.Time
}

// How long a log is left alone after an error that passes, such as a full disk, and after another.
//
// Differs from Kafka: there an uncleanable partition stays so until the broker is restarted.
const (
	shortageBackoff = time.Minute
	damageBackoff   = time.Hour
)

// minBackoff keeps log.cleaner.backoff.ms=0 from taking a processor.
const minBackoff = 10 * time.Millisecond

// New returns a Cleaner that does nothing before Run.
func New(o Options) *Cleaner {
	return &Cleaner{
		o: o, wake: make(chan struct{}, 1), rolled: map[*storage.Log]time.Time{}, stats: Stats{LastRun: time.Now()},
		cleaning: map[kafka.TopicPartition]bool{}, uncleanable: map[*storage.Log]failure{}, lagged: map[*storage.Log]time.Time{},
	}
}

// Reconfigure says that the settings may have changed. Cleanings under way keep their memory.
func (c *Cleaner) Reconfigure() { c.wakeUp() }

func (c *Cleaner) wakeUp() {
	select {
	case c.wake <- struct{}{}:
	default: // It is about to.
	}
}

// Run cleans until ctx ends. It must have returned before the logs are closed.
func (c *Cleaner) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	var queue []candidate
	for ctx.Err() == nil {
		// One survey serves all that are due: each gets its turn, and many small logs are cheap.
		if len(queue) == 0 && c.hasIdleThread() {
			queue = c.survey()
		}
		for ; len(queue) > 0 && c.hasIdleThread(); queue = queue[1:] {
			next := queue[0]
			c.mu.Lock()
			c.cleaning[next.log.TopicPartition()], c.stats.LastRun = true, time.Now()
			c.mu.Unlock()
			wg.Go(func() { c.finish(ctx, next, c.clean(ctx, next.log)) })
		}
		select {
		case <-ctx.Done():
		case <-c.wake:
		case <-time.After(max(c.o.Config().LogCleanerBackoff, minBackoff)):
		}
	}
	return nil
}

func (c *Cleaner) threads() int {
	if settings := c.o.Config(); settings.LogCleanerEnable {
		return settings.LogCleanerThreads
	}
	return 0
}

func (c *Cleaner) hasIdleThread() bool {
	threads := c.threads()
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.cleaning) < threads
}

type candidate struct {
	log *storage.Log
	compaction.Backlog
}

// survey returns the logs that are due, the most urgent first.
//
// Differs from Kafka: max.compaction.lag.ms also holds for a partition that nobody writes to any
// more. Kafka rolls the active segment with the next record only.
func (c *Cleaner) survey() (due []candidate) {
	found := Survey{}
	compacted := map[*storage.Log]bool{}
	for _, l := range c.o.Logs.Logs() {
		if !l.Config().Cleanup.Compact {
			continue
		}
		c.checkInSync(l)
		if compacted[l] = true; !c.isFree(l) {
			continue
		}
		backlog, err := l.Backlog()
		if err == nil && backlog.RollDue && c.roll(l) {
			backlog, err = l.Backlog()
		}
		if err != nil {
			continue // The log or its directory has told why.
		}
		found.MaxDirtyRatio = max(found.MaxDirtyRatio, backlog.DirtyRatio())
		found.MaxCompactionDelay = max(found.MaxCompactionDelay, time.Duration(backlog.DelayMs)*time.Millisecond)
		if backlog.Due {
			due = append(due, candidate{l, backlog})
		}
	}
	maps.DeleteFunc(c.rolled, func(l *storage.Log, _ time.Time) bool { return !compacted[l] })
	slices.SortFunc(due, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.DelayMs, a.DelayMs), cmp.Compare(b.DirtyRatio(), a.DirtyRatio()), a.log.TopicPartition().Compare(b.log.TopicPartition()))
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Survey, c.stats.LastRun = found, time.Now()
	maps.DeleteFunc(c.uncleanable, func(l *storage.Log, _ failure) bool { return !compacted[l] })
	maps.DeleteFunc(c.lagged, func(_ *storage.Log, at time.Time) bool { return time.Since(at) >= writeBackTime })
	return due
}

// roll begins a segment, at most once in max.compaction.lag.ms: nothing has waited longer then. Records
// that are old when they come, from a mirror or a leader, would else have the log cleaned without a pause.
func (c *Cleaner) roll(l *storage.Log) bool {
	if time.Since(c.rolled[l]).Milliseconds() < l.Config().MaxCompactionLagMs || l.Roll() != nil {
		return false
	}
	c.rolled[l] = time.Now()
	return true
}

// writeBackTime is twice what Linux takes by default to write what nobody syncs.
const writeBackTime = time.Minute

// checkInSync reports whether all replicas have been in sync for writeBackTime, whenever it was called. One that has
// just caught up loses in a power failure the very tombstones that were kept for it.
func (c *Cleaner) checkInSync(l *storage.Log) bool {
	inSync := c.o.InSync(l.TopicPartition())
	c.mu.Lock()
	defer c.mu.Unlock()
	if !inSync {
		c.lagged[l] = time.Now()
	}
	return time.Since(c.lagged[l]) >= writeBackTime
}

// isFree reports whether a cleaning of the log may begin.
func (c *Cleaner) isFree(l *storage.Log) bool {
	if c.o.Logs.IsMoving(l.TopicPartition()) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.cleaning[l.TopicPartition()] && !time.Now().Before(c.uncleanable[l].retry)
}

// clean makes one pass over a log, if it still needs one.
func (c *Cleaner) clean(ctx context.Context, l *storage.Log) error {
	tp, settings, threads := l.TopicPartition(), c.o.Config(), max(c.threads(), 1)
	backlog, err := l.Backlog()
	if err != nil || !backlog.Due || c.o.Logs.IsMoving(tp) {
		return storage.ErrCleaningAborted
	}
	share, loadFactor := settings.LogCleanerDedupeBufferSize/int64(threads), settings.LogCleanerIOBufferLoadFactor
	memory, free, err := allocate(compaction.MemoryFor(int64(backlog.FirstUncleanableOffset-backlog.FirstDirtyOffset), share, loadFactor))
	if err != nil {
		return fmt.Errorf("get the memory of log.cleaner.dedupe.buffer.size: %w", err)
	}
	defer free()
	logger, began, inSync := c.o.Logger.With("partition", tp.String()), time.Now(), c.checkInSync(l)
	logger.Debug("Beginning cleaning of log", "dirtyBytes", backlog.DirtyBytes, "cleanBytes", backlog.CleanBytes)
	rate := func() float64 { return c.o.Config().LogCleanerIOMaxBytesPerSecond }
	done, err := l.Clean(ctx, storage.CleanOptions{
		Memory: memory, LoadFactor: loadFactor, BufferSize: settings.LogCleanerIOBufferSize / threads / 2, KeepsDeletes: !inSync,
		Throttle: func(size int) { c.throttle.wait(ctx, size, rate) },
	})
	if err != nil {
		return err
	}
	last := Cleaning{Took: time.Since(began), BufferUtilization: float64(done.BufferUsed) / float64(share), RecopyRatio: float64(done.BytesKept) / float64(max(done.BytesRead, 1))}
	logger.Info("Log cleaner cleaned log", "dirtySection", fmt.Sprintf("[%d, %d)", done.From, done.End), "took", last.Took,
		"startBytes", done.BytesRead, "endBytes", done.BytesKept, "startRecords", done.RecordsRead, "endRecords", done.RecordsKept,
		"bufferUtilization", fmt.Sprintf("%.1f%%", 100*last.BufferUtilization), "allReplicasInSync", inSync)
	if done.Keyless > 0 {
		logger.Warn("Found invalid messages during compaction: they have no key, and are removed", "records", done.Keyless)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Last = last
	delete(c.uncleanable, l)
	return nil
}

// finish takes note of how a cleaning has ended, and frees its thread.
func (c *Cleaner) finish(ctx context.Context, done candidate, err error) {
	tp, backoff := done.log.TopicPartition(), time.Duration(0)
	switch {
	case err == nil, ctx.Err() != nil, done.log.Offline() != nil:
	case errors.Is(err, storage.ErrCleaningAborted):
		c.o.Logger.Info("The cleaning of a partition is aborted", "partition", tp.String(), "reason", err)
	case vfs.Heals(err), len(c.o.Logs.Shortages()) > 0:
		backoff = shortageBackoff
		c.o.Logger.Warn("Marking a partition as uncleanable for a minute", "partition", tp.String(), "error", err,
			"hint", "compaction needs free space for one segment (segment.bytes), and six open files")
	default:
		backoff = damageBackoff
		c.o.Logger.Error("Marking a partition as uncleanable: it grows until that is mended", "partition", tp.String(), "error", err,
			"hint", "moldau log verify tells what is damaged; move the replica away and back, or stop the node and run moldau log repair")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if backoff > 0 {
		c.uncleanable[done.log] = failure{err: err, dirtyBytes: done.DirtyBytes, retry: time.Now().Add(backoff)}
	}
	delete(c.cleaning, tp)
	c.wakeUp()
}
