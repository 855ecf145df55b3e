package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

func datasync(fd uintptr) error {
	return retry(func() error { return unix.Fdatasync(int(fd)) })
}

func preallocate(fd uintptr, position, size int64) error {
	return retry(func() error { return unix.Fallocate(int(fd), unix.FALLOC_FL_KEEP_SIZE, position, size) })
}

// lockFile takes a lock that belongs to the open file, so that it holds against
// this process too, and that conflicts with the record locks Java takes: Apache
// Kafka and we keep each other out of a log directory.
func lockFile(f *os.File) error {
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	err := retry(func() error { return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &lock) })
	switch {
	case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EACCES):
		return ErrLocked
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENOSYS):
		return flock(f) // Emulated kernels without such locks.
	default:
		return err
	}
}

func blockSize(s *unix.Statfs_t) int64 {
	if s.Frsize > 0 {
		return int64(s.Frsize)
	}
	return int64(s.Bsize)
}

// volume is a directory of the file system.
type volume struct{ folder *os.File }

func openVolume(name string) (Volume, error) {
	if !syncfsTellsErrors() {
		return nil, errors.ErrUnsupported
	}
	folder, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	return volume{folder}, nil
}

// syncfsTellsErrors: before Linux 5.8 it says that all is well whatever the disk says.
func syncfsTellsErrors() bool {
	var name unix.Utsname
	if unix.Uname(&name) != nil {
		return false
	}
	var major, minor int
	if n, _ := fmt.Sscanf(unix.ByteSliceToString(name.Release[:]), "%d.%d", &major, &minor); n != 2 {
		return false
	}
	return major > 5 || major == 5 && minor >= 8
}

func (v volume) Sync() error {
	if err := (osFile{v.folder}).control(func(fd uintptr) error { return unix.Syncfs(int(fd)) }); err != nil {
		return &fs.PathError{Op: "sync", Path: v.folder.Name(), Err: err}
	}
	return nil
}

func (v volume) Close() error { return v.folder.Close() }
