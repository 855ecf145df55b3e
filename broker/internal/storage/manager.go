package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// Options configures a Manager. A zero duration selects Kafka's default.
type Options struct {
	FS vfs.FS
	// Dirs lists the log directories (log.dirs). Missing directories are created.
	Dirs []string
	// Locked indicates that the caller already holds the file locks of the log directories.
	Locked bool
	// ConfigFor returns the configuration of a topic. It is called for each
	// partition that is opened or created.
	ConfigFor func(topic string) *config.Topic
	// Assigned returns the topic ID and the directory ID of this node's replica of a partition according to the cluster
	// metadata, or zero IDs if there is no replica. It is used to choose between two directories of the same partition,
	// and may be nil.
	Assigned func(kafka.TopicPartition) (topicID, dirID kafka.UUID)
	Logger   *slog.Logger
	// Now returns the current time. The default is time.Now.
	Now func() time.Time

	// RecoveryThreads is num.recovery.threads.per.data.dir.
	RecoveryThreads int
	// RetentionCheckInterval is log.retention.check.interval.ms.
	RetentionCheckInterval time.Duration
	// RecoveryPointInterval is log.flush.offset.checkpoint.interval.ms.
	RecoveryPointInterval time.Duration
	// LogStartInterval is log.flush.start.offset.checkpoint.interval.ms.
	LogStartInterval time.Duration
	// HighWatermarkInterval is replica.high.watermark.checkpoint.interval.ms.
	HighWatermarkInterval time.Duration
	// ProducerExpiryInterval is producer.id.expiration.check.interval.ms.
	ProducerExpiryInterval time.Duration
	// Producers holds producer.id.expiration.ms and related settings. It may be nil.
	Producers *producerstate.Config
	// HasTier is true if the cluster has used tiered storage, so that any log may have offloaded records.
	HasTier bool
	// Loading, if not nil, receives the progress of Open.
	Loading *LoadProgress
	// MaxOpenFiles limits the number of open files of all logs. Zero selects segment.DefaultMaxOpen.
	MaxOpenFiles int
	// OnDirFailure, if not nil, is called once for each log directory that goes offline. It runs on the goroutine that
	// detected the failure, with locks held, so it must not block or call into this package.
	OnDirFailure func(dir string, id kafka.UUID, err error)
}

// withDefaults returns o with defaults in place of zero values.
func (o Options) withDefaults() Options {
	defaults := []struct {
		value    *time.Duration
		fallback time.Duration
	}{
		{&o.RetentionCheckInterval, 5 * time.Minute},
		{&o.RecoveryPointInterval, time.Minute},
		{&o.LogStartInterval, time.Minute},
		{&o.HighWatermarkInterval, 5 * time.Second},
		{&o.ProducerExpiryInterval, 10 * time.Minute},
	}
	for _, d := range defaults {
		if *d.value <= 0 {
			*d.value = d.fallback
		}
	}
	if o.RecoveryThreads <= 0 {
		o.RecoveryThreads = 2
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Loading == nil {
		o.Loading = new(LoadProgress)
	}
	if o.Producers == nil {
		o.Producers = new(producerstate.Config)
	}
	return o
}

// Manager manages all logs of a node.
type Manager struct {
	opts Options
	env  *env
	dirs []*logDir // dirs is in the order of Options.Dirs and never changes.

	// creating serializes Create and Delete, including their file operations. It is acquired before mu.
	creating sync.Mutex

	mu     sync.RWMutex // mu guards the fields below. It is acquired before Log.mu.
	logs   map[kafka.TopicPartition]*Log
	strays []stray
	// futures holds the future log (KIP-113) of each partition that is being moved to another log directory. Between
	// startup and Resume, a partition may have several future logs, or a future log but no current log.
	futures map[kafka.TopicPartition][]*Future
	closed  bool
}

// LockedError indicates that another process is using a log directory.
type LockedError struct{ Dir string }

func (e *LockedError) Error() string {
	return fmt.Sprintf("log directory %s is in use by another process, which holds the lock of its .lock file: "+
		"stop that process, or give this one another log.dirs", e.Dir)
}

// Open opens all logs in the log directories. A directory that cannot be read goes offline. Open returns an error only
// if all directories are offline, if another process uses a directory (*LockedError), or if two directories hold the
// same partition and neither copy is known to be stale.
func Open(ctx context.Context, opts Options) (*Manager, error) {
	opts = opts.withDefaults()
	m := &Manager{
		opts: opts, logs: make(map[kafka.TopicPartition]*Log), futures: make(map[kafka.TopicPartition][]*Future),
		env: &env{
			fs: opts.FS, handles: segment.NewHandles(opts.MaxOpenFiles), logger: opts.Logger,
			now: opts.Now, producerConfig: opts.Producers, hasTier: opts.HasTier,
		},
	}
	for _, path := range opts.Dirs {
		d := newLogDir(m.env, path)
		d.manager = m
		d.onFail = m.onDirFailure
		m.dirs = append(m.dirs, d)
	}
	if err := m.lockDirs(); err != nil {
		return nil, errors.Join(err, m.unlock())
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, d := range m.dirs {
		if d.err() == nil {
			g.Go(func() error { return m.loadDir(ctx, d) })
		}
	}
	if err := g.Wait(); err != nil {
		return nil, errors.Join(err, m.unlock())
	}
	if !slices.ContainsFunc(m.dirs, func(d *logDir) bool { return d.err() == nil }) {
		var all []error
		for _, d := range m.dirs {
			all = append(all, d.err())
		}
		return nil, errors.Join(fmt.Errorf("no log directory can be used: %w", errors.Join(all...)), m.unlock())
	}
	return m, nil
}

func (m *Manager) lockDirs() error {
	for _, d := range m.dirs {
		err := makeDurableDir(m.env.fs, d.path)
		if err == nil && !m.opts.Locked {
			d.lock, err = m.env.fs.Lock(filepath.Join(d.path, ".lock"))
		}
		if errors.Is(err, vfs.ErrLocked) {
			return &LockedError{Dir: d.path}
		}
		if err == nil {
			d.disk, err = vfs.OpenDisk(m.env.fs, d.path)
		}
		if err != nil {
			d.fail(fmt.Errorf("open log directory: %w", err))
		}
	}
	return nil
}

// makeDurableDir creates a directory and its missing parents, and syncs them so that they survive a power failure.
func makeDurableDir(fsys vfs.FS, path string) error {
	exists, err := vfs.Exists(fsys, path)
	if err != nil || exists {
		return err
	}
	parent := filepath.Dir(path)
	if parent != path {
		if err := makeDurableDir(fsys, parent); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(path, dirPerm); err != nil {
		return err
	}
	return fsys.SyncDir(parent)
}

func (m *Manager) unlock() error {
	var all error
	for _, d := range m.dirs {
		if d.disk != nil {
			all = errors.Join(all, d.disk.Close())
		}
		if d.lock != nil {
			all = errors.Join(all, d.lock.Close())
			d.lock = nil
		}
	}
	return all
}

// onDirFailure is called once for each directory that goes offline.
func (m *Manager) onDirFailure(d *logDir, err error) {
	m.env.logger.Error("Log directory failed and is now offline. The other directories stay in service. "+
		"Replace the disk and restart the broker.", "dir", d.path, "error", err)
	if m.opts.OnDirFailure != nil {
		m.opts.OnDirFailure(d.path, d.id, err)
	}
	// Run the logs' OnChange callbacks on another goroutine, because the code that detected the disk failure may
	// hold locks that they need.
	d.flusher.start(func() {
		for _, l := range m.logsIn(d) {
			l.notifyChange()
		}
	})
}

// loadDir opens the logs of one log directory. It returns only errors that must prevent startup. An I/O error takes the
// directory offline instead.
func (m *Manager) loadDir(ctx context.Context, d *logDir) error {
	started := time.Now()
	err := m.loadPartitionDirs(ctx, d)
	duplicate := (*duplicateError)(nil)
	switch {
	case err == nil:
		m.env.logger.Info("Opened log directory",
			"dir", d.path, "logs", len(m.logsIn(d)), "clean", d.clean, "took", time.Since(started))
		return nil
	case errors.As(err, &duplicate), ctx.Err() != nil:
		return err
	default:
		d.fail(err)
		m.dropLogs(d)
		return nil
	}
}

// duplicateError indicates that two log directories hold the same partition.
type duplicateError struct {
	tp   kafka.TopicPartition
	a, b string
}

func (e *duplicateError) Error() string {
	return fmt.Sprintf(
		"partition %v is in two log directories, %s and %s: move the stale copy out of its log directory",
		e.tp, e.a, e.b)
}

func (m *Manager) loadPartitionDirs(ctx context.Context, d *logDir) error {
	if meta, err := checkpoint.ReadMetaProperties(m.env.fs, d.path); err == nil {
		d.id = meta.DirectoryID
	} else if !isNotExist(err) {
		return err
	}
	var err error
	if d.brokerEpoch, d.clean, err = checkpoint.ReadCleanShutdown(m.env.fs, d.path); err != nil {
		return err
	}
	// Remove the clean-shutdown marker before the first write. Otherwise recovery would be skipped after a crash.
	if err := checkpoint.RemoveCleanShutdown(m.env.fs, d.path); err != nil {
		return err
	}
	known, err := d.readCheckpoints()
	if err != nil {
		return err
	}
	entries, err := m.env.fs.ReadDir(d.path)
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(m.opts.RecoveryThreads)
	d.recovered = m.opts.Loading.addFound(entries) > 0 && !d.clean
	for _, entry := range entries {
		if ctx.Err() != nil || !vfs.IsDir(m.env.fs, d.path, entry) {
			continue
		}
		if tp, ok := parseSuffixedDir(entry.Name(), futureSuffix); ok {
			g.Go(func() error {
				return m.loadFuture(d, tp, filepath.Join(d.path, entry.Name()), known.forPartition(tp))
			})
			continue
		}
		tp, ok := m.classifySubdir(d, entry.Name())
		if !ok {
			continue
		}
		g.Go(func() error {
			k := known.forPartition(tp)
			k.cleanShutdown = d.clean
			l, err := m.load(d, tp, filepath.Join(d.path, entry.Name()), k)
			if err != nil {
				return err
			}
			stale, err := m.addLoadedLog(l)
			if stale != nil {
				m.discardStale(stale)
			}
			m.opts.Loading.opened.Add(1)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	m.recordStaleCheckpointEntries(d, known, entries)
	d.checkpointCleaned()
	return nil
}

// load opens the log in a partition directory. A damaged log is returned as an offline Log, not as an error.
func (m *Manager) load(d *logDir, tp kafka.TopicPartition, path string, k knownState) (*Log, error) {
	config := m.opts.ConfigFor(tp.Topic)
	l, err := loadLog(d, tp, path, config, k)
	if damage := (*segment.CorruptError)(nil); errors.As(err, &damage) {
		m.env.logger.Error("A partition is offline because its log is damaged. Its files were not modified.",
			"partition", tp.String(), "dir", path, "error", err,
			"hint", "stop the node; if the partition has other replicas, move its directory out of the log directory, "+
				"otherwise restore its files or run moldau log repair")
		return newDamagedLog(d, tp, path, config, k, err), nil
	}
	if err != nil {
		return nil, fmt.Errorf("open %v: %w", tp, err)
	}
	return l, nil
}

// classifySubdir reports whether a subdirectory holds a log that should be opened. It also schedules the removal of
// -delete directories and registers -stray directories.
func (m *Manager) classifySubdir(d *logDir, name string) (kafka.TopicPartition, bool) {
	path := filepath.Join(d.path, name)
	if IsSystemDir(name) {
		return kafka.TopicPartition{}, false
	}
	if tp, ok := parseSuffixedDir(name, deleteSuffix); ok {
		d.scheduleDeletion(m.opts.ConfigFor(tp.Topic).FileDeleteDelayMs, func() error {
			return d.removePartitionDir(path)
		})
		return tp, false
	}
	if _, ok := parseSuffixedDir(name, straySuffix); ok {
		m.addStray(d, path)
		return kafka.TopicPartition{}, false
	}
	tp, ok := parsePartitionDir(name)
	if !ok {
		m.env.logger.Warn("Ignoring a directory that is not named topic-partition", "dir", path)
		return tp, false
	}
	// Skip the metadata log, which the KRaft quorum opens separately.
	return tp, tp.Topic != kafka.ClusterMetadataTopic
}

// addLoadedLog registers a loaded log. If the partition already has a log, addLoadedLog keeps the current log and
// returns the stale log.
func (m *Manager) addLoadedLog(l *Log) (stale *Log, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if other, ok := m.logs[l.tp]; ok {
		stale = m.pickStale(l, other)
		switch stale {
		case nil:
			return nil, &duplicateError{l.tp, other.dir.path, l.dir.path}
		case l:
			return l, nil
		}
		other.dir.count--
		other.dir.staleEntries[l.tp] = true
	}
	m.logs[l.tp] = l
	l.dir.count++
	return stale, nil
}

// pickStale decides which of two logs of the same partition, found in different log directories, is stale. It returns
// nil if it cannot tell. A log that never held a record is left over from a failed creation. A stale log with records
// can remain if it was deleted while its directory was offline or just before a power failure, and the partition was
// later created in another directory.
//
// Differs from Kafka: if a partition is found in two log directories, the node starts if it can tell which copy is
// stale. Kafka always fails to start.
func (m *Manager) pickStale(a, b *Log) *Log {
	switch {
	case a.isUnused():
		return a
	case b.isUnused():
		return b
	case m.opts.Assigned == nil:
		return nil
	}
	switch topicID, dirID := m.opts.Assigned(a.tp); {
	case !a.MatchesTopicID(topicID):
		return a
	case !b.MatchesTopicID(topicID):
		return b
	case isReserved(dirID):
		return nil
	case dirID == b.dir.id:
		return a
	case dirID == a.dir.id:
		return b
	}
	return nil
}

// discardStale closes l, which is the outdated copy of a partition that has two logs on this node. If l never held
// records, it is removed. Otherwise its directory is renamed with the suffix -stray.
func (m *Manager) discardStale(l *Log) {
	if l.isUnused() {
		m.removeUnused(l)
		return
	}
	l.close()
	l.discardFiles()
	d := l.dir
	err := l.rename(filepath.Join(d.path, suffixedDirName(l.tp, straySuffix)))
	d.dirEntries.Changed(d.disk)
	if err != nil && !d.recordIfTransient(err) {
		d.fail(fmt.Errorf("rename the stale directory of %v to -stray: %w", l.tp, err))
		return
	}
	m.addStray(d, l.Dir())
}

func (l *Log) isUnused() bool {
	return l.damage == nil && l.LogStartOffset() == 0 && l.LogEndOffset() == 0
}

func (m *Manager) removeUnused(l *Log) {
	path := l.Dir()
	m.env.logger.Warn("A partition has two directories. Removing the one that never held a record.",
		"partition", l.name, "dir", path)
	l.deleted.Store(true)
	l.close()
	l.discardFiles()
	if err := m.env.fs.RemoveAll(path); err != nil {
		l.dir.fail(fmt.Errorf("remove the unused directory of %v: %w", l.tp, err))
	}
}

func (m *Manager) dropLogs(d *logDir) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for tp, l := range m.logs {
		if l.dir == d {
			delete(m.logs, tp)
		}
	}
	for tp := range m.futures {
		m.forgetFuturesLocked(tp, func(f *Future) bool { return f.log.dir == d })
	}
}

// Log returns the log of a partition that this node holds.
func (m *Manager) Log(tp kafka.TopicPartition) (*Log, bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	l, ok := m.logs[tp]
	return l, ok
}

// RefreshConfig applies the current result of Options.ConfigFor to a log.
func (m *Manager) RefreshConfig(l *Log) {
	if c := m.opts.ConfigFor(l.tp.Topic); c != l.Config() && l.Offline() == nil {
		l.UpdateConfig(c)
	}
}

// Logs returns all logs in unspecified order.
func (m *Manager) Logs() []*Log {
	m.mu.RLock()
	defer m.mu.RUnlock()
	logs := make([]*Log, 0, len(m.logs))
	for _, l := range m.logs {
		logs = append(logs, l)
	}
	return logs
}

// DamagedLogs returns the logs that are offline because they are damaged, sorted by partition.
func (m *Manager) DamagedLogs() []*Log {
	damaged := slices.DeleteFunc(m.Logs(), func(l *Log) bool { return l.damage == nil })
	sorts.SortFunc(damaged, func(a, b *Log) int { return a.tp.Compare(b.tp) })
	return damaged
}

// logsIn returns the logs of a log directory, with the future logs first. If a partition has both a future and a
// current log, the current log's offsets are then the ones that are checkpointed.
func (m *Manager) logsIn(d *logDir) []*Log {
	m.mu.RLock()
	defer m.mu.RUnlock()
	logs := make([]*Log, 0, len(m.logs))
	for _, futures := range m.futures {
		for _, f := range futures {
			if f.log.dir == d {
				logs = append(logs, f.log)
			}
		}
	}
	for _, l := range m.logs {
		if l.dir == d {
			logs = append(logs, l)
		}
	}
	return logs
}
