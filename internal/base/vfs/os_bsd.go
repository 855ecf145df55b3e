//go:build darwin || freebsd

package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// lockFile uses flock, which on macOS and FreeBSD conflicts with the fcntl record locks that Java uses.
func lockFile(f *os.File) error { return flock(f) }

func unlockFile(f *os.File) error { return funlock(f) }

func blockSize(s *unix.Statfs_t) int64 { return int64(s.Bsize) }
