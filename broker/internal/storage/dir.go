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
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// env is what all logs of a node share.
type env struct {
	fs      vfs.FS
	handles *segment.Handles
	logger  *slog.Logger
	now     func() time.Time
	// mayRoll is Alone.MayRoll. It is nil for the logs of a Manager.
	mayRoll func() bool
	// producerConfig is shared by the producer states of all logs.
	producerConfig *producerstate.Config
	// timedFlushes counts the logs that have flush.ms set.
	timedFlushes atomic.Int64
	// flushes is how long syncs of segments take.
	flushes histogram.Durations

	settingsMu   sync.Mutex // Guards lastSettings; leaf lock.
	lastSettings *settings
}

func (e *env) nowMs() int64 { return e.now().UnixMilli() }

// settingsFor derives the settings, sharing them with the log that asked last:
// topics without configuration of their own have the same.
func (e *env) settingsFor(c *config.Topic) *settings {
	e.settingsMu.Lock()
	defer e.settingsMu.Unlock()
	if e.lastSettings == nil || e.lastSettings.config != c {
		e.lastSettings = newSettings(c)
	}
	return e.lastSettings
}

// logDir is one log directory. Once failed it stays offline until a restart.
type logDir struct {
	env     *env
	manager *Manager // nil for the directory of a log that is Alone.
	alone   *Log
	path    string
	disk    *vfs.Disk
	id      kafka.UUID
	lock    io.Closer
	count   int // Number of logs, to pick a directory for new ones; guarded by Manager.mu.
	// clean says that the directory was shut down cleanly, by brokerEpoch.
	clean bool
	// recovered says that it was not, and held logs.
	recovered   bool
	brokerEpoch kafka.BrokerEpoch

	failure atomic.Pointer[dirFailure]
	onFail  func(d *logDir, err error)

	// Which checkpoints are behind the memory.
	highWatermarksChanged atomic.Bool
	startOffsetsChanged   atomic.Bool
	recoveryPointsChanged atomic.Bool
	cleanedChanged        atomic.Bool
	// renaming is shared by syncs, which find files by their paths, and held alone while the directory of
	// a log in use gets another name; above Log.finishing and checkpointing.
	renaming       sync.RWMutex
	checkpointing  sync.Mutex // Serialises checkpoint writes; below no other lock.
	startsUnsure   bool       // The log start offsets on disk may be newer than what the logs know; guarded by checkpointing.
	anyCleaned     bool       // The cleaner's checkpoint may name a partition; guarded by checkpointing.
	flushingEpochs sync.Mutex // Serialises flushEpochs; below checkpointing.

	// outdated are the partitions without a log here that the checkpoint files may still
	// name, and gone up to where those had records that they named at the start; guarded by
	// Manager.creating.
	outdated map[kafka.TopicPartition]bool
	gone     map[kafka.TopicPartition]kafka.Offset
	// shortage is nil as long as nothing is refused; refused says that something was since the
	// last probe.
	shortage atomic.Pointer[Shortage]
	refused  atomic.Bool
	// wake has the background look at the directory now.
	wake chan struct{}

	// names says whether the names of the partitions' directories are durable.
	names  vfs.Mark
	doomed doomed
	// retentionAsked says that some of the logs are to be looked at now; see Log.
	retentionAsked atomic.Bool

	flusher flusher
}

// newLogDir returns the directory at path, of which nothing is read yet.
func newLogDir(e *env, path string) *logDir {
	return &logDir{
		env: e, path: path, brokerEpoch: checkpoint.NoBrokerEpoch,
		outdated: make(map[kafka.TopicPartition]bool), gone: make(map[kafka.TopicPartition]kafka.Offset), wake: make(chan struct{}, 1),
	}
}

// logs returns the logs that the checkpoints of the directory are about.
func (d *logDir) logs() []*Log {
	if d.manager == nil {
		return []*Log{d.alone}
	}
	return d.manager.logsIn(d)
}

// syncNames makes the names of the partitions' directories durable.
func (d *logDir) syncNames() error {
	return d.names.Sync(d.disk, func() error { return d.disk.SyncDir(d.path) })
}

type dirFailure struct{ err error }

// err gives why the directory is offline, nil while it is not.
func (d *logDir) err() error {
	if f := d.failure.Load(); f != nil {
		return f.err
	}
	return nil
}

// fail takes the directory offline: the first error counts.
func (d *logDir) fail(err error) {
	if d.failure.CompareAndSwap(nil, &dirFailure{err}) && d.onFail != nil {
		d.onFail(d, err)
	}
}

// errTruncated answers those who wait for records that were truncated.
var errTruncated = kafka.Errorf(kerr.NotLeaderForPartition, "the records were truncated")

// errClosed answers operations on a log that was closed or deleted.
var errClosed = kafka.Errorf(kerr.KafkaStorageError, "the log is closed")

// usable returns the error for a log that cannot be used any more.
func (l *Log) usable() error {
	if err := l.Offline(); err != nil {
		return err
	}
	if l.closed.Load() {
		return errClosed
	}
	return nil
}

// offline gives KAFKA_STORAGE_ERROR if the directory has failed.
func (d *logDir) offline() error {
	if err := d.err(); err != nil {
		return kafka.Errorf(kerr.KafkaStorageError, "the log directory %s is offline", d.path)
	}
	return nil
}

// ioError turns the error of a file operation into what the client gets,
// KAFKA_STORAGE_ERROR, and takes the directory offline unless it heals. Protocol errors
// pass through.
func (l *Log) ioError(operation string, err error) error {
	if err == nil || isProtocol(err) {
		return err
	}
	if notExist(err) && l.deleted.Load() {
		return errClosed // The directory has another name by now.
	}
	return l.dir.trouble(fmt.Errorf("%s %v: %w", operation, l.tp, err))
}
