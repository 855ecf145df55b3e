package vfs

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
)

// Default is the operating system's file system.
var Default FS = osFS{}

// ErrLocked is returned by Lock if the file is already locked, either by another process or by this one.
var ErrLocked = errors.New("locked by another process")

type osFS struct{}

func (osFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := openFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (osFS) Remove(name string) error                     { return os.Remove(name) }
func (osFS) RemoveAll(name string) error                  { return os.RemoveAll(name) }
func (osFS) Rename(oldName, newName string) error         { return os.Rename(oldName, newName) }
func (osFS) MkdirAll(name string, perm fs.FileMode) error { return os.MkdirAll(name, perm) }
func (osFS) ReadDir(name string) ([]fs.DirEntry, error)   { return os.ReadDir(name) }
func (osFS) Stat(name string) (fs.FileInfo, error)        { return os.Stat(name) }
func (osFS) SyncDir(name string) error                    { return syncDir(name) }
func (osFS) DiskUsage(name string) (int64, int64, error)  { return diskUsage(name) }
func (osFS) OpenVolume(name string) (Volume, error)       { return openVolume(name) }
func (osFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return nil, err
	}
	if err := lockFile(f); err != nil {
		_ = f.Close() // Nothing was written, so the error from Close does not matter.
		return nil, &fs.PathError{Op: "lock", Path: name, Err: err}
	}
	return lockedFile{f}, nil
}

// lockedFile is a file that holds a lock.
type lockedFile struct{ *os.File }

// Close releases the lock before it closes the file. Closing alone would not release it while this process starts a
// child, because the child has a copy of the descriptor until it calls exec.
func (f lockedFile) Close() error {
	_ = unlockFile(f.File) // After a failure, closing the last descriptor still releases the lock.
	return f.File.Close()
}

func (f osFS) RenameNoReplace(oldName, newName string) error {
	return renameNoReplace(f, oldName, newName)
}

func (osFS) Link(oldName, newName string) error     { return os.Link(oldName, newName) }
func (osFS) Lstat(name string) (fs.FileInfo, error) { return os.Lstat(name) }

// linker has the methods that osFS and os.Root share for renaming a file.
type linker interface {
	Link(oldName, newName string) error
	Lstat(name string) (fs.FileInfo, error)
	Rename(oldName, newName string) error
	Remove(name string) error
}

// renameNoReplace uses a hard link, because that is atomic also between the clients of an NFS server. On a file system
// without hard links it checks first and then renames, so it can replace a file that was created in between.
func renameNoReplace(l linker, oldName, newName string) error {
	err := l.Link(oldName, newName)
	if err == nil {
		if err := l.Remove(oldName); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	if !errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, fs.ErrPermission) {
		return err
	}
	if _, err = l.Lstat(newName); errors.Is(err, fs.ErrNotExist) {
		return l.Rename(oldName, newName)
	}
	return &os.LinkError{Op: "rename", Old: oldName, New: newName, Err: cmp.Or(err, fs.ErrExist)}
}

// osFile extends os.File with the platform's sync and preallocation calls.
type osFile struct{ *os.File }

func (f osFile) OSFile() *os.File { return f.File }

func (f osFile) Size() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (f osFile) Sync() error {
	if err := f.control(datasync); err != nil {
		return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
	}
	return nil
}

func (f osFile) Preallocate(position, size int64) error {
	if size <= 0 {
		return nil
	}
	err := f.control(func(fd uintptr) error { return preallocate(fd, position, size) })
	if err != nil && !isUnsupported(err) {
		return &fs.PathError{Op: "preallocate", Path: f.Name(), Err: err}
	}
	return nil
}

// control calls op with the file descriptor, which stays open until op returns even if Close is called concurrently.
func (f osFile) control(op func(fd uintptr) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var opErr error
	if err := raw.Control(func(fd uintptr) { opErr = op(fd) }); err != nil {
		return err
	}
	return opErr
}
