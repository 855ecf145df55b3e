package segment

import (
	"errors"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"

	"moldau.dev/moldau/internal/base/vfs"
)

// DefaultMaxOpen is the usual bound of Handles: far below the limit of file
// descriptors that even a modest system grants, and far above what is hot.
const DefaultMaxOpen = 4096

// Handles bounds the open files of all segments of a node. Beyond the bound
// the file that was not used for longest is closed (second-chance clock), but none
// that is pinned.
//
// A system tells of a failed write-back only those who have the file open then. So a file
// that is closed before its bytes were synced is made durable by a sync of the whole disk,
// which hears of all of them; where there is none, it is synced before it is closed.
type Handles struct {
	max int

	mu    sync.Mutex // Guards the fields below; leaf lock but for the handle's own, which is only tried.
	files []*handle  // Those that are open.
	hand  int        // The file that the clock's hand looks at next.
}

// NewHandles bounds open files by max, or DefaultMaxOpen if max is not positive.
func NewHandles(limit int) *Handles {
	if limit <= 0 {
		limit = DefaultMaxOpen
	}
	return &Handles{max: limit}
}

// Open returns the number of files that are open now.
func (hs *Handles) Open() int {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	return len(hs.files)
}

// handle is one file that is opened on demand. Pinning an open file takes no
// lock.
type handle struct {
	// pins is 0 when the file is closed, else 1 plus the number of users.
	pins atomic.Int32
	// recent says that the file was used since the clock's hand passed.
	recent atomic.Bool
	// doomed says that the last user closes the file: it has been deleted.
	doomed atomic.Bool
	// bytes says whether the content is durable. closedEarly is changed when the file is
	// closed before it is.
	bytes, closedEarly vfs.Mark
	// derived says that the content can be built again, so that it does not matter much
	// whether an error of its write-back is noticed.
	derived bool

	mu      sync.Mutex // Guards opening and closing.
	retired bool       // It is not opened again.
	file    vfs.File   // Set while pins > 0.
	disk    *vfs.Disk  // As file.
	slot    int        // Place in Handles.files while it is open; guarded by Handles.mu.
}

// pin returns the open file if there is one. unpin must follow.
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
	if h.pins.Add(-1) == 1 && h.doomed.Load() {
		_ = hs.close(h) // The file is deleted: nothing is left to lose.
	}
}

// open pins the file, opening it if need be with os.O_RDWR and the extra flag.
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
		return nil, errReplaced
	}
	f, err := disk.OpenFile(path(), os.O_RDWR|flag, filePerm)
	if err != nil && vfs.Classify(err) == vfs.TryAgain {
		hs.Relieve()
		f, err = disk.OpenFile(path(), os.O_RDWR|flag, filePerm)
	}
	if err != nil {
		return nil, err
	}
	h.file, h.disk = f, disk
	h.doomed.Store(false)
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

// filePerm is the mode of the files we create, as Kafka's before the umask.
const filePerm fs.FileMode = 0o644

// Relieve closes half of the files that are open, for when the system gives no more
// descriptors.
func (hs *Handles) Relieve() { hs.shrink(hs.Open() / 2) }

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

// CloseAll closes every file that nobody uses.
func (hs *Handles) CloseAll() {
	hs.CloseIdle()
	hs.CloseIdle()
}

// CloseIdle closes the files that nobody used since it was called before.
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

// pickIdle pins a file that nobody uses, or has used since the last look.
func (h *handle) pickIdle() bool { return !h.recent.Swap(false) && h.pins.CompareAndSwap(1, 2) }

func (hs *Handles) closePicked(idle []*handle) {
	for _, h := range idle {
		h.pins.Add(-1)
		_ = hs.close(h) // The disk remembers a sync that failed.
	}
}

// sync makes the file durable, which must be pinned. It is called by way of bytes.Sync.
func (h *handle) sync() error {
	if h.closedEarly.Lost(h.disk) {
		return h.disk.Sync()
	}
	return h.file.Sync()
}

// close closes the file unless it is in use; then the clock does later, or CloseIdle.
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

// detach takes the file out of the handle if nobody uses it. unsynced says that it must
// be synced before, for which it is pinned.
func (hs *Handles) detach(h *handle) (f vfs.File, unsynced bool) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if !h.mu.TryLock() {
		return nil, false // It is being opened.
	}
	defer h.mu.Unlock()
	if !h.pins.CompareAndSwap(1, 0) {
		return nil, false
	}
	if h.bytes.Lost(h.disk) && !h.derived && !h.doomed.Load() {
		if !h.disk.Whole() {
			h.pins.Store(2)
			return nil, true
		}
		h.closedEarly.Changed(h.disk)
	}
	f, h.file = h.file, nil
	last := len(hs.files) - 1
	hs.files[h.slot] = hs.files[last]
	hs.files[h.slot].slot = h.slot
	hs.files[last] = nil
	hs.files = hs.files[:last]
	return f, false
}

// readError names the file of an error of ReadAt. Errors of the system name the operation and
// the file themselves, as those of all of vfs do; the end of a file does not.
func readError(f vfs.File, err error) error {
	if path := (*fs.PathError)(nil); err == nil || errors.As(err, &path) {
		return err
	}
	return &fs.PathError{Op: "read", Path: f.Name(), Err: err}
}

// discard closes the file now or when its last user is done.
func (hs *Handles) discard(h *handle) {
	h.doomed.Store(true)
	_ = hs.close(h) // The file is deleted: nothing is left to lose.
}
