package vfs

import (
	"errors"
	"io/fs"
	"sync"
	"sync/atomic"
)

// Disk is a file system that knows what of it is durable. Whoever changes something on it
// keeps a Mark of that: this is all there is to know about what a power failure may take.
//
// Two things follow from how systems sync. One sync of the whole makes every Mark durable
// that was set before it began, so that ten thousand files cost as much as one. And a sync
// that failed is final: the system may have dropped the bytes, so no later one is tried.
type Disk struct {
	FS
	volume Volume // nil if it cannot be synced as a whole.
	// begun counts the syncs of the whole that have begun, plus one; changes carry it.
	begun atomic.Int64
	// durable: changes that carry less are on disk.
	durable atomic.Int64
	failure atomic.Pointer[error]
}

// NewDisk gives fsys as a Disk: itself if it is one, else one that is synced piece by piece.
func NewDisk(fsys FS) *Disk {
	if d, ok := fsys.(*Disk); ok {
		return d
	}
	d := &Disk{FS: fsys}
	d.begun.Store(1)
	return d
}

// OpenDisk returns the file system that holds dir. It stays open, since the system tells of
// a failed write-back only those who were there when it happened.
func OpenDisk(fsys FS, dir string) (*Disk, error) {
	d := NewDisk(fsys)
	volume, err := fsys.OpenVolume(dir)
	if errors.Is(err, errors.ErrUnsupported) {
		return d, nil
	}
	d.volume = volume
	return d, err
}

// Whole reports whether Sync works.
func (d *Disk) Whole() bool { return d.volume != nil }

// PreferWhole reports whether Sync costs less than to sync that many things on their own.
func (d *Disk) PreferWhole(n int) bool { return d.volume != nil && n >= wholeFrom }

// wholeFrom is from how many things on that is so.
const wholeFrom = 64

// Sync makes everything durable that was done before, on the whole file system.
func (d *Disk) Sync() error {
	if err := d.err(); err != nil {
		return err
	}
	began := d.begun.Add(1)
	if err := d.note(d.volume.Sync()); err != nil {
		return err
	}
	for {
		durable := d.durable.Load()
		if durable >= began || d.durable.CompareAndSwap(durable, began) {
			return nil
		}
	}
}

// Close returns the file system back.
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

// note remembers the first sync that failed for good.
func (d *Disk) note(err error) error {
	if err != nil && !Heals(err) && !errors.Is(err, fs.ErrNotExist) {
		d.failure.CompareAndSwap(nil, &err)
	}
	return err
}

// Values of Mark.at besides the number of the sync of the whole that was begun last.
const (
	unknown int64 = 0
	clean   int64 = -1
)

// Mark says whether one thing is durable: the bytes of a file, or the names in a directory.
// The zero Mark is that of a thing from before the Disk was opened, of which nobody knows: the
// first Sync sees to it, or that of the whole. Whatever is new must be Changed. It is safe for
// concurrent use.
type Mark struct {
	mu sync.Mutex // Held during a sync: whoever comes meanwhile waits for its result.
	at atomic.Int64
}

// Changed is called after each change, before anybody is told of it.
func (m *Mark) Changed(d *Disk) { m.at.Store(d.begun.Load()) }

// Lost reports whether something could be lost without a word if the file were closed now:
// there were changes since the last sync, and none has failed yet.
func (m *Mark) Lost(d *Disk) bool {
	at := m.at.Load()
	return at > unknown && at >= d.durable.Load() && d.err() == nil
}

// Sync makes the thing durable with sync, unless it is. After an error that heals it can be
// called again.
func (m *Mark) Sync(d *Disk, sync func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := d.err(); err != nil {
		return err
	}
	at := m.at.Swap(clean) // What changes while sync runs may need another one.
	if at < d.durable.Load() {
		return nil
	}
	err := d.note(sync())
	if err != nil {
		m.at.CompareAndSwap(clean, at)
	}
	return err
}
