package cleaner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"moldau.dev/moldau/broker/internal/base/throttle"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/compaction"
	"moldau.dev/moldau/internal/base/admission"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Options configures a Cleaner. All fields are required unless they say otherwise.
type Options struct {
	Logs *storage.Manager
	// Config returns the current settings. Call Cleaner.Reconfigure when they change.
	Config func() *config.CleanerSettings
	// InSync reports whether all replicas of a partition are in its ISR.
	//
	// Differs from Kafka: tombstones and transaction markers are not removed while a replica is out of sync. In Kafka,
	// a replica that is offline for longer than delete.retention.ms misses them. It then keeps deleted values forever
	// and treats aborted records as committed or undecided.
	InSync func(kafka.TopicPartition) bool
	// KeepsDeletes, if not nil, reports whether the tombstones and transaction markers of a topic must be kept for now.
	KeepsDeletes func(topic string) bool
	Logger       *slog.Logger
	// Admission, if not nil, paces the compaction.
	Admission *admission.Controller
}

// Cleaner compacts the logs of a node. It is safe for concurrent use.
type Cleaner struct {
	options  Options
	throttle throttle.Throttle
	// wake signals Run that a cleaning has finished or that the settings have changed.
	wake chan struct{}
	// lastRolled holds the time at which the Cleaner last rolled each log. Only Run accesses it.
	lastRolled map[*storage.Log]time.Time

	mu          sync.Mutex // mu guards the fields below. It is a leaf lock.
	cleaning    map[kafka.TopicPartition]bool
	uncleanable map[*storage.Log]failure
	// lastOutOfSync holds, for each log, the last time at which one of its replicas was seen outside the ISR. An entry
	// is removed after writeBackTime, when that replica's data can be assumed to be on disk.
	lastOutOfSync map[*storage.Log]time.Time
	// backlogs tracks the dirty bytes of a log from one cleaning to the next, until a scan finds that none is due.
	backlogs map[*storage.Log]*admission.Backlog
	stats    Stats
}

// failure records why a log could not be cleaned and when the next attempt is due.
type failure struct {
	err        error
	dirtyBytes int64
	retry      time.Time
}

// These are the delays before a log is cleaned again after a transient error, such as a full disk, and after any other
// error.
//
// Differs from Kafka: compaction of a partition is retried after an error. In Kafka an uncleanable partition stays
// uncleanable until the broker is restarted.
const (
	transientBackoff = time.Minute
	damageBackoff    = time.Hour
)

// minBackoff prevents a busy loop when log.cleaner.backoff.ms is 0.
const minBackoff = 10 * time.Millisecond

// New returns a Cleaner. It does no work until Run is called.
func New(o Options) *Cleaner {
	return &Cleaner{
		options:       o,
		throttle:      throttle.New(),
		wake:          make(chan struct{}, 1),
		backlogs:      map[*storage.Log]*admission.Backlog{},
		lastRolled:    map[*storage.Log]time.Time{},
		stats:         Stats{LastRun: time.Now()},
		cleaning:      map[kafka.TopicPartition]bool{},
		uncleanable:   map[*storage.Log]failure{},
		lastOutOfSync: map[*storage.Log]time.Time{},
	}
}

// Reconfigure notifies the Cleaner that its settings may have changed. Compaction passes that are already running keep
// their offset map size.
func (c *Cleaner) Reconfigure() { c.wakeUp() }

// Retry makes the Cleaner forget that a log was uncleanable, because its damage has been repaired.
func (c *Cleaner) Retry(l *storage.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.uncleanable, l)
}

func (c *Cleaner) wakeUp() {
	select {
	case c.wake <- struct{}{}:
	default: // A wake-up is already pending.
	}
}

// Run cleans logs until ctx is done. It must return before the logs are closed.
func (c *Cleaner) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	var queue []candidate
	for ctx.Err() == nil {
		// Clean all logs that the last scan found before scanning for dirty logs again. This way no log is starved, and
		// a scan is not repeated after every small log.
		if len(queue) == 0 && c.hasIdleThread() {
			queue = c.scan()
		}
		for ; len(queue) > 0 && c.hasIdleThread(); queue = queue[1:] {
			next := queue[0]
			c.mu.Lock()
			c.cleaning[next.log.TopicPartition()] = true
			c.stats.LastRun = time.Now()
			c.mu.Unlock()
			wg.Go(func() { c.finish(ctx, next, c.clean(ctx, next.log)) })
		}
		select {
		case <-ctx.Done():
		case <-c.wake:
		case <-time.After(max(c.options.Config().LogCleanerBackoff, minBackoff)):
		}
	}
	return nil
}

func (c *Cleaner) threads() int {
	if settings := c.options.Config(); settings.LogCleanerEnable {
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

// scan returns the logs that need cleaning, most urgent first.
//
// Differs from Kafka: max.compaction.lag.ms also applies to a partition that receives no more writes. Kafka rolls the
// active segment only when the next record arrives.
func (c *Cleaner) scan() (due []candidate) {
	found := ScanStats{}
	compacted, caughtUp := map[*storage.Log]bool{}, map[*storage.Log]bool{}
	for _, l := range c.options.Logs.Logs() {
		if !l.Config().Cleanup.Compact {
			continue
		}
		c.checkInSync(l)
		compacted[l] = true
		if !c.canStart(l) {
			continue
		}
		backlog, err := l.Backlog()
		if err == nil && backlog.RollDue && c.roll(l) {
			backlog, err = l.Backlog()
		}
		if err != nil {
			// Skip a log whose pending compaction work cannot be determined. The storage layer has already logged the
			// error.
			continue
		}
		found.MaxDirtyRatio = max(found.MaxDirtyRatio, backlog.DirtyRatio())
		found.MaxCompactionDelay = max(found.MaxCompactionDelay, time.Duration(backlog.DelayMs)*time.Millisecond)
		if backlog.Due {
			due = append(due, candidate{l, backlog})
		} else {
			caughtUp[l] = true
		}
	}
	maps.DeleteFunc(c.lastRolled, func(l *storage.Log, _ time.Time) bool { return !compacted[l] })
	sorts.SortFunc(due, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.DelayMs, a.DelayMs), cmp.Compare(b.DirtyRatio(), a.DirtyRatio()),
			a.log.TopicPartition().Compare(b.log.TopicPartition()))
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.ScanStats = found
	c.stats.LastRun = time.Now()
	maps.DeleteFunc(c.backlogs, func(l *storage.Log, _ *admission.Backlog) bool { return caughtUp[l] || !compacted[l] })
	maps.DeleteFunc(c.uncleanable, func(l *storage.Log, _ failure) bool { return !compacted[l] })
	maps.DeleteFunc(c.lastOutOfSync, func(_ *storage.Log, at time.Time) bool { return time.Since(at) >= writeBackTime })
	return due
}

// roll rolls the log's active segment and reports whether it did. It rolls at most once per max.compaction.lag.ms,
// which is enough to meet that limit. Without this restriction, mirrored or replicated records with old timestamps
// would cause constant rolling and compaction.
func (c *Cleaner) roll(l *storage.Log) bool {
	if time.Since(c.lastRolled[l]).Milliseconds() < l.Config().MaxCompactionLagMs || l.Roll() != nil {
		return false
	}
	c.lastRolled[l] = time.Now()
	return true
}

// writeBackTime is how long the cleaner waits before it assumes that a replica's unsynced writes are on disk. It is
// twice the Linux default for writing back dirty pages.
const writeBackTime = time.Minute

// checkInSync reports whether all replicas of the log have been in the ISR for at least writeBackTime. Tombstones may
// be removed only then, because a replica that has just caught up may not have written them to disk yet and could lose
// them in a power failure.
func (c *Cleaner) checkInSync(l *storage.Log) bool {
	inSync := c.options.InSync(l.TopicPartition())
	c.mu.Lock()
	defer c.mu.Unlock()
	if !inSync {
		c.lastOutOfSync[l] = time.Now()
	}
	return time.Since(c.lastOutOfSync[l]) >= writeBackTime
}

// canStart reports whether a cleaning of the log may start now.
func (c *Cleaner) canStart(l *storage.Log) bool {
	if c.options.Logs.IsMoving(l.TopicPartition()) || l.AwaitsRepair() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.cleaning[l.TopicPartition()] && !time.Now().Before(c.uncleanable[l].retry)
}

// isFallingBehind records the dirty bytes at the start of a cleaning, and reports whether the cleaning is urgent.
func (c *Cleaner) isFallingBehind(l *storage.Log, dirtyBytes int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.backlogs[l] == nil {
		c.backlogs[l] = new(admission.Backlog)
	}
	return c.backlogs[l].Update(dirtyBytes)
}

// clean performs one compaction pass over a log, if the log still needs it.
func (c *Cleaner) clean(ctx context.Context, l *storage.Log) error {
	tp := l.TopicPartition()
	settings := c.options.Config()
	threads := max(c.threads(), 1)
	backlog, err := l.Backlog()
	if err != nil || !backlog.Due || c.options.Logs.IsMoving(tp) {
		return storage.ErrCleaningAborted
	}
	share := settings.LogCleanerDedupeBufferSize / int64(threads)
	loadFactor := settings.LogCleanerIOBufferLoadFactor
	memory, free, err := Allocate(compaction.MemoryFor(int64(backlog.FirstUncleanableOffset-backlog.FirstDirtyOffset),
		share, loadFactor))
	if err != nil {
		return fmt.Errorf("allocate the offset map (log.cleaner.dedupe.buffer.size): %w", err)
	}
	defer free()
	logger := c.options.Logger.With("partition", tp.String())
	began := time.Now()
	inSync := c.checkInSync(l)
	logger.Debug("Beginning cleaning of log", "dirtyBytes", backlog.DirtyBytes, "cleanBytes", backlog.CleanBytes)
	rate := func() float64 { return c.options.Config().LogCleanerIOMaxBytesPerSecond }
	work := c.options.Admission.Begin(admission.Compaction)
	work.IsUrgent = c.isFallingBehind(l, backlog.DirtyBytes)
	defer work.End(ctx)
	topicKeepsDeletes := func() bool { return c.options.KeepsDeletes != nil && c.options.KeepsDeletes(tp.Topic) }
	done, err := l.Clean(ctx, storage.CleanOptions{
		Memory:      memory,
		LoadFactor:  loadFactor,
		BufferSize:  settings.LogCleanerIOBufferSize / threads / 2,
		KeepDeletes: !inSync || topicKeepsDeletes(),
		Throttle:    func(size int) { c.throttle.Wait(ctx, size, rate) },
		Pace:        work.Pacer(ctx),
	})
	if err != nil {
		return err
	}
	last := Cleaning{
		Took:              time.Since(began),
		BufferUtilization: float64(done.BufferUsed) / float64(share),
		RecopyRatio:       float64(done.BytesKept) / float64(max(done.BytesRead, 1)),
	}
	logger.Info("Log cleaner cleaned log",
		"dirtySection", fmt.Sprintf("[%d, %d)", done.From, done.End), "took", last.Took,
		"startBytes", done.BytesRead, "endBytes", done.BytesKept, "startRecords", done.RecordsRead,
		"endRecords", done.RecordsKept,
		"bufferUtilization", fmt.Sprintf("%.1f%%", 100*last.BufferUtilization), "allReplicasInSync", inSync)
	if done.Keyless > 0 {
		logger.Warn("Found invalid messages during compaction and removed them because they have no key",
			"records", done.Keyless)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stats.Last = last
	delete(c.uncleanable, l)
	return nil
}

// finish records the result of a cleaning and frees its cleaner thread.
func (c *Cleaner) finish(ctx context.Context, done candidate, err error) {
	tp, backoff := done.log.TopicPartition(), time.Duration(0)
	switch {
	case err == nil, ctx.Err() != nil, done.log.Offline() != nil:
	case errors.Is(err, storage.ErrCleaningAborted):
		c.options.Logger.Info("The cleaning of a partition was aborted", "partition", tp.String(), "reason", err)
	case vfs.IsTransient(err), len(c.options.Logs.Exhaustions()) > 0:
		backoff = transientBackoff
		c.options.Logger.Warn("Marking a partition as uncleanable for a minute", "partition", tp.String(), "error", err,
			"hint", "compaction needs free space for one segment (segment.bytes), and six open files")
	default:
		backoff = damageBackoff
		c.options.Logger.Error("Marking a partition as uncleanable. It keeps growing until the error is fixed.",
			"partition", tp.String(), "error", err,
			"hint", "damaged records are repaired from another replica; 'moldau partitions damaged' shows the state")
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if backoff > 0 {
		c.uncleanable[done.log] = failure{err: err, dirtyBytes: done.DirtyBytes, retry: time.Now().Add(backoff)}
	}
	delete(c.cleaning, tp)
	c.wakeUp()
}
