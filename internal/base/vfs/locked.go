package vfs

import (
	"errors"
	"io/fs"
	"os"
)

// IsLocked reports whether a process holds the exclusive lock on the named file. It neither creates the file nor
// acquires the lock. It returns false on platforms that cannot query locks.
func IsLocked(name string) (bool, error) {
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = f.Close() }() // The file was only read, so the error does not matter.
	return isLocked(f)
}
