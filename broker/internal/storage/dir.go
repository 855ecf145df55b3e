package storage

import (
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/histogram"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/atomicptr"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// env holds the state that all logs of a node share.
type env struct {
	fs      vfs.FS
	handles *segment.Handles
	logger  *slog.Logger
	now     func() time.Time
	// mayRoll, if not nil, reports whether a log may roll a new segment now. Only standalone logs set it (see
	// StandaloneOptions.MayRoll).
	mayRoll func() bool
	// hasTier is Options.HasTier.
	hasTier bool
	// producerConfig is shared by the producer states of all logs.
	producerConfig *producerstate.Config
	// timedFlushes counts the logs that have flush.ms set.
	timedFlushes atomic.Int64
	// onSuspect is set by Manager.OnSuspectedDamage.
	onSuspect atomicptr.Of[func(*Log, kafka.Offset)]
	// flushes records the durations of segment syncs.
	flushes histogram.Durations

	settingsMu   sync.Mutex // settingsMu guards lastSettings. It is a leaf lock.
	lastSettings *settings
}

func (e *env) nowMs() int64 { return e.now().UnixMilli() }

// settingsFor returns the settings derived from c. It caches the last result, so that topics without configuration
// overrides share one value.
func (e *env) settingsFor(c *config.Topic) *settings {
	e.settingsMu.Lock()
	defer e.settingsMu.Unlock()
	if e.lastSettings == nil || e.lastSettings.config != c {
		e.lastSettings = newSettings(c)
	}
	return e.lastSettings
}

// logDir is one log directory. After a failure it stays offline until the node restarts.
type logDir struct {
	env        *env
	manager    *Manager // manager is nil for the directory of a standalone log.
	standalone *Log
	path       string
	disk       *vfs.Disk
	id         kafka.UUID
	lock       io.Closer
	count      int // count is the number of logs, which is used to place new logs. It is guarded by Manager.mu.
	// clean indicates that the directory was shut down cleanly. brokerEpoch is the broker's epoch at that shutdown.
	clean bool
	// recovered indicates that the directory held logs and was not shut down cleanly.
	recovered   bool
	brokerEpoch kafka.BrokerEpoch

	// cordoned indicates that the directory is listed in cordoned.log.dirs.
	cordoned atomic.Bool
	// isHung is set by Manager.SetHungDirs.
	isHung atomic.Bool

	failure atomicptr.Of[dirFailure]
	onFail  func(d *logDir, err error)

	// These flags indicate which checkpoint files are out of date.
	highWatermarksChanged atomic.Bool
	startOffsetsChanged   atomic.Bool
	recoveryPointsChanged atomic.Bool
	cleanedChanged        atomic.Bool
	// renaming prevents a partition directory from being renamed during a sync, which accesses files by path. Syncs
	// take the read lock, and renames take the write lock. Lock it before Log.fileOpsMu and the checkpointing mutex.
	renaming      sync.RWMutex
	checkpointing sync.Mutex // checkpointing serializes checkpoint writes.
	// logStartsUncertain indicates that the last write of the log start offset checkpoint failed, so the file may hold
	// either the old or the new offsets. It is guarded by checkpointing.
	logStartsUncertain bool
	// anyCleaned indicates that the cleaner-offset-checkpoint file may have entries, and so must be kept up to date. It
	// is guarded by the checkpointing mutex.
	anyCleaned     bool
	flushingEpochs sync.Mutex // flushingEpochs serializes calls of flushEpochs. Lock it after the checkpointing mutex.

	// staleEntries holds the partitions that have no log in this directory but may still appear in its checkpoint
	// files. missingLogs holds the highest checkpointed offset of each partition whose log was missing at startup. Both
	// are guarded by Manager.creating.
	staleEntries map[kafka.TopicPartition]bool
	missingLogs  map[kafka.TopicPartition]kafka.Offset
	// exhaustion is non-nil while the disk is full or too many files are open. rejected is set whenever an operation
	// fails for one of those reasons. The background goroutine clears rejected when it checks whether the shortage has
	// ended.
	exhaustion atomicptr.Of[Exhaustion]
	rejected   atomic.Bool
	// wake signals the background goroutine to check the directory immediately.
	wake chan struct{}

	// dirEntries tracks whether the names of the partition directories are durable.
	dirEntries       vfs.Mark
	pendingDeletions deletionQueue
	// retentionRequested indicates that Log.retentionRequested is set for at least one log.
	retentionRequested atomic.Bool

	flusher flusher
}

// setFlag sets a flag of a log directory that every append sets. It writes only if the flag is clear, so that appends
// on different cores do not compete for the flag's cache line. No change is lost, because the writer of a checkpoint
// clears the flag before it reads the offsets.
func setFlag(flag *atomic.Bool) {
	if !flag.Load() {
		flag.Store(true)
	}
}

// newLogDir returns a logDir for path. It does not read from the disk.
func newLogDir(e *env, path string) *logDir {
	d := &logDir{
		env:          e,
		path:         path,
		brokerEpoch:  checkpoint.NoBrokerEpoch,
		staleEntries: make(map[kafka.TopicPartition]bool),
		missingLogs:  make(map[kafka.TopicPartition]kafka.Offset),
		wake:         make(chan struct{}, 1),
	}
	d.flusher.dir = d
	d.flusher.idle.L = &d.flusher.mu
	return d
}

// logs returns the logs that the directory's checkpoints cover.
func (d *logDir) logs() []*Log {
	if d.manager == nil {
		return []*Log{d.standalone}
	}
	return d.manager.logsIn(d)
}

// syncDirEntries makes the names of the partition directories durable.
func (d *logDir) syncDirEntries() error {
	return d.dirEntries.Sync(d.disk, func() error { return d.disk.SyncDir(d.path) })
}

type dirFailure struct{ err error }

// err returns the error that took the directory offline, or nil if it is online.
func (d *logDir) err() error {
	if f := atomicptr.Load(&d.failure); f != nil {
		return f.err
	}
	return nil
}

// fail takes the directory offline. Only the first error is recorded.
func (d *logDir) fail(err error) {
	if atomicptr.CompareAndSwap(&d.failure, nil, &dirFailure{err}) && d.onFail != nil {
		d.onFail(d, err)
	}
}

// errTruncated is returned to callers that were waiting for a sync of records that have been truncated.
var errTruncated = kafka.Errorf(kerr.NotLeaderForPartition, "the records were truncated")

// errClosed is returned by operations on a log that was closed or deleted.
var errClosed = kafka.Errorf(kerr.KafkaStorageError, "the log is closed")

// checkUsable returns an error if the log is offline or closed.
func (l *Log) checkUsable() error {
	if err := l.Offline(); err != nil {
		return err
	}
	if l.closed.Load() {
		return errClosed
	}
	return nil
}

// checkOnline returns KAFKA_STORAGE_ERROR if the directory has failed.
func (d *logDir) checkOnline() error {
	if err := d.err(); err != nil {
		return kafka.Errorf(kerr.KafkaStorageError, "the log directory %s is offline", d.path)
	}
	return nil
}

// ioError converts the error of a file operation to KAFKA_STORAGE_ERROR for the client, and takes the log directory
// offline unless the error is transient. Kafka protocol errors are returned unchanged.
func (l *Log) ioError(operation string, err error) error {
	if err == nil || isProtocolError(err) {
		return err
	}
	if isNotExist(err) && l.deleted.Load() {
		// The file was not found because deleting the log has renamed its directory. This is not a disk failure.
		return errClosed
	}
	return l.dir.handleError(fmt.Errorf("%s %v: %w", operation, l.tp, err))
}
