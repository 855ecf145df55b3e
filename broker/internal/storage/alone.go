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

// Alone describes a log that no Manager looks after: nobody syncs it for flush.ms, deletes
// its old segments or leaves the marker of a clean stop. Its recovery point is in a
// checkpoint of its own, in the partition's directory.
type Alone struct {
	FS vfs.FS
	// Dir is the partition's directory; a missing one is created.
	Dir       string
	Partition kafka.TopicPartition
	Config    *config.Topic
	Logger    *slog.Logger
	// Now is the clock; time.Now if nil.
	Now func() time.Time
	// RecoveryPoint and LogStartOffset are what the owner knows to be on disk, and to be
	// deleted. Records from the recovery point on are checked when the log is opened.
	RecoveryPoint, LogStartOffset kafka.Offset
	// MayRoll is set by an owner that preallocates space for the active segment. The log then neither
	// preallocates nor releases space itself, and postpones a roll while MayRoll returns false. MayRoll is
	// called with the log's lock held.
	MayRoll func() bool
}

// Open opens the log, which its owner must Close.
func (a Alone) Open() (*Log, error) {
	o := Options{Logger: a.Logger, Now: a.Now}.withDefaults()
	e := &env{fs: a.FS, handles: segment.NewHandles(0), logger: o.Logger, now: o.Now, producerConfig: new(producerstate.Config)}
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
	d.alone, err = loadLog(d, a.Partition, a.Dir, a.Config, known{
		recoveryPoint: max(a.RecoveryPoint, c.recoveryPoint[a.Partition]), logStart: a.LogStartOffset, highWatermark: a.LogStartOffset,
	})
	if err != nil {
		return nil, errors.Join(err, d.disk.Close())
	}
	return d.alone, nil
}

// Checkpoint writes the recovery point of a log that is Alone, up to which a start then
// misses its records. Without space the old one stays. It is called from time to time, and
// also notices when there is space again.
func (l *Log) Checkpoint() error {
	l.dir.probe()
	if !l.dir.recoveryPointsChanged.Load() {
		return nil
	}
	return l.dir.postpone(l.dir.writeRecoveryPoints())
}

// Close makes a log that is Alone durable and closes its files.
func (l *Log) Close() error {
	_, err := l.seal()
	if l.dir.postpone(err) == nil && l.dir.err() == nil { // On a full disk the records alone will do.
		err = l.dir.postpone(l.syncSealed())
	}
	if err == nil {
		err = l.Checkpoint()
	}
	l.dir.flusher.wait()
	l.dir.removeDue(math.MaxInt64)
	l.dir.env.handles.CloseAll()
	return errors.Join(err, l.dir.err(), l.dir.disk.Close())
}

// Failure tells why a log cannot be used any more; nil while it can.
func (l *Log) Failure() error { return l.dir.err() }

// RemoveDeleted unlinks the files of segments that a log which is Alone has deleted, when
// file.delete.delay.ms is over, or the disk full.
func (l *Log) RemoveDeleted() { l.dir.removeDoomed() }
