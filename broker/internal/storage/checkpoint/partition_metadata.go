package checkpoint

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// PartitionMetadataFile is the name of the file that holds the topic ID in each partition directory.
const PartitionMetadataFile = "partition.metadata"

// PartitionMetadata identifies the topic of a partition directory. The name is not enough, because a topic may be
// deleted and created again with the same name.
type PartitionMetadata struct {
	// Version is 0 in all existing files. Files with a higher version are parsed like version 0.
	Version int
	// TopicID is zero if the topic ID is unknown.
	TopicID kafka.UUID
}

// ReadPartitionMetadata reads the partition.metadata file of a partition directory. It returns a zero TopicID if the
// file is missing or was torn by a crash, that is, if it is empty, a prefix of a valid file, or padded with zeros. Any
// other malformed file returns a *CorruptError.
func ReadPartitionMetadata(fsys vfs.FS, dir string) (PartitionMetadata, error) {
	name := filepath.Join(dir, PartitionMetadataFile)
	data, err := vfs.ReadFile(fsys, name)
	if errors.Is(err, fs.ErrNotExist) {
		return PartitionMetadata{}, nil
	}
	if err != nil {
		return PartitionMetadata{}, err
	}
	return parsePartitionMetadata(name, data)
}

// WritePartitionMetadata replaces the partition.metadata file atomically and durably.
func WritePartitionMetadata(fsys vfs.FS, dir string, m PartitionMetadata) error {
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, PartitionMetadataFile), m.encode())
}

// WritePartitionMetadataUnsynced creates the partition.metadata file without syncing it, so that creating thousands of
// partitions does not require a sync for each. Until the file is synced, the topic ID can be recovered from the
// metadata log.
func WritePartitionMetadataUnsynced(fsys vfs.FS, dir string, m PartitionMetadata) error {
	return vfs.WriteFile(fsys, filepath.Join(dir, PartitionMetadataFile), m.encode())
}

func (m PartitionMetadata) encode() []byte {
	return fmt.Appendf(nil, "version: %d\ntopic_id: %v", m.Version, m.TopicID)
}

func parsePartitionMetadata(name string, data []byte) (PartitionMetadata, error) {
	data = bytes.TrimRight(data, "\x00")
	if isTruncated(data) {
		return PartitionMetadata{}, nil
	}
	lines := textLines(data)
	if len(lines) < 2 {
		return PartitionMetadata{}, corruptf(name, "malformed line %q", abbreviate(lines[0]))
	}
	version, ok := fieldValue(lines[0])
	n, err := strconv.ParseInt(version, 10, 32)
	if !ok || err != nil {
		return PartitionMetadata{}, corruptf(name, "malformed line %q", abbreviate(lines[0]))
	}
	if n < 0 {
		return PartitionMetadata{}, corruptf(name, "unrecognised version %d", n)
	}
	text, ok := fieldValue(lines[1])
	if !ok {
		return PartitionMetadata{}, corruptf(name, "malformed line %q", abbreviate(lines[1]))
	}
	id, err := kafka.ParseUUID(text)
	if err != nil {
		return PartitionMetadata{}, corruptf(name, "malformed line %q", abbreviate(lines[1]))
	}
	if id.IsZero() {
		return PartitionMetadata{}, corruptf(name, "invalid topic id %v", id)
	}
	return PartitionMetadata{Version: int(n), TopicID: id}, nil
}

// isTruncated reports whether data is a proper prefix of a valid partition.metadata file.
func isTruncated(data []byte) bool {
	const head = "version: 0\ntopic_id: "
	const fullLength = len(head) + 22 // An encoded topic ID has 22 characters.
	if len(data) < len(head) {
		return strings.HasPrefix(head, string(data))
	}
	return len(data) < fullLength && bytes.HasPrefix(data, []byte(head))
}

// fieldValue returns the value of a line of the form "key: value".
func fieldValue(line string) (string, bool) {
	_, value, found := strings.Cut(line, ":")
	trimmed := strings.TrimLeftFunc(value, isSpace)
	return trimmed, found && trimmed != "" && len(trimmed) < len(value)
}
