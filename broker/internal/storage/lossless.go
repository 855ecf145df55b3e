package storage

import (
	"context"
	"path/filepath"

	"moldau.dev/moldau/internal/base/vfs"
)

// LosslessFile is the name of an empty marker file in a partition directory. It indicates that the log has every record
// that this replica acknowledged, even after a power failure. Apache Kafka ignores it.
const LosslessFile = "moldau.lossless"

// IsLossless reports whether the log is guaranteed to contain every record that this replica has acknowledged, even
// after a power failure. While this is true, records are acknowledged only after they are synced (see DurableEnd).
//
// The guarantee is recorded in a marker file in the partition directory. The setting flush.messages=1 alone would not
// prove it, because it may have been set after a crash, or the directory may have been lost and recreated.
func (l *Log) IsLossless() bool { return l.lossless.Load() }

// MarkLossless syncs the log and writes a marker file which guarantees that every acknowledged record is on disk (see
// IsLossless). The caller must know that the log has lost no acknowledged record so far. It returns the errors of
// Flush. It must not run at the same time as UnmarkLossless.
func (l *Log) MarkLossless(ctx context.Context) error {
	// Set l.lossless before syncing, so that from now on records are acknowledged only after they are synced. No
	// acknowledged record can then be lost between the sync and the creation of the marker file.
	l.lossless.Store(true)
	if err := l.Flush(ctx, l.LogEndOffset()); err != nil {
		l.lossless.Store(false)
		l.notifyChange()
		return err
	}
	l.dir.renaming.RLock()
	defer l.dir.renaming.RUnlock()
	return l.ioError("mark as lossless", vfs.WriteFileAtomic(l.dir.disk, filepath.Join(l.Dir(), LosslessFile), nil))
}

// UnmarkLossless ends the guarantee that every acknowledged record is on disk (see IsLossless), by durably removing the
// log's marker file. From then on, flush.messages alone decides when the log is synced.
func (l *Log) UnmarkLossless() error {
	l.dir.renaming.RLock()
	err := RemoveLosslessFile(l.dir.disk, l.Dir())
	l.dir.renaming.RUnlock()
	if err != nil {
		return l.ioError("remove the lossless mark of", err)
	}
	l.lossless.Store(false)
	l.notifyChange()
	return nil
}

// RemoveLosslessFile durably removes LosslessFile from a partition directory, if the file exists.
func RemoveLosslessFile(fsys vfs.FS, dir string) error {
	if err := vfs.RemoveIfExists(fsys, filepath.Join(dir, LosslessFile)); err != nil {
		return err
	}
	return fsys.SyncDir(dir)
}

// flushMessages returns the effective value of flush.messages. It is 1 if the log guarantees that every acknowledged
// record is on disk (see IsLossless), and the configured value otherwise.
func (l *Log) flushMessages() int64 {
	if l.IsLossless() {
		return 1
	}
	return l.Config().FlushMessages
}
