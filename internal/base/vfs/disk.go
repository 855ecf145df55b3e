package vfs

import (
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"
)

// Disk is a file system that tracks which changes are durable. Code that modifies a file or directory records the
// change in a Mark, so the Marks show everything that a power failure could lose.
//
// A file-system-wide sync makes every change durable that was marked before the sync began, so syncing ten thousand
// files takes a single call.
//
// A failed sync is permanent. The kernel may have dropped the dirty pages, so Disk does not attempt any later sync.
type Disk struct {
	FS
	volume Volume // volume is nil if the file system cannot be synced with a single call.
	// generation is 1 plus the number of file-system-wide syncs that have started. Each change is tagged with it, to
	// tell which sync makes the change durable.
	generation atomic.Int64
	// durable is the sync generation below which all changes are known to be on disk. Each file-system-wide sync starts
	// a new generation.
	durable atomic.Int64
	failure atomic.Pointer[error]
}

// NewDisk returns fsys if it is already a *Disk. Otherwise it returns a Disk that syncs each file and directory
// individually.
func NewDisk(fsys FS) *Disk {
	if d, ok := fsys.(*Disk); ok {
		return d
	}
	d := &Disk{FS: fsys}
	d.generation.Store(1)
	return d
}

// OpenDisk opens the file system that contains dir. The Disk keeps a descriptor open, because the kernel reports a
// write-back error only to descriptors that were open when it occurred.
func OpenDisk(fsys FS, dir string) (*Disk, error) {
	d := NewDisk(fsys)
	volume, err := fsys.OpenVolume(dir)
	if errors.Is(err, errors.ErrUnsupported) {
		return d, nil
	}
	d.volume = volume
	return d, err
}

// CanSyncAll reports whether the file system supports Sync.
func (d *Disk) CanSyncAll() bool { return d.volume != nil }

// ShouldSyncAll reports whether one Sync is cheaper than syncing n files or directories individually.
func (d *Disk) ShouldSyncAll(n int) bool { return d.volume != nil && n >= syncAllThreshold }

// syncAllThreshold is the number of files from which a file-system-wide sync is cheaper than individual syncs.
const syncAllThreshold = 64

// Sync makes all earlier changes on the entire file system durable. It requires CanSyncAll to be true.
func (d *Disk) Sync() error {
	if err := d.err(); err != nil {
		return err
	}
	began := d.generation.Add(1)
	if err := d.recordFailure(d.volume.Sync()); err != nil {
		return err
	}
	for {
		durable := d.durable.Load()
		if durable >= began || d.durable.CompareAndSwap(durable, began) {
			return nil
		}
	}
}

// Close releases the descriptor that OpenDisk opened.
func (d *Disk) Close() error {
	if d.volume == nil {
		return nil
	}
	return d.volume.Close()
}

func (d *Disk) err() error {
	if err := d.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// recordFailure stores err if it is the first permanent sync error, and returns err.
func (d *Disk) recordFailure(err error) error {
	if err != nil && !IsTransient(err) && !errors.Is(err, fs.ErrNotExist) {
		d.failure.CompareAndSwap(nil, &err)
	}
	return err
}

// These are the special values of a file's sync state, Mark.at. Any other value identifies the file-system-wide sync
// that will make the file's last change durable.
const (
	unknown int64 = 0
	clean   int64 = -1
)

// Mark tracks whether the content of one file, or the entries of one directory, are durable. The zero value represents
// a file or directory that existed before the Disk was opened and whose state is unknown. The first Mark.Sync or
// Disk.Sync makes it durable. Call Changed for a newly created file or directory. A Mark is safe for concurrent use.
type Mark struct {
	mu sync.Mutex // mu is held during a sync, so that concurrent callers wait for its result.
	at atomic.Int64
}

// Changed records that the file or directory has unsynced changes. Call it after each change and before acknowledging
// that change.
func (m *Mark) Changed(d *Disk) { m.at.Store(d.generation.Load()) }

// IsDirty reports whether there are unsynced changes and no sync on the Disk has failed. Closing the file in that state
// could lose data without an error being reported.
func (m *Mark) IsDirty(d *Disk) bool {
	at := m.at.Load()
	return at > unknown && at >= d.durable.Load() && d.err() == nil
}

// Sync calls sync unless the file or directory is already durable. It may be retried after a transient error.
func (m *Mark) Sync(d *Disk, sync func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := d.err(); err != nil {
		return err
	}
	// Mark the file as clean before the sync starts, so that a change made during the sync marks it dirty again.
	at := m.at.Swap(clean)
	if at < d.durable.Load() {
		return nil
	}
	err := d.recordFailure(sync())
	if err != nil {
		m.at.CompareAndSwap(clean, at)
	}
	return err
}
