package metadatalog

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	// DirName is the name of the metadata partition's directory within a log directory.
	DirName = kafka.ClusterMetadataTopic + "-0"
	// MaxBatchBytes is the maximum size of a metadata batch, as in Apache Kafka.
	MaxBatchBytes = 8 << 20
	// readBytes is the size of one read from the log.
	readBytes = 1 << 20
)

// Options configures a Log.
type Options struct {
	FS  vfs.FS
	Dir string // The partition directory, which must exist. See CreateDir.
	// SegmentBytes is metadata.log.segment.bytes, and SegmentAge is metadata.log.segment.ms.
	SegmentBytes int64
	SegmentAge   time.Duration
	Logger       *slog.Logger
	Now          func() time.Time
	// Partitions returns the number of partitions in the cluster, which determines how much disk space the log
	// preallocates. It may be nil.
	Partitions func() int
	// IsObserver is set on a node that is not a controller. Its preallocated space has an upper limit.
	IsObserver bool
}

// Log is the metadata log on disk. Reads and DeleteBefore are safe for concurrent use. All other methods must be called
// from a single goroutine.
type Log struct {
	*storage.Log
	o       Options
	reserve reserve
}

// DirPerm is the permission mode of the log's directory before the umask is applied.
//
// Differs from Kafka: the directory of the metadata log and new log directories give no access to other local users,
// because they hold passwords and records. Kafka leaves this to the umask.
const DirPerm = 0o750

// CreateDir creates the metadata partition's directory in logDir, with the partition.metadata file that Apache Kafka
// expects, and returns its path. It does nothing if that file exists.
func CreateDir(fsys vfs.FS, logDir string) (string, error) {
	dir := filepath.Join(logDir, DirName)
	exists, err := vfs.Exists(fsys, filepath.Join(dir, checkpoint.PartitionMetadataFile))
	if err != nil || exists {
		return dir, err
	}
	if err := fsys.MkdirAll(dir, DirPerm); err != nil {
		return dir, err
	}
	if err := fsys.SyncDir(logDir); err != nil {
		return dir, err
	}
	return dir, checkpoint.WritePartitionMetadata(fsys, dir,
		checkpoint.PartitionMetadata{TopicID: kafka.MetadataTopicID})
}

// Open opens the log. Records before recoveryPoint are known to be durable, and records before start may have been
// deleted.
func Open(o Options, recoveryPoint, start kafka.Offset) (*Log, error) {
	l := &Log{o: o}
	log, err := storage.StandaloneOptions{
		FS:             o.FS,
		Dir:            o.Dir,
		Partition:      kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic},
		Logger:         o.Logger,
		Now:            o.Now,
		RecoveryPoint:  recoveryPoint,
		LogStartOffset: start,
		MayRoll:        l.hasSpace,
		Config: &config.Topic{
			SegmentBytes:       int(o.SegmentBytes),
			SegmentMs:          o.SegmentAge.Milliseconds(),
			SegmentIndexBytes:  10 << 20,
			IndexIntervalBytes: 4096,
			FlushMessages:      math.MaxInt64,
			FlushMs:            math.MaxInt64,
			RetentionBytes:     -1,
			RetentionMs:        -1,
			MaxMessageBytes:    MaxBatchBytes,
		},
	}.Open()
	if err != nil {
		return nil, err
	}
	l.Log = log
	return l, nil
}

// Reset replaces any existing log with an empty log that starts at offset.
func Reset(o Options, offset kafka.Offset) error {
	entries, err := o.FS.ReadDir(o.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		_, _, ok := segment.ParseFileName(e.Name())
		if ok || e.Name() == leaderepoch.File || e.Name() == checkpoint.RecoveryPointFile {
			if err := vfs.RemoveIfExists(o.FS, filepath.Join(o.Dir, e.Name())); err != nil {
				return err
			}
		}
	}
	log, err := Open(o, offset, offset)
	if err != nil {
		return err
	}
	return errors.Join(log.Close(), o.FS.SyncDir(o.Dir))
}

// CorruptionError wraps err in a segment.CorruptError that names the segment file containing offset.
func (l *Log) CorruptionError(offset kafka.Offset, err error) error {
	segments := l.Segments()
	at := &segment.CorruptError{File: segments[0].Path, Err: err}
	for _, s := range segments {
		if s.BaseOffset <= offset {
			at.File = s.Path
		}
		if s.NextOffset == offset {
			at.Position = s.Size
		}
	}
	return at
}

// Scan calls visit for each batch in the offset range [from, to). Both offsets must be batch boundaries.
func (l *Log) Scan(from, to kafka.Offset, visit func(record.Batch)) error {
	for from < to {
		batches, err := l.ReadBatches(from, to)
		if err != nil {
			return err
		}
		for _, b := range batches {
			if b.BaseOffset() != from {
				return l.CorruptionError(from,
					fmt.Errorf("a batch starts at offset %d instead of %d", b.BaseOffset(), from))
			}
			visit(b)
			from = b.NextOffset()
		}
	}
	return nil
}

// ReadBatches returns the first validated batches in the offset range [from, to). It returns at least one batch, or an
// error.
func (l *Log) ReadBatches(from, to kafka.Offset) ([]record.Batch, error) {
	slice, err := l.Read(from, readBytes, to, true)
	if err != nil {
		return nil, err
	}
	defer slice.Release()
	data, err := slice.ReadAll(nil)
	if err != nil {
		return nil, err
	}
	var batches []record.Batch
	for b, err := range record.Batches(data) {
		if err == nil {
			err = b.Check()
		}
		if err != nil && len(batches) == 0 {
			return nil, l.CorruptionError(from, fmt.Errorf("the batch at offset %d: %w", from, err))
		}
		if err != nil {
			// Return the valid batches read so far. The next batch is either truncated by the read size limit or
			// corrupt. If it is corrupt, the next call returns the error.
			break
		}
		batches = append(batches, b)
	}
	if len(batches) == 0 {
		return nil, l.CorruptionError(from, fmt.Errorf("there is no batch at offset %d", from))
	}
	return batches, nil
}

// TruncateTo durably removes the records at and after offset.
func (l *Log) TruncateTo(offset kafka.Offset) error {
	return l.afterTruncate(l.Log.TruncateTo(offset))
}

// TruncateFullyAndStartAt durably removes all records and makes the log start at offset.
func (l *Log) TruncateFullyAndStartAt(offset kafka.Offset) error {
	return l.afterTruncate(l.Log.TruncateFullyAndStartAt(offset))
}

func (l *Log) afterTruncate(err error) error {
	if err != nil {
		return errors.Join(err, l.Failure())
	}
	l.reserve = reserve{}
	// Truncation releases the preallocated disk space. Allocate it again before a partition log takes the space.
	l.MinPriority()
	return nil
}

// DeleteBefore deletes the segments below offset. A snapshot must already cover their records.
func (l *Log) DeleteBefore(offset kafka.Offset) error {
	if err := l.IncrementLogStartOffset(offset); err != nil {
		return err
	}
	_, err := l.DeleteOldSegments(l.o.Now())
	l.RemoveDeleted()
	return err
}
