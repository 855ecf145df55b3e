package segment

import (
	"errors"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"

	"moldau.dev/moldau/internal/base/vfs"
)

// DefaultMaxOpen is the default limit of Handles. It is well below common file descriptor limits, and well above the
// typical number of files in active use.
const DefaultMaxOpen = 4096

// Handles limits the number of open segment files on a node. Above the limit it closes the least recently used file
// that is not in use, using the clock (second-chance) algorithm.
//
// The operating system reports a failed write-back only to descriptors that are open at the time. If a file is closed
// with unsynced data, Handles therefore makes it durable by syncing the whole file system, which reports all such
// failures. If that is not supported, the file is synced before it is closed.
type Handles struct {
	max int

	// mu guards the fields below. While it is held, no other lock may be acquired, except handle.mu with TryLock.
	mu    sync.Mutex
	files []*handle // files holds the open files.
	hand  int       // hand is the index of the open file that the clock (second-chance) eviction examines next.
}

// NewHandles returns a Handles with the given limit of open files, or DefaultMaxOpen if limit is not positive.
func NewHandles(limit int) *Handles {
	if limit <= 0 {
		limit = DefaultMaxOpen
	}
	return &Handles{max: limit}
}

// NumOpen returns the number of files that are currently open.
func (hs *Handles) NumOpen() int {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return len(hs.files)
}

// handle is one segment file that is opened on demand. Taking a reference to an open file (pinning it) needs no lock.
type handle struct {
	// pins is the file's reference count. It is 0 if the file is closed, and otherwise 1 plus the number of users.
	pins atomic.Int32
	// recent indicates that the file was used since the clock (second-chance) eviction of open files last examined it.
	recent atomic.Bool
	// discarded indicates that the file is deleted and that its last user must close it.
	discarded atomic.Bool
	// bytes tracks whether the file has unsynced writes. closedEarly tracks whether the file was closed before they
	// were synced, in which case only a sync of the whole file system makes them durable.
	bytes, closedEarly vfs.Mark
	// derived is true if the file is an offset index, a time index or a cache. Such a file can be rebuilt, so it may be
	// closed without an fsync, even though a write-back error could then go unnoticed.
	derived bool

	mu      sync.Mutex // mu guards opening and closing the file.
	retired bool       // retired prevents the file from being opened again.
	file    vfs.File   // file is the open file. It is set while the reference count (pins) is positive.
	disk    *vfs.Disk  // disk is the disk that holds the open file. It is set when the file is opened.
	slot    int        // slot is the index in Handles.files while the file is open. It is guarded by Handles.mu.
}

// pin returns the file if it is open, and keeps it open until the caller calls unpin.
func (h *handle) pin() (vfs.File, bool) {
	for {
		n := h.pins.Load()
		if n == 0 {
			return nil, false
		}
		if h.pins.CompareAndSwap(n, n+1) {
			if !h.recent.Load() {
				h.recent.Store(true)
			}
			return h.file, true
		}
	}
}

func (hs *Handles) unpin(h *handle) {
	if h.pins.Add(-1) == 1 && h.discarded.Load() {
		_ = hs.close(h) // The file is deleted, so a close error loses no data.
	}
}

// open returns the file and keeps it open until the caller calls unpin. If the file is closed, open opens it with
// os.O_RDWR and the additional flag.
func (hs *Handles) open(h *handle, disk *vfs.Disk, path func() string, flag int) (vfs.File, error) {
	if f, ok := h.pin(); ok {
		return f, nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if f, ok := h.pin(); ok {
		return f, nil
	}
	if h.retired {
		return nil, ErrRetired
	}
	f, err := disk.OpenFile(path(), os.O_RDWR|flag, filePerm)
	if err != nil && vfs.Classify(err) == vfs.TryAgain {
		hs.CloseHalf()
		f, err = disk.OpenFile(path(), os.O_RDWR|flag, filePerm)
	}
	if err != nil {
		return nil, err
	}
	h.file = f
	h.disk = disk
	h.discarded.Store(false)
	h.recent.Store(true)
	hs.mu.Lock()
	h.slot = len(hs.files)
	hs.files = append(hs.files, h)
	h.pins.Store(2)
	over := len(hs.files) > hs.max
	hs.mu.Unlock()
	if over {
		hs.shrink(hs.max)
	}
	return f, nil
}

// filePerm is the permission mode of new files before the umask is applied, as in Kafka.
const filePerm fs.FileMode = 0o644

// CloseHalf closes half of the open files. It is used when the process runs out of file descriptors.
func (hs *Handles) CloseHalf() { hs.shrink(hs.NumOpen() / 2) }

// shrink closes idle files until no more than limit are open, or all that
// remain are in use.
func (hs *Handles) shrink(limit int) {
	var idle []*handle
	hs.mu.Lock()
	for steps := 2 * len(hs.files); steps > 0 && len(hs.files)-len(idle) > limit; steps-- {
		hs.hand %= len(hs.files)
		h := hs.files[hs.hand]
		hs.hand++
		if h.pickIdle() {
			idle = append(idle, h)
		}
	}
	hs.mu.Unlock()
	hs.closePicked(idle)
}

// CloseAll closes every file that is not in use.
func (hs *Handles) CloseAll() {
	hs.CloseIdle()
	hs.CloseIdle()
}

// CloseIdle closes the files that have not been used since the previous call.
func (hs *Handles) CloseIdle() {
	var idle []*handle
	hs.mu.Lock()
	for _, h := range hs.files {
		if h.pickIdle() {
			idle = append(idle, h)
		}
	}
	hs.mu.Unlock()
	hs.closePicked(idle)
}

// pickIdle reports whether the file can be evicted from the cache of open files. That is the case if it is not in use
// and has not been used since the previous call. When it returns true, it has incremented the reference count, which
// the caller must decrement before closing the file.
func (h *handle) pickIdle() bool { return !h.recent.Swap(false) && h.pins.CompareAndSwap(1, 2) }

func (hs *Handles) closePicked(idle []*handle) {
	for _, h := range idle {
		h.pins.Add(-1)
		// The error can be ignored, because vfs.Disk stores the error of a failed sync and returns it from later syncs.
		_ = hs.close(h)
	}
}

// sync fsyncs the file. The caller must keep the file open during the call. Call sync only through h.bytes.Sync, which
// records whether the file's data is on disk.
func (h *handle) sync() error {
	if h.closedEarly.IsDirty(h.disk) {
		return h.disk.Sync()
	}
	return h.file.Sync()
}

// close closes the file unless it is in use. In that case it is closed later, by eviction or by CloseIdle.
func (hs *Handles) close(h *handle) error {
	f, unsynced := hs.detach(h)
	if unsynced {
		err := h.bytes.Sync(h.disk, h.sync)
		h.pins.Add(-1)
		if err != nil {
			return err
		}
		f, _ = hs.detach(h)
	}
	if f == nil {
		return nil
	}
	return f.Close()
}

// detach removes the open file from h and returns it, so that the caller can close it. It returns nil if the file is in
// use.
//
// If the file needs an fsync before it is closed, detach leaves it in h and returns unsynced = true. The caller then
// holds a reference to the file.
func (hs *Handles) detach(h *handle) (f vfs.File, unsynced bool) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if !h.mu.TryLock() {
		return nil, false // Leave the file open, because another goroutine holds its lock to open it.
	}
	defer h.mu.Unlock()
	if !h.pins.CompareAndSwap(1, 0) {
		return nil, false
	}
	if h.bytes.IsDirty(h.disk) && !h.derived && !h.discarded.Load() {
		if !h.disk.CanSyncAll() {
			h.pins.Store(2)
			return nil, true
		}
		h.closedEarly.Changed(h.disk)
	}
	f = h.file
	h.file = nil
	last := len(hs.files) - 1
	hs.files[h.slot] = hs.files[last]
	hs.files[h.slot].slot = h.slot
	hs.files[last] = nil
	hs.files = hs.files[:last]
	return f, false
}

// readError adds the file name to an error from ReadAt. Errors from the operating system and from package vfs already
// have it, but io.EOF does not.
func readError(f vfs.File, err error) error {
	if path := (*fs.PathError)(nil); err == nil || errors.As(err, &path) {
		return err
	}
	return &fs.PathError{Op: "read", Path: f.Name(), Err: err}
}

// discard closes a deleted file, either immediately or when its last user unpins it.
func (hs *Handles) discard(h *handle) {
	h.discarded.Store(true)
	_ = hs.close(h) // The file is deleted, so a close error loses no data.
}
