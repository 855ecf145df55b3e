package memfs

import (
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/base/vfs"
)

// unlimited is the total size that DiskUsage reports for a file system without a capacity limit.
const unlimited = int64(1) << 50

// FS is an in-memory file system. It is safe for concurrent use.
type FS struct {
	// mu guards the fields below and all nodes.
	mu   sync.RWMutex
	root *node
	// pending lists the directory changes that are not fully synced, oldest first.
	pending []*change
	// capacity is the size of the file system in blocks, and used is the number of blocks allocated to files.
	capacity, used int64
	// maxOpen is the limit on open files, and open is their current number.
	maxOpen, open int
}

var _ vfs.FS = (*FS)(nil)

// New returns an empty file system with no capacity limit.
func New() *FS {
	root := newDir()
	root.links = 1
	return &FS{root: root, capacity: math.MaxInt64, maxOpen: math.MaxInt}
}

func newDir() *node {
	return &node{modTime: time.Now(), names: map[string]*node{}, syncedNames: map[string]*node{}}
}

// SetCapacity limits the file system to the given number of bytes, rounded up to 4 KiB blocks. A negative value removes
// the limit. If the limit is below the current usage, files cannot grow until enough data is removed.
func (f *FS) SetCapacity(bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.capacity = math.MaxInt64
	if bytes >= 0 {
		f.capacity = int64(blocksFor(bytes))
	}
}

// SetMaxOpen limits the number of open files, like ulimit -n. Operations that need another descriptor then fail with
// EMFILE.
func (f *FS) SetMaxOpen(n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.maxOpen = n
}

// reserve allocates blocks so that the file n can grow to size bytes. It returns size, or a smaller size if the file
// system is full.
func (f *FS) reserve(n *node, size int64) int64 {
	missing := int64(blocksFor(size) - n.reserved)
	if missing > 0 {
		missing = max(0, min(missing, f.capacity-f.used))
		n.reserved += int(missing)
		f.used += missing
	}
	return min(size, int64(n.reserved)*blockSize)
}

// release frees the blocks that are allocated to the file n beyond its first size bytes.
func (f *FS) release(n *node, size int64) {
	if excess := n.reserved - blocksFor(size); excess > 0 {
		n.reserved -= excess
		f.used -= int64(excess)
	}
}

// freeIfUnreferenced frees the blocks of a node that has no directory entries and no open handles.
func (f *FS) freeIfUnreferenced(n *node) {
	if n.links == 0 && n.handles == 0 {
		f.release(n, 0)
	}
}

func pathError(op, name string, err error) error { return &fs.PathError{Op: op, Path: name, Err: err} }

// split returns the elements of a path, relative to the root.
func split(name string) []string {
	clean := path.Clean("/" + strings.TrimPrefix(filepath.ToSlash(name), filepath.VolumeName(name)))
	if clean == "/" {
		return nil
	}
	return strings.Split(clean[1:], "/")
}

// walk returns the node at the given path elements.
func (f *FS) walk(parts []string) (*node, error) {
	n := f.root
	for _, part := range parts {
		if !n.isDir() {
			return nil, syscall.ENOTDIR
		}
		next := n.names[part]
		if next == nil {
			return nil, fs.ErrNotExist
		}
		n = next
	}
	return n, nil
}

func (f *FS) find(name string) (*node, error) { return f.walk(split(name)) }

// parent returns the parent directory and the last element of a path. The last element need not exist.
func (f *FS) parent(name string) (dir *node, base string, err error) {
	parts := split(name)
	if len(parts) == 0 {
		return nil, "", syscall.EINVAL
	}
	dir, err = f.walk(parts[:len(parts)-1])
	if err == nil && !dir.isDir() {
		err = syscall.ENOTDIR
	}
	return dir, parts[len(parts)-1], err
}

// OpenFile opens, or creates, a file. Directories cannot be opened.
func (f *FS) OpenFile(name string, flag int, _ fs.FileMode) (vfs.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if flag&os.O_APPEND != 0 {
		// Appending is not supported, because files are written only at explicit positions.
		return nil, pathError("open", name, syscall.EINVAL)
	}
	if f.open >= f.maxOpen {
		return nil, pathError("open", name, syscall.EMFILE)
	}
	n, err := f.openNode(name, flag)
	if err != nil {
		return nil, pathError("open", name, err)
	}
	n.handles++
	f.open++
	return &file{fsys: f, node: n, name: name, flag: flag, readOnly: flag&(os.O_WRONLY|os.O_RDWR) == 0}, nil
}

func (f *FS) openNode(name string, flag int) (*node, error) {
	dir, base, err := f.parent(name)
	if err != nil {
		return nil, err
	}
	n := dir.names[base]
	switch {
	case n == nil && flag&os.O_CREATE == 0:
		return nil, fs.ErrNotExist
	case n == nil:
		n = &node{modTime: time.Now()}
		f.apply(&change{edits: []edit{{dir: dir, name: base, to: n}}})
	case n.isDir():
		return nil, syscall.EISDIR
	case flag&os.O_CREATE != 0 && flag&os.O_EXCL != 0:
		return nil, fs.ErrExist
	case flag&os.O_TRUNC != 0 && n.size > 0:
		n.truncate(0)
		f.release(n, 0)
		n.modTime = time.Now()
	}
	return n, nil
}

// Remove removes a file or an empty directory.
func (f *FS) Remove(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	dir, base, err := f.parent(name)
	if err != nil {
		return pathError("remove", name, err)
	}
	n := dir.names[base]
	switch {
	case n == nil:
		return pathError("remove", name, fs.ErrNotExist)
	case len(n.names) > 0:
		return pathError("remove", name, syscall.ENOTEMPTY)
	}
	f.apply(&change{edits: []edit{{dir: dir, name: base, from: n}}})
	return nil
}

// RemoveAll removes a directory tree, children first. It succeeds if the path does not exist.
func (f *FS) RemoveAll(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	dir, base, err := f.parent(name)
	if err != nil || dir.names[base] == nil {
		return nil
	}
	f.removeTree(dir, base)
	return nil
}

func (f *FS) removeTree(dir *node, base string) {
	n := dir.names[base]
	for _, name := range sorts.SortedKeys(n.names) {
		f.removeTree(n, name)
	}
	f.apply(&change{edits: []edit{{dir: dir, name: base, from: n}}})
}

// Rename moves a file or directory, replacing a file or an empty directory.
func (f *FS) Rename(oldName, newName string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.rename(oldName, newName); err != nil {
		return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: err}
	}
	return nil
}

// RenameNoReplace moves a file, unless newName exists.
func (f *FS) RenameNoReplace(oldName, newName string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	err := fs.ErrExist
	if _, missing := f.find(newName); missing != nil {
		err = f.rename(oldName, newName)
	}
	if err != nil {
		return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: err}
	}
	return nil
}

func (f *FS) rename(oldName, newName string) error {
	oldDir, oldBase, err := f.parent(oldName)
	if err != nil {
		return err
	}
	newDir, newBase, err := f.parent(newName)
	if err != nil {
		return err
	}
	n, replaced := oldDir.names[oldBase], newDir.names[newBase]
	switch {
	case n == nil:
		return fs.ErrNotExist
	case n == replaced:
		return nil
	case n.contains(newDir):
		return syscall.EINVAL
	case replaced == nil:
	case replaced.isDir() && !n.isDir():
		return syscall.EISDIR
	case !replaced.isDir() && n.isDir():
		return syscall.ENOTDIR
	case len(replaced.names) > 0:
		return syscall.ENOTEMPTY
	}
	f.apply(&change{edits: []edit{
		{dir: oldDir, name: oldBase, from: n},
		{dir: newDir, name: newBase, from: replaced, to: n},
	}})
	return nil
}

// contains reports whether dir is n or a descendant of n in the directory tree.
func (n *node) contains(dir *node) bool {
	if n == dir {
		return true
	}
	for _, child := range n.names {
		if child.contains(dir) {
			return true
		}
	}
	return false
}

// MkdirAll creates a directory and any missing parents.
func (f *FS) MkdirAll(name string, _ fs.FileMode) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	dir := f.root
	for _, part := range split(name) {
		next := dir.names[part]
		if next == nil {
			next = newDir()
			f.apply(&change{edits: []edit{{dir: dir, name: part, to: next}}})
		}
		if !next.isDir() {
			return pathError("mkdir", name, syscall.ENOTDIR)
		}
		dir = next
	}
	return nil
}

// ReadDir lists a directory sorted by name.
func (f *FS) ReadDir(name string) ([]fs.DirEntry, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	dir, err := f.find(name)
	if err == nil && !dir.isDir() {
		err = syscall.ENOTDIR
	}
	if f.open >= f.maxOpen {
		err = syscall.EMFILE
	}
	if err != nil {
		return nil, pathError("open", name, err)
	}
	entries := make([]fs.DirEntry, 0, len(dir.names))
	for _, base := range sorts.SortedKeys(dir.names) {
		entries = append(entries, fs.FileInfoToDirEntry(newInfo(base, dir.names[base])))
	}
	return entries, nil
}

// Stat describes a file or directory.
func (f *FS) Stat(name string) (fs.FileInfo, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	n, err := f.find(name)
	if err != nil {
		return nil, pathError("stat", name, err)
	}
	return newInfo(filepath.Base(name), n), nil
}

// Lock acquires an exclusive lock on a file, and creates the file if necessary.
func (f *FS) Lock(name string) (io.Closer, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.openNode(name, os.O_RDWR|os.O_CREATE)
	if err == nil && n.locked {
		err = vfs.ErrLocked
	}
	if err != nil {
		return nil, pathError("lock", name, err)
	}
	n.locked = true
	n.handles++
	f.open++
	return &lock{file: file{fsys: f, node: n, name: name}}, nil
}

type lock struct{ file file }

func (l *lock) Close() error {
	if err := l.file.Close(); err != nil {
		return err
	}
	l.file.fsys.mu.Lock()
	defer l.file.fsys.mu.Unlock()
	l.file.node.locked = false
	return nil
}

// DiskUsage returns the capacity and the free space in bytes.
func (f *FS) DiskUsage(name string) (total, usable int64, err error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if _, err := f.find(name); err != nil {
		return 0, 0, pathError("statfs", name, err)
	}
	if f.capacity == math.MaxInt64 {
		return unlimited, unlimited - f.used*blockSize, nil
	}
	return f.capacity * blockSize, max(0, f.capacity-f.used) * blockSize, nil
}

// info is an fs.FileInfo that holds a snapshot of a node's attributes.
type info struct {
	name    string
	size    int64
	dir     bool
	modTime time.Time
}

func newInfo(name string, n *node) info {
	return info{name: name, size: n.size, dir: n.isDir(), modTime: n.modTime}
}

func (i info) Name() string       { return i.name }
func (i info) Size() int64        { return i.size }
func (i info) ModTime() time.Time { return i.modTime }
func (i info) IsDir() bool        { return i.dir }
func (i info) Sys() any           { return nil }

func (i info) Mode() fs.FileMode {
	if i.dir {
		return fs.ModeDir | 0o755
	}
	return 0o644
}
