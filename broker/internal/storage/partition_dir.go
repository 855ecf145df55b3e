package storage

import (
	"fmt"
	"io/fs"
	"strconv"
	"strings"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/kafka"
)

// These suffixes mark a partition directory as pending deletion, stray, or the target of a move.
const (
	deleteSuffix = "-delete"
	straySuffix  = "-stray"
	futureSuffix = "-future"
)

// maxFileName is the maximum length of a file name on all common file systems, in bytes.
const maxFileName = 255

// parsePartitionDir parses a directory name of the form topic-partition.
func parsePartitionDir(name string) (kafka.TopicPartition, bool) {
	dash := strings.LastIndexByte(name, '-')
	if dash <= 0 {
		return kafka.TopicPartition{}, false
	}
	n, err := strconv.ParseInt(name[dash+1:], 10, 32)
	if err != nil || n < 0 || kafka.ValidateTopicName(name[:dash]) != nil {
		return kafka.TopicPartition{}, false
	}
	return kafka.TopicPartition{Topic: name[:dash], Partition: int32(n)}, true
}

// suffixedDirName returns a unique directory name of the form topic-partition.<32 hex digits><suffix>. The topic name
// is truncated if the result would exceed maxFileName.
func suffixedDirName(tp kafka.TopicPartition, suffix string) string {
	tail := fmt.Sprintf("-%d.%x%s", tp.Partition, [16]byte(kafka.NewUUID()), suffix)
	return tp.Topic[:min(len(tp.Topic), maxFileName-len(tail))] + tail
}

// parseSuffixedDir returns the partition of a directory name that suffixedDirName produced with the given suffix.
func parseSuffixedDir(name, suffix string) (kafka.TopicPartition, bool) {
	name, ok := strings.CutSuffix(name, suffix)
	if !ok {
		return kafka.TopicPartition{}, false
	}
	dot := strings.LastIndexByte(name, '.')
	if dot < 0 {
		return kafka.TopicPartition{}, false
	}
	return parsePartitionDir(name[:dot])
}

// segmentFiles describes the files of one segment that exist in a partition directory.
type segmentFiles struct {
	base                       kafka.Offset
	size                       int64
	index, timeIndex, txnIndex bool
}

// isMissingIndexes reports whether an index file is missing although the segment is large enough to need one.
func (f *segmentFiles) isMissingIndexes(limits segment.Limits) bool {
	return (!f.index || !f.timeIndex) && f.size > int64(limits.IndexInterval)
}

// dirListing describes the files in a partition directory.
type dirListing struct {
	segments          []segmentFiles // segments is sorted by base offset.
	snapshots         []kafka.Offset // snapshots holds the offsets of the producer snapshots.
	partitionMetadata bool
	lossless          bool // lossless indicates that LosslessFile exists.
	// missing holds the base offsets of segments whose indexes have entries but whose .log file is missing or empty.
	missing []kafka.Offset
	// orphans holds the names of files marked for deletion and of indexes without a .log file.
	orphans []string
}

// scanPartitionDir lists a partition directory. It first completes or rolls back a compaction that a crash interrupted,
// so that either the old or the new segments remain.
func scanPartitionDir(d *logDir, path string) (dirListing, error) {
	f, unfinished, err := listPartitionDir(d.env, path)
	if err != nil || !unfinished {
		return f, err
	}
	d.env.logger.Info("Completing or rolling back an interrupted compaction", "dir", path)
	if err := finishSwaps(d, path); err != nil {
		return f, err
	}
	f, _, err = listPartitionDir(d.env, path)
	return f, err
}

// listPartitionDir lists a partition directory. unfinished indicates that it contains .cleaned or .swap files.
func listPartitionDir(e *env, path string) (f dirListing, unfinished bool, err error) {
	entries, err := e.fs.ReadDir(path)
	if err != nil {
		return f, false, err
	}
	// ReadDir sorts by name, so the files of a segment are adjacent: .index, .log, .timeindex, .txnindex.
	current := segmentFiles{base: -1}
	var indexes []fs.DirEntry
	hasLog, deleted := false, false
	flush := func() error {
		if hasLog {
			f.segments = append(f.segments, current)
		}
		hadRecords := false
		for _, entry := range indexes {
			if hasLog && current.size > 0 {
				break
			}
			info, err := entry.Info()
			if err != nil {
				return err
			}
			// A non-empty index file normally shows that the segment had records. The transaction index is an
			// exception: segment deletion removes it after the .log file, so a crash can leave it behind.
			if info.Size() > 0 && !strings.HasSuffix(entry.Name(), segment.TxnIndexSuffix) {
				hadRecords = true
			}
			if !hasLog {
				f.orphans = append(f.orphans, entry.Name())
			}
		}
		if hadRecords && !deleted {
			f.missing = append(f.missing, current.base)
		}
		current = segmentFiles{base: -1}
		indexes = nil
		hasLog = false
		deleted = false
		return nil
	}
	for _, entry := range entries {
		name := entry.Name()
		if entry.IsDir() {
			continue
		}
		base, suffix, ok := segment.ParseFileName(name)
		if !ok {
			f.partitionMetadata = f.partitionMetadata || name == checkpoint.PartitionMetadataFile
			f.lossless = f.lossless || name == LosslessFile
			continue
		}
		if base != current.base {
			if err := flush(); err != nil {
				return f, false, err
			}
			current.base = base
		}
		switch {
		case strings.HasSuffix(suffix, segment.DeletedSuffix):
			f.orphans = append(f.orphans, name)
			deleted = deleted || suffix == segment.LogSuffix+segment.DeletedSuffix
		case strings.HasSuffix(suffix, segment.CleanedSuffix), strings.HasSuffix(suffix, segment.SwapSuffix):
			unfinished = true
		case suffix == segment.LogSuffix:
			info, err := entry.Info()
			if err != nil {
				return f, false, err
			}
			hasLog = true
			current.size = info.Size()
		case suffix == segment.IndexSuffix:
			current.index = true
			indexes = append(indexes, entry)
		case suffix == segment.TimeIndexSuffix:
			current.timeIndex = true
			indexes = append(indexes, entry)
		case suffix == segment.TxnIndexSuffix:
			current.txnIndex = true
			indexes = append(indexes, entry)
		case suffix == segment.SnapshotSuffix:
			f.snapshots = append(f.snapshots, base)
		}
	}
	return f, unfinished, flush()
}

// removeOrphans completes the deletions that a shutdown or crash interrupted.
func (l *loader) removeOrphans() error {
	for _, name := range l.listing.orphans {
		if err := l.env.fs.Remove(l.log.path.Join(name)); err != nil && !isNotExist(err) {
			return err
		}
	}
	return nil
}
