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
	// Folder is the partition's directory in its log directory.
	Folder = kafka.ClusterMetadataTopic + "-0"
	// MaxBatchBytes bounds one batch of metadata, as in Apache Kafka.
	MaxBatchBytes = 8 << 20
	// readBytes is how much of the log is read at once.
	readBytes = 1 << 20
)

// Options says how the log is kept.
type Options struct {
	FS  vfs.FS
	Dir string // The partition's directory, which exists; see CreateFolder.
	// SegmentBytes is metadata.log.segment.bytes, SegmentAge metadata.log.segment.ms.
	SegmentBytes int64
	SegmentAge   time.Duration
	Logger       *slog.Logger
	Now          func() time.Time
	// Partitions returns the number of partitions in the cluster, by which the reserve is sized. It may be nil.
	Partitions func() int
}

// Log is the log on disk. Reading and DeleteBefore may go on beside the other methods,
// which one goroutine uses.
type Log struct {
	*storage.Log
	o       Options
	reserve reserve
}

// CreateFolder makes the partition's directory in a log directory what Apache Kafka expects,
// and returns its path.
func CreateFolder(fsys vfs.FS, logDir string) (string, error) {
	dir := filepath.Join(logDir, Folder)
	exists, err := vfs.Exists(fsys, filepath.Join(dir, checkpoint.PartitionMetadataFile))
	if err != nil || exists {
		return dir, err
	}
	if err := fsys.MkdirAll(dir, 0o755); err != nil {
		return dir, err
	}
	if err := fsys.SyncDir(logDir); err != nil {
		return dir, err
	}
	return dir, checkpoint.WritePartitionMetadata(fsys, dir, checkpoint.PartitionMetadata{TopicID: kafka.MetadataTopicID})
}

// Open opens the log, of which the records before start may be gone, and those before
// vouched are known to be on disk.
func Open(o Options, vouched, start kafka.Offset) (*Log, error) {
	l := &Log{o: o}
	log, err := storage.Alone{
		FS: o.FS, Dir: o.Dir, Partition: kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic}, Logger: o.Logger, Now: o.Now,
		RecoveryPoint: vouched, LogStartOffset: start,
		MayRoll: l.hasSpace,
		Config: &config.Topic{
			SegmentBytes: int(o.SegmentBytes), SegmentMs: o.SegmentAge.Milliseconds(), SegmentIndexBytes: 10 << 20, IndexIntervalBytes: 4096,
			FlushMessages: math.MaxInt64, FlushMs: math.MaxInt64, RetentionBytes: -1, RetentionMs: -1, MaxMessageBytes: MaxBatchBytes,
		},
	}.Open()
	if err != nil {
		return nil, err
	}
	l.Log = log
	return l, nil
}

// Begin replaces whatever log there is by an empty one that begins at offset.
func Begin(o Options, offset kafka.Offset) error {
	entries, err := o.FS.ReadDir(o.Dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if _, _, ok := segment.ParseFileName(e.Name()); ok || e.Name() == leaderepoch.File || e.Name() == checkpoint.RecoveryPointFile {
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

// Corrupt says what is wrong at an offset.
func (l *Log) Corrupt(offset kafka.Offset, err error) error {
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

// Scan visits the batches from one offset to another, which are both between batches.
func (l *Log) Scan(from, to kafka.Offset, visit func(record.Batch)) error {
	for from < to {
		batches, err := l.Batches(from, to)
		if err != nil {
			return err
		}
		for _, b := range batches {
			if b.BaseOffset() != from {
				return l.Corrupt(from, fmt.Errorf("a batch begins at offset %d where %d should", b.BaseOffset(), from))
			}
			visit(b)
			from = b.NextOffset()
		}
	}
	return nil
}

// Batches gives some of the whole batches between two offsets, at least one.
func (l *Log) Batches(from, to kafka.Offset) ([]record.Batch, error) {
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
			return nil, l.Corrupt(from, fmt.Errorf("the batch at offset %d: %w", from, err))
		}
		if err != nil {
			break // It is cut, or the next read says what is wrong.
		}
		batches = append(batches, b)
	}
	if len(batches) == 0 {
		return nil, l.Corrupt(from, fmt.Errorf("there is no batch at offset %d", from))
	}
	return batches, nil
}

// TruncateTo drops the records from offset on, durably.
func (l *Log) TruncateTo(offset kafka.Offset) error {
	return l.truncated(l.Log.TruncateTo(offset))
}

// TruncateFullyAndStartAt empties the log and lets it begin at offset, durably.
func (l *Log) TruncateFullyAndStartAt(offset kafka.Offset) error {
	return l.truncated(l.Log.TruncateFullyAndStartAt(offset))
}

func (l *Log) truncated(err error) error {
	if err != nil {
		return errors.Join(err, l.Failure())
	}
	l.reserve = reserve{}
	l.MinPriority() // Truncation releases the reserve. Take it back before a partition does.
	return nil
}

// DeleteBefore deletes the segments that lie below offset, which a snapshot contains.
func (l *Log) DeleteBefore(offset kafka.Offset) error {
	if err := l.IncrementLogStartOffset(offset); err != nil {
		return err
	}
	_, err := l.DeleteOldSegments(l.o.Now())
	l.RemoveDeleted()
	return err
}
