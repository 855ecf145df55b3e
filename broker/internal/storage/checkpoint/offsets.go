package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// The offset checkpoints of a log directory.
const (
	// RecoveryPointFile holds up to where each log is known to be synced.
	RecoveryPointFile = "recovery-point-offset-checkpoint"
	// HighWatermarkFile holds each log's high watermark.
	HighWatermarkFile = "replication-offset-checkpoint"
	// LogStartOffsetFile holds start offsets above that of the first segment.
	LogStartOffsetFile = "log-start-offset-checkpoint"
	// CleanerOffsetFile holds up to where each log is compacted.
	CleanerOffsetFile = "cleaner-offset-checkpoint"
)

type partitionOffset struct {
	partition kafka.TopicPartition
	offset    kafka.Offset
}

// checksumTopic names the last line of the offset checkpoints that we write. Its offset is
// the CRC-32C of the lines before: one flipped bit in an offset would hide records, or
// bring deleted ones back. No topic can be called so.
//
// Differs from Kafka: it writes no such line, and passes over ours as over that of any
// partition which it does not have.
const checksumTopic = "#crc32c"

// The partition of the checksum's line. It does not count once offsets were lowered in place.
const (
	checksumCounts int32 = iota
	checksumIsOver
)

// ReadOffsets reads an offset checkpoint. It gives nil for a missing or empty file, and
// an empty map for one that says there are no offsets; a partition named twice has its
// last one.
func ReadOffsets(fsys vfs.FS, path string) (map[kafka.TopicPartition]kafka.Offset, error) {
	data, err := vfs.ReadFile(fsys, path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	entries, err := parseOffsets(path, data)
	if err != nil || len(data) == 0 {
		return nil, err
	}
	offsets := make(map[kafka.TopicPartition]kafka.Offset, len(entries))
	for _, entry := range entries {
		offsets[entry.partition] = entry.offset
	}
	return offsets, nil
}

// parseOffsets reads the lines in their order and verifies the checksum, if there is one.
func parseOffsets(name string, data []byte) ([]partitionOffset, error) {
	entries, err := ParseEntries(name, data, parsePartitionOffset)
	last := len(entries) - 1
	if err != nil || last < 0 || entries[last].partition.Topic != checksumTopic {
		return entries, err
	}
	counts, sum := entries[last].partition.Partition == checksumCounts, entries[last].offset
	entries = entries[:last]
	if computed := checksumOf(entries); counts && sum != computed {
		return nil, corruptf(name, "the checksum is %d, the lines have %d", sum, computed)
	}
	return entries, nil
}

func checksumOf(entries []partitionOffset) kafka.Offset {
	var lines []byte
	for _, entry := range entries {
		lines = append(appendPartitionOffset(lines, entry), '\n')
	}
	return kafka.Offset(crc32.Checksum(lines, crc32.MakeTable(crc32.Castagnoli)))
}

// WriteOffsets replaces an offset checkpoint atomically and durably, sorted by
// partition.
func WriteOffsets(fsys vfs.FS, path string, offsets map[kafka.TopicPartition]kafka.Offset) error {
	return vfs.WriteFileAtomic(fsys, path, encodeOffsets(offsets))
}

// LowerOffsets lowers those offsets of a checkpoint that are above the given ones. It takes no
// space on the disk, since it writes over the digits in the file. Whatever it is interrupted
// by, an offset is not above what it was, and those of other partitions stay as they are.
func LowerOffsets(fsys vfs.FS, path string, offsets map[kafka.TopicPartition]kafka.Offset) error {
	// A crash must not bring back the file that was there before the last write.
	if err := fsys.SyncDir(filepath.Dir(path)); err != nil {
		return err
	}
	data, err := vfs.ReadFile(fsys, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	// A disk may write a part of what is written at once. So first the checksum goes, with one
	// digit; then the offsets become 0, since old digits and zeros make no larger number; and
	// only then they become what they are to be.
	var steps [3][]digits
	for at := 0; at < len(data); {
		line, _, _ := bytes.Cut(data[at:], []byte("\n"))
		number := at + bytes.LastIndexByte(line, ' ') + 1
		entry, ok := parsePartitionOffset(splitFields(string(line)))
		end := at + len(line)
		at = end + 1
		switch offset, lower := offsets[entry.partition]; {
		case !ok:
		case entry.partition.Topic == checksumTopic:
			steps[0] = []digits{{number - 2, 1, int64(checksumIsOver)}}
		case lower && offset < entry.offset:
			steps[1] = append(steps[1], digits{number, end - number, 0})
			steps[2] = append(steps[2], digits{number, end - number, int64(offset)})
		}
	}
	if len(steps[1]) == 0 {
		return nil
	}
	f, err := fsys.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	for _, step := range steps {
		for _, d := range step {
			if err == nil {
				_, err = f.WriteAt(fmt.Appendf(nil, "%0*d", d.width, d.value), int64(d.position))
			}
		}
		if err == nil {
			err = f.Sync()
		}
	}
	return errors.Join(err, f.Close())
}

// digits is a number to be written over another one.
type digits struct {
	position, width int
	value           int64
}

func encodeOffsets(offsets map[kafka.TopicPartition]kafka.Offset) []byte {
	entries := make([]partitionOffset, 0, len(offsets)+1)
	for _, tp := range slices.SortedFunc(maps.Keys(offsets), kafka.TopicPartition.Compare) {
		entries = append(entries, partitionOffset{tp, offsets[tp]})
	}
	if len(entries) > 0 {
		entries = append(entries, partitionOffset{kafka.TopicPartition{Topic: checksumTopic, Partition: checksumCounts}, checksumOf(entries)})
	}
	return AppendEntries(nil, entries, appendPartitionOffset)
}

func appendPartitionOffset(dst []byte, entry partitionOffset) []byte {
	dst = append(dst, entry.partition.Topic...)
	dst = append(dst, ' ')
	dst = strconv.AppendInt(dst, int64(entry.partition.Partition), 10)
	dst = append(dst, ' ')
	return strconv.AppendInt(dst, int64(entry.offset), 10)
}

func parsePartitionOffset(fields []string) (partitionOffset, bool) {
	if len(fields) != 3 || fields[0] == "" {
		return partitionOffset{}, false
	}
	partition, err := strconv.ParseInt(fields[1], 10, 32)
	if err != nil {
		return partitionOffset{}, false
	}
	offset, err := strconv.ParseInt(fields[2], 10, 64)
	if err != nil {
		return partitionOffset{}, false
	}
	tp := kafka.TopicPartition{Topic: fields[0], Partition: int32(partition)}
	return partitionOffset{partition: tp, offset: kafka.Offset(offset)}, true
}
