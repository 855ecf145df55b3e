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

// FolderState says what the name of a partition's directory tells about it.
type FolderState string

// The states of a directory.
const (
	FolderOK      FolderState = "ok"
	FolderDeleted FolderState = "deleted"
	FolderStray   FolderState = "stray"
	FolderFuture  FolderState = "future"
)

// ParseFolderName reads the name of a directory in a log directory; false if it is
// not a partition's. The topic of a deleted or stray one may be cut.
func ParseFolderName(name string) (kafka.TopicPartition, FolderState, bool) {
	for suffix, state := range map[string]FolderState{deleteSuffix: FolderDeleted, straySuffix: FolderStray, futureSuffix: FolderFuture} {
		if tp, ok := parseTransit(name, suffix); ok {
			return tp, state, true
		}
	}
	tp, ok := parseFolder(name)
	return tp, FolderOK, ok
}

// OfVolume reports whether a directory in a log directory is the volume's own, and nobody's data:
// lost+found of ext4, .snapshot of NFS, ..data of Kubernetes, the .Trash-1000 of a desktop.
// A topic's name may begin with a dot, too.
func OfVolume(name string) bool {
	const trash, firstUser = ".Trash", 1000 // It has the number of its user.
	tp, _, isPartition := ParseFolderName(name)
	return name == "lost+found" || strings.HasPrefix(name, ".") && (!isPartition || tp.Topic == trash && tp.Partition >= firstUser)
}

// Content is what the directory of a partition holds.
type Content struct {
	Path string
	// Partition is that of the directory's name: the topic of a stray one may be cut.
	Partition kafka.TopicPartition
	// TopicID is zero if it is not known.
	TopicID kafka.UUID
	// LogStartOffset is that of the first segment.
	LogStartOffset, LogEndOffset kafka.Offset
	// LeaderEpoch is the newest that the directory knows of, NoLeaderEpoch if none.
	LeaderEpoch kafka.LeaderEpoch
	Bytes       int64 // Of records.
	// Written is when the last record was written; zero without any segment.
	Written time.Time
}

// NameIsCut reports whether the topic's name may be longer than that of Partition.
func (c *Content) NameIsCut() bool { return len(filepath.Base(c.Path)) == maxFileName }

// ReadContent tells what a partition's directory holds. It changes nothing, and reads little: the
// names, and the end of the last segment.
func ReadContent(fsys vfs.FS, path string) (Content, error) {
	c := Content{Path: path, LeaderEpoch: kafka.NoLeaderEpoch}
	c.Partition, _, _ = ParseFolderName(filepath.Base(path))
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
		if c.LogEndOffset, c.LeaderEpoch, err = segment.FindEnd(fsys, filepath.Join(path, segment.FileName(last, segment.LogSuffix)), last); err != nil {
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
