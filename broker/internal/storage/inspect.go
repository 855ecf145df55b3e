package storage

import (
	"errors"
	"path/filepath"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// DirState is the state of a partition directory, as indicated by the suffix of its name.
type DirState string

// These are the possible states of a partition directory.
const (
	DirOK      DirState = "ok"
	DirDeleted DirState = "deleted"
	DirStray   DirState = "stray"
	DirFuture  DirState = "future"
)

// ParseDirName parses the name of a subdirectory of a log directory. It returns false if the name is not that of a
// partition directory. The topic name of a deleted or stray directory may be truncated.
func ParseDirName(name string) (kafka.TopicPartition, DirState, bool) {
	for suffix, state := range map[string]DirState{
		deleteSuffix: DirDeleted,
		straySuffix:  DirStray,
		futureSuffix: DirFuture,
	} {
		if tp, ok := parseSuffixedDir(name, suffix); ok {
			return tp, state, true
		}
	}
	tp, ok := parsePartitionDir(name)
	return tp, DirOK, ok
}

// IsSystemDir reports whether a subdirectory of a log directory was created by the file system or platform rather than
// by Kafka. Examples are lost+found (ext4), .snapshot (NFS), ..data (Kubernetes) and .Trash-1000 (desktops). A
// partition directory whose topic name begins with a dot is not a system directory.
func IsSystemDir(name string) bool {
	const trash, firstUser = ".Trash", 1000 // A desktop trash directory is named .Trash-<user ID>.
	tp, _, isPartition := ParseDirName(name)
	isTrash := tp.Topic == trash && tp.Partition >= firstUser
	isHidden := strings.HasPrefix(name, ".") && (!isPartition || isTrash)
	return name == "lost+found" || name == "remote-log-index-cache" || isHidden
}

// Content summarizes the contents of a partition directory.
type Content struct {
	Path string
	// Partition is parsed from the directory name. The topic name of a stray directory may be truncated.
	Partition kafka.TopicPartition
	// TopicID is zero if the topic ID is unknown.
	TopicID kafka.UUID
	// LogStartOffset is the base offset of the first segment, and LogEndOffset is the offset after the last record.
	LogStartOffset, LogEndOffset kafka.Offset
	// LeaderEpoch is the latest leader epoch found in the directory, or kafka.NoLeaderEpoch if there is none.
	LeaderEpoch kafka.LeaderEpoch
	Bytes       int64 // Bytes is the total size of the .log files.
	// Written is the latest modification time of the directory's .log files, or zero if there is no such file.
	Written time.Time
}

// NameIsTruncated reports whether the topic name in c.Partition may have been truncated to fit the directory name.
func (c *Content) NameIsTruncated() bool { return len(filepath.Base(c.Path)) == maxFileName }

// ReadContent summarizes a partition directory without modifying it. Of the records, it reads only the end of the last
// segment.
func ReadContent(fsys vfs.FS, path string) (Content, error) {
	c := Content{Path: path, LeaderEpoch: kafka.NoLeaderEpoch}
	c.Partition, _, _ = ParseDirName(filepath.Base(path))
	corrupt := (*checkpoint.CorruptError)(nil)
	m, err := checkpoint.ReadPartitionMetadata(fsys, path)
	if err != nil && !errors.As(err, &corrupt) {
		return c, err
	}
	c.TopicID = m.TopicID
	entries, err := fsys.ReadDir(path)
	if err != nil {
		return c, err
	}
	last := kafka.UnknownOffset
	for _, e := range entries {
		base, suffix, ok := segment.ParseFileName(e.Name())
		if !ok || suffix != segment.LogSuffix {
			continue
		}
		info, err := e.Info()
		if err != nil {
			return c, err
		}
		if last == kafka.UnknownOffset {
			c.LogStartOffset = base
		}
		last = base
		c.Bytes += info.Size()
		if info.ModTime().After(c.Written) {
			c.Written = info.ModTime()
		}
	}
	if last != kafka.UnknownOffset {
		c.LogEndOffset, c.LeaderEpoch, err = segment.FindEnd(fsys,
			filepath.Join(path, segment.FileName(last, segment.LogSuffix)), last)
		if err != nil {
			return c, err
		}
	}
	epochs, err := leaderepoch.Open(fsys, filepath.Join(path, leaderepoch.File))
	if err != nil {
		if errors.As(err, &corrupt) {
			err = nil
		}
		return c, err
	}
	if latest, ok := epochs.Latest(); ok {
		c.LeaderEpoch = max(c.LeaderEpoch, latest)
	}
	return c, nil
}
