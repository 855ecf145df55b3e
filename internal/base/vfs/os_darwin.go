package vfs

import "golang.org/x/sys/unix"

// datasync uses F_FULLFSYNC, because fsync on macOS does not flush the drive's write cache.
func datasync(fd uintptr) error {
	err := retry(func() error {
		_, err := unix.FcntlInt(fd, unix.F_FULLFSYNC, 0)
		return err
	})
	if isUnsupported(err) { // Fall back to fsync, because network file systems do not support F_FULLFSYNC.
		return retry(func() error { return unix.Fsync(int(fd)) })
	}
	return err
}

func preallocate(fd uintptr, position, size int64) error {
	var stat unix.Stat_t
	if err := unix.Fstat(int(fd), &stat); err != nil {
		return err
	}
	// Request only the bytes that are not yet allocated, because F_PEOFPOSMODE allocates from the end of the allocated
	// space.
	missing := position + size - stat.Blocks*512
	if missing <= 0 {
		return nil
	}
	store := unix.Fstore_t{Flags: unix.F_ALLOCATEALL, Posmode: unix.F_PEOFPOSMODE, Length: missing}
	return unix.FcntlFstore(fd, unix.F_PREALLOCATE, &store)
}

// bypassCache sets whether reads add pages to the cache. Pages that are already cached are still read from there.
func bypassCache(fd uintptr, on bool) error {
	value := 0
	if on {
		value = 1
	}
	_, err := unix.FcntlInt(fd, unix.F_NOCACHE, value)
	return err
}
