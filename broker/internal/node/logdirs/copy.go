package logdirs

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// copyFile is a file in the metadata log directory. It holds the cluster ID that MarkCopy has assigned, followed by
// takeOverLine if the operator has asked the copy to take over the object store.
const copyFile, takeOverLine = "copied-cluster", "\ntake-over-store"

// CopyMark is the content of the file that marks a copy.
type CopyMark struct {
	ClusterID      string
	TakesOverStore bool
}

// MarkCopy moves the log directories of a stopped node to a new cluster, because they are a copy from a backup or a
// snapshot. It can be repeated after a failure. It returns a *LockedError if a directory is in use.
//
// It does not use Open, which rejects the directories of two clusters that an interrupted call leaves behind.
func MarkCopy(fsys vfs.FS, b *config.Broker, mark CopyMark, logger *slog.Logger) error {
	clusterID := mark.ClusterID
	d := &Dirs{ClusterID: clusterID, fs: fsys, config: b}
	defer d.Unlock()
	for _, path := range dirPaths(b) {
		meta, err := checkpoint.ReadMetaProperties(fsys, path)
		if err != nil {
			return fmt.Errorf("%s is not a log directory of a cluster: %w; put the copy there first", path, err)
		}
		lock, err := lockDir(fsys, path)
		if err != nil {
			return err
		}
		d.dirs = append(d.dirs, logDir{path, meta, lock})
	}
	if !slices.ContainsFunc(d.dirs, func(dir logDir) bool { return dir.meta.ClusterID != clusterID }) {
		return fmt.Errorf("the log directories already belong to cluster %s: each copy needs a new ID", clusterID)
	}
	if err := d.WriteCopyMark(mark); err != nil {
		return newUnusableError(b.MetadataDir, err)
	}
	for _, dir := range d.dirs {
		if err := d.markCopy(dir, logger); err != nil {
			return newUnusableError(dir.path, err)
		}
	}
	return nil
}

func (d *Dirs) markCopy(dir logDir, logger *slog.Logger) error {
	var found Contents
	if err := d.scanDir(dir, &found); err != nil {
		return err
	}
	referring := slices.DeleteFunc(slices.Clone(found.Partitions), func(p string) bool {
		return !HasReferences(d.fs, p)
	})
	if len(referring) > 0 {
		logger.Warn("The copy has only references to the newest records of diskless topics; if the original has run "+
			"since the copy was made, it may have deleted these records from the store",
			"partitions", len(referring), "example", referring[0],
			"hint", "prefer 'moldau restore'; see docs/operations/offline-backup.md")
	}
	// A copied log lacks the records that the original has acknowledged since.
	for _, path := range slices.Concat(found.Partitions, found.Strays) {
		if err := storage.RemoveLosslessFile(d.fs, path); err != nil {
			return err
		}
	}
	dir.meta.ClusterID = d.ClusterID
	return checkpoint.WriteMetaProperties(d.fs, dir.path, dir.meta, time.Now())
}

// HasReferences reports whether a readable segment in a partition directory begins with a reference (ADR 25).
func HasReferences(fsys vfs.FS, dir string) bool {
	entries, err := fsys.ReadDir(dir)
	return err == nil && slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		if _, suffix, ok := segment.ParseFileName(entry.Name()); !ok || suffix != segment.LogSuffix {
			return false
		}
		file, err := fsys.OpenFile(filepath.Join(dir, entry.Name()), os.O_RDONLY, 0)
		if err != nil {
			return false
		}
		defer func() { _ = file.Close() }() // The file was only read, so the error does not matter.
		b := make(record.Batch, record.HeaderSize)
		_, err = file.ReadAt(b, 0)
		return err == nil && b.Magic() == record.Magic && b.IsReference()
	})
}

// ReadCopyMark returns the mark with which MarkCopy has given the directories their cluster ID, or the zero value.
func (d *Dirs) ReadCopyMark() (mark CopyMark, _ error) {
	text, err := vfs.ReadFile(d.fs, filepath.Join(d.config.MetadataDir, copyFile))
	if errors.Is(err, fs.ErrNotExist) {
		return CopyMark{}, nil
	}
	mark.ClusterID, mark.TakesOverStore = strings.CutSuffix(string(text), takeOverLine)
	if mark.ClusterID != d.ClusterID {
		return CopyMark{}, err
	}
	return mark, err
}

// WriteCopyMark replaces the mark of a copy.
func (d *Dirs) WriteCopyMark(mark CopyMark) error {
	text := mark.ClusterID
	if mark.TakesOverStore {
		text += takeOverLine
	}
	return vfs.WriteFileAtomic(d.fs, filepath.Join(d.config.MetadataDir, copyFile), []byte(text))
}
