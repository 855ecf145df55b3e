package vfs

import (
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"

	"moldau.dev/moldau/internal/base/atomicptr"
)

// Disk is a file system that tracks which changes have been synced. Code that modifies a file or directory must record
// the change in a [Mark], so that everything a power failure could lose is known.
//
// A sync of the whole file system (syncfs) makes all changes durable that were recorded before it began, so syncing ten
// thousand files takes a single call.
//
// After a failed sync, Disk never syncs again, because the kernel may have dropped the dirty pages.
type Disk struct {
	FS
	volume Volume // volume is nil if the file system cannot be synced with a single call.
	// generation is the sequence number of the next sync of the whole file system, starting at 1. Each change is tagged
	// with the current generation, which identifies the sync that will make it durable.
	generation atomic.Int64
	// durable is the generation below which all changes have been synced to disk.
	durable atomic.Int64
	failure atomicptr.Of[error]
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

// syncAllThreshold is the minimum number of files for which one sync of the whole file system is cheaper than syncing
// each file.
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
	if err := atomicptr.Load(&d.failure); err != nil {
		return *err
	}
	return nil
}

// recordFailure stores err if it is the first permanent sync error, and returns err.
func (d *Disk) recordFailure(err error) error {
	if err != nil && !IsTransient(err) && !errors.Is(err, fs.ErrNotExist) {
		atomicptr.CompareAndSwap(&d.failure, nil, &err)
	}
	return err
}

// Mark.at holds the sync state of a file, and these are its special values. Any other value means that the file has
// unsynced changes. It is then the sequence number of the syncfs call that will make them durable.
const (
	unknown int64 = 0
	clean   int64 = -1
)

// Mark tracks whether the content of one file, or the entries of one directory, are durable. The zero value represents
// a file or directory that existed before the Disk was opened and whose state is unknown. The first Mark.Sync or
// Disk.Sync makes it durable. Call Changed for a newly created file or directory. A Mark is safe for concurrent use.
type Mark struct {
	mu sync.Mutex // mu is held during a sync, so that concurrent callers wait until that sync has finished.
	at atomic.Int64
}

// Changed records that the file or directory has unsynced changes. Call it after each change and before acknowledging
// that change.
func (m *Mark) Changed(d *Disk) { m.at.Store(d.generation.Load()) }

// IsDirty reports whether the file has unsynced changes, so that closing it could hide a write-back error. It returns
// false once a sync on d has failed.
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
