package storage

import (
	"errors"
	"log/slog"
	"math"
	"time"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// StandaloneOptions describes a standalone log, which does not belong to a Manager. No background task syncs such a log
// for flush.ms, applies retention to it or writes a clean-shutdown marker. Its recovery point is stored in a separate
// checkpoint file in the partition directory.
type StandaloneOptions struct {
	FS vfs.FS
	// Dir is the partition directory. It is created if it does not exist.
	Dir       string
	Partition kafka.TopicPartition
	Config    *config.Topic
	Logger    *slog.Logger
	// Now returns the current time. The default is time.Now.
	Now func() time.Time
	// RecoveryPoint is an offset below which the caller knows that all records are on disk. Open verifies the records
	// from that offset on. LogStartOffset is an offset below which the caller knows that all records are deleted.
	RecoveryPoint, LogStartOffset kafka.Offset
	// MayRoll, if not nil, reports whether the log may roll a new segment now. While it returns false, appends continue
	// in the active segment. Setting it also makes the caller responsible for preallocating and releasing the active
	// segment's disk space. It is called with the log's lock held.
	MayRoll func() bool
}

// Open opens the standalone log. The caller must close it.
func (a StandaloneOptions) Open() (*Log, error) {
	o := Options{Logger: a.Logger, Now: a.Now}.withDefaults()
	e := &env{
		fs:             a.FS,
		handles:        segment.NewHandles(0),
		logger:         o.Logger,
		now:            o.Now,
		producerConfig: new(producerstate.Config),
	}
	e.mayRoll = a.MayRoll
	d := newLogDir(e, a.Dir)
	err := makeDurableDir(a.FS, a.Dir)
	if err == nil {
		d.disk, err = vfs.OpenDisk(a.FS, a.Dir)
	}
	if err != nil {
		return nil, err
	}
	c, err := d.readCheckpoints()
	if err != nil {
		return nil, errors.Join(err, d.disk.Close())
	}
	d.standalone, err = loadLog(d, a.Partition, a.Dir, a.Config, knownState{
		recoveryPoint: max(a.RecoveryPoint, c.recoveryPoint[a.Partition]),
		logStart:      a.LogStartOffset,
		highWatermark: a.LogStartOffset,
	})
	if err != nil {
		return nil, errors.Join(err, d.disk.Close())
	}
	return d.standalone, nil
}

// Checkpoint writes the recovery point of a standalone log, which has no Manager, to the checkpoint file. At the next
// startup, the log is reported as damaged if records below that offset are missing. If the disk is full, the old
// checkpoint is kept.
//
// Call Checkpoint periodically, because it also detects when a full disk has free space again.
func (l *Log) Checkpoint() error {
	l.dir.probe()
	if !l.dir.recoveryPointsChanged.Load() {
		return nil
	}
	return l.dir.ignoreTransient(l.dir.writeRecoveryPoints())
}

// Close syncs a standalone log and closes its files.
func (l *Log) Close() error {
	_, err := l.seal()
	if l.dir.ignoreTransient(err) == nil && l.dir.err() == nil {
		// Sync the records even if a full disk prevented completing the indexes, because recovery can rebuild those.
		err = l.dir.ignoreTransient(l.syncSealed())
	}
	if err == nil {
		err = l.Checkpoint()
	}
	l.dir.flusher.wait()
	l.dir.removeDue(math.MaxInt64)
	l.dir.env.handles.CloseAll()
	return errors.Join(err, l.dir.err(), l.dir.disk.Close())
}

// Failure returns the error that made the log unusable, or nil if the log is usable.
func (l *Log) Failure() error { return l.dir.err() }

// RemoveDeleted removes the files of a standalone log's deleted segments once file.delete.delay.ms has passed, or
// immediately if the disk is full.
func (l *Log) RemoveDeleted() { l.dir.runPendingDeletions() }
