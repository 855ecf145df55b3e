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

// These are the names of the offset checkpoint files in a log directory.
const (
	// RecoveryPointFile holds the offset up to which each log is known to be synced.
	RecoveryPointFile = "recovery-point-offset-checkpoint"
	// HighWatermarkFile holds each log's high watermark.
	HighWatermarkFile = "replication-offset-checkpoint"
	// LogStartOffsetFile holds the log start offsets.
	LogStartOffsetFile = "log-start-offset-checkpoint"
	// CleanerOffsetFile holds the offset up to which each log is compacted.
	CleanerOffsetFile = "cleaner-offset-checkpoint"
)

type partitionOffset struct {
	partition kafka.TopicPartition
	offset    kafka.Offset
}

// checksumTopic is the topic name in the last line of the offset checkpoints that Moldau writes. It is not a valid
// topic name. The offset field of that line is the CRC-32C of the preceding entries. The checksum matters because one
// flipped bit in an offset could hide records or expose deleted ones.
//
// Differs from Kafka: offset checkpoint files end with a checksum line. Kafka writes none, and ignores this line as an
// entry for an unknown partition.
const checksumTopic = "#crc32c"

// The checksum of an offset checkpoint is stored as an extra "topic partition offset" line. The partition field of that
// line holds one of these constants, which says whether to verify the checksum. LowerOffsets disables verification,
// because it edits the file in place.
const (
	checksumEnabled int32 = iota
	checksumDisabled
)

// ReadOffsets reads an offset checkpoint. It returns nil for a missing or empty file, and an empty map for a file with
// zero entries. If a partition is listed twice, the last entry wins.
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

// parseOffsets returns the entries in file order. It verifies the checksum if the file has one.
func parseOffsets(name string, data []byte) ([]partitionOffset, error) {
	entries, err := ParseEntries(name, data, parsePartitionOffset)
	last := len(entries) - 1
	if err != nil || last < 0 || entries[last].partition.Topic != checksumTopic {
		return entries, err
	}
	enabled := entries[last].partition.Partition == checksumEnabled
	sum := entries[last].offset
	entries = entries[:last]
	if computed := checksumOf(entries); enabled && sum != computed {
		return nil, corruptf(name, "checksum mismatch: stored %d, computed %d", sum, computed)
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

// LowerOffsets lowers the entries of a checkpoint that are above the given offsets. It needs no free disk space because
// it overwrites the digits in place. If it is interrupted, no offset is higher than before, and the entries of other
// partitions are unchanged.
func LowerOffsets(fsys vfs.FS, path string, offsets map[kafka.TopicPartition]kafka.Offset) error {
	// Sync the directory first, so that a crash cannot restore an older version of the file.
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
	// A crash may tear any write, so the file is updated in three steps, with a sync after each:
	//
	//   - Disable the checksum, which changes only a single digit.
	//   - Overwrite the offsets with zeros. A torn write mixes old digits with zeros, so it cannot raise an offset.
	//   - Write the new offsets.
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
			steps[0] = []digits{{number - 2, 1, int64(checksumDisabled)}}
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

// digits describes an in-place edit of one number in a checkpoint file. The number is written in decimal at the given
// byte position, and is padded with zeros to the given width.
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
		entries = append(entries, partitionOffset{
			kafka.TopicPartition{Topic: checksumTopic, Partition: checksumEnabled},
			checksumOf(entries),
		})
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
