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

// Suffixes of a partition's directory in transit.
const (
	deleteSuffix = "-delete"
	straySuffix  = "-stray"
	futureSuffix = "-future"
)

// maxFileName is the longest file name that every usual file system allows.
const maxFileName = 255

// parseFolder reads the name of a partition's directory.
func parseFolder(name string) (kafka.TopicPartition, bool) {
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

// transitName returns the name that a directory takes before it is deleted or set
// aside: topic-partition.<32 hex digits><suffix>, the topic cut if that is too
// long for a file name.
func transitName(tp kafka.TopicPartition, suffix string) string {
	rest := fmt.Sprintf("-%d.%x%s", tp.Partition, [16]byte(kafka.NewUUID()), suffix)
	return tp.Topic[:min(len(tp.Topic), maxFileName-len(rest))] + rest
}

// parseTransit returns the partition of a directory in transit.
func parseTransit(name, suffix string) (kafka.TopicPartition, bool) {
	name, ok := strings.CutSuffix(name, suffix)
	if !ok {
		return kafka.TopicPartition{}, false
	}
	dot := strings.LastIndexByte(name, '.')
	if dot < 0 {
		return kafka.TopicPartition{}, false
	}
	return parseFolder(name[:dot])
}

// segmentFiles is what a directory has of one segment.
type segmentFiles struct {
	base                       kafka.Offset
	size                       int64
	index, timeIndex, txnIndex bool
}

// lacksIndexes reports whether index files are missing that a segment of this size
// must have.
func (f *segmentFiles) lacksIndexes(limits segment.Limits) bool {
	return (!f.index || !f.timeIndex) && f.size > int64(limits.IndexInterval)
}

// directory is the files of a partition's directory.
type folder struct {
	segments          []segmentFiles // In order.
	snapshots         []kafka.Offset // The producer snapshots.
	partitionMetadata bool
	lossless          bool // LosslessFile is there.
	// missing are the base offsets of segments whose indexes have entries, but whose .log
	// file is gone or empty.
	missing []kafka.Offset
	// orphans are the files that were to be deleted, and indexes without a .log file.
	orphans []string
}

// scanFolder lists a directory, and finishes or undoes a compaction that a crash
// interrupted: either the old or the new segments stay.
func scanFolder(d *logDir, path string) (folder, error) {
	f, unfinished, err := listFolder(d.env, path)
	if err != nil || !unfinished {
		return f, err
	}
	d.env.logger.Info("Found files of a compaction that was interrupted, which is finished or undone", "dir", path)
	if err := finishSwaps(d, path); err != nil {
		return f, err
	}
	f, _, err = listFolder(d.env, path)
	return f, err
}

// listFolder returns the files, and says whether there is output of a compaction.
func listFolder(e *env, path string) (f folder, unfinished bool, err error) {
	entries, err := e.fs.ReadDir(path)
	if err != nil {
		return f, false, err
	}
	// The names sort by offset, then .index, .log, .timeindex, .txnindex.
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
			// That of the transactions goes last; see segment.RemoveInOrder.
			hadRecords = hadRecords || info.Size() > 0 && !strings.HasSuffix(entry.Name(), segment.TxnIndexSuffix)
			if !hasLog {
				f.orphans = append(f.orphans, entry.Name())
			}
		}
		if hadRecords && !deleted {
			f.missing = append(f.missing, current.base)
		}
		current, indexes, hasLog, deleted = segmentFiles{base: -1}, nil, false, false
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
			hasLog, current.size = true, info.Size()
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

// removeOrphans completes deletions that a stop interrupted.
func (l *loader) removeOrphans() error {
	for _, name := range l.folder.orphans {
		if err := l.env.fs.Remove(l.path.Join(name)); err != nil && !notExist(err) {
			return err
		}
	}
	return nil
}
