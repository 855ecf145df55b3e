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

// lockFile acquires an open file description lock, which also excludes other locks in this process. It conflicts with
// the record locks that Java uses, so Apache Kafka and Moldau cannot use a log directory at the same time.
func lockFile(f *os.File) error {
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	err := retry(func() error { return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &lock) })
	switch {
	case errors.Is(err, unix.EAGAIN), errors.Is(err, unix.EACCES):
		return ErrLocked
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENOSYS):
		return flock(f) // Fall back to flock on emulated kernels that do not support open file description locks.
	default:
		return err
	}
}

func unlockFile(f *os.File) error {
	err := unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK})
	if err != nil {
		return funlock(f)
	}
	return nil
}

func blockSize(s *unix.Statfs_t) int64 {
	if s.Frsize > 0 {
		return int64(s.Frsize)
	}
	return int64(s.Bsize)
}

// volume is an open directory that is used to call syncfs on its file system.
type volume struct{ dir *os.File }

func openVolume(name string) (Volume, error) {
	if !syncfsReportsErrors() {
		return nil, errors.ErrUnsupported
	}
	dir, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	return volume{dir}, nil
}

// syncfsReportsErrors reports whether the kernel is Linux 5.8 or later. In older versions, syncfs succeeds even after
// write-back errors.
func syncfsReportsErrors() bool {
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
	if err := (osFile{v.dir}).control(func(fd uintptr) error { return unix.Syncfs(int(fd)) }); err != nil {
		return &fs.PathError{Op: "sync", Path: v.dir.Name(), Err: err}
	}
	return nil
}

func (v volume) Close() error { return v.dir.Close() }

// bypassCache switches direct I/O on or off for a file that was opened without other status flags.
func bypassCache(fd uintptr, on bool) error {
	flags := 0
	if on {
		flags = unix.O_DIRECT
	}
	_, err := unix.FcntlInt(fd, unix.F_SETFL, flags)
	return err
}
