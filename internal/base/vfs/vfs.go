// Package vfs abstracts the file system. The broker accesses all files through an [FS], so that tests can simulate
// crashes, torn writes and failed operations.
//
// [Default] is the operating system's file system. Package memfs is an in-memory file system that can simulate crashes,
// and package faultfs injects errors into any other FS. Files are read and written only at explicit positions, so there
// is no shared file offset.
//
// Moldau makes these assumptions about a disk:
//
//   - After a successful Sync, the file's content and size are durable.
//   - After a successful SyncDir, the directory's entries are durable.
//   - A rename is atomic.
//   - Changes that are not synced may be lost or torn, in any order.
package vfs

import (
	"io"
	"io/fs"
	"os"
)

// FS is a file system. All names are paths in the operating system's syntax.
type FS interface {
	// OpenFile opens a file with the flags of package os.
	OpenFile(name string, flag int, perm fs.FileMode) (File, error)
	Remove(name string) error
	// RemoveAll removes a directory tree. It succeeds if the path does not exist.
	RemoveAll(name string) error
	// Rename replaces newName if it exists. The rename is durable after SyncDir has been called on both parent
	// directories.
	Rename(oldName, newName string) error
	// RenameNoReplace renames a file, and fails with fs.ErrExist if newName exists. A crash may leave both names.
	RenameNoReplace(oldName, newName string) error
	MkdirAll(name string, perm fs.FileMode) error
	// ReadDir lists a directory sorted by name.
	ReadDir(name string) ([]fs.DirEntry, error)
	Stat(name string) (fs.FileInfo, error)
	// SyncDir makes creations, renames and removals in the directory durable.
	SyncDir(name string) error
	// Lock acquires an exclusive lock on the named file without blocking, and creates the file if necessary. It returns
	// ErrLocked if the lock is already held.
	Lock(name string) (io.Closer, error)
	// OpenVolume opens the file system that contains the named directory. It returns errors.ErrUnsupported if the
	// platform cannot sync an entire file system or does not report errors when it does.
	OpenVolume(name string) (Volume, error)
	// DiskUsage returns the total and usable bytes of the file system that holds name.
	DiskUsage(name string) (total, usable int64, err error)
}

// Volume is a handle for syncing an entire file system.
type Volume interface {
	// Sync makes all changes on the file system durable. It also reports write-back errors since the previous call,
	// including those of other processes.
	Sync() error
	io.Closer
}

// File is an open file. All methods but Close may be called concurrently.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes the file's content and size durable (fdatasync).
	Sync() error
	// Truncate changes the size of the file.
	Truncate(size int64) error
	// Preallocate reserves disk space for [position, position+size) without changing the file's size. It returns nil if
	// the file system does not support preallocation.
	Preallocate(position, size int64) error
	// Size returns the current size in bytes.
	Size() (int64, error)
	// OSFile returns the operating system's file for sendfile, or nil.
	OSFile() *os.File
	Name() string
}
