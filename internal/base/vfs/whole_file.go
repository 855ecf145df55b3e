package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// tmpSuffix marks a temporary file that has not yet been renamed to its final name. A crash may leave such a file
// behind, and the next write of the same file overwrites it.
const tmpSuffix = ".tmp"

// ReadFile reads a whole file.
func ReadFile(fsys FS, name string) ([]byte, error) {
	f, err := fsys.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // The file was only read, so the error does not matter.
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	data := make([]byte, size)
	n, err := f.ReadAt(data, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return data[:n], nil
}

// WriteFile creates or overwrites a file in place without syncing it. After a crash the file may be missing, empty or
// torn, so readers must be able to detect that.
func WriteFile(fsys FS, name string, data []byte) error {
	return writeFile(fsys, name, data, false)
}

// WriteFileAtomic replaces a file so that a crash leaves either the old or the
// new content: it writes name.tmp, syncs it, renames it and syncs the directory.
// The new content is durable when it returns nil.
func WriteFileAtomic(fsys FS, name string, data []byte) error {
	if err := writeFile(fsys, name+tmpSuffix, data, true); err != nil {
		return err
	}
	if err := RenameTemp(fsys, name); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(name))
}

// WriteTemp writes data to name.tmp without syncing it. WriteTemp followed by a sync and RenameTemp is equivalent to
// WriteFileAtomic, but lets the caller sync many files at once.
func WriteTemp(fsys FS, name string, data []byte) error {
	return writeFile(fsys, name+tmpSuffix, data, false)
}

// RenameTemp renames the file that WriteTemp wrote to name. The caller must have synced that file.
func RenameTemp(fsys FS, name string) error { return fsys.Rename(name+tmpSuffix, name) }

func writeFile(fsys FS, name string, data []byte, sync bool) error {
	f, err := fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil && sync {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return err
}

// SyncFile makes the content of the named file durable. It succeeds if the file does not exist.
func SyncFile(fsys FS, name string) error {
	f, err := fsys.OpenFile(name, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	err = f.Sync()
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return err
}

// RemoveIfExists removes a file. It succeeds if the file does not exist.
func RemoveIfExists(fsys FS, name string) error {
	if err := fsys.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Exists reports whether a file or directory exists. It returns any error other than fs.ErrNotExist.
func Exists(fsys FS, name string) (bool, error) {
	_, err := fsys.Stat(name)
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	default:
		return false, fmt.Errorf("look for %s: %w", name, err)
	}
}

// IsDir reports whether an entry of dir is a directory or a symbolic link to one. It returns false for a dangling link.
func IsDir(fsys FS, dir string, entry fs.DirEntry) bool {
	if entry.Type()&fs.ModeSymlink == 0 {
		return entry.IsDir()
	}
	info, err := fsys.Stat(filepath.Join(dir, entry.Name()))
	return err == nil && info.IsDir()
}
