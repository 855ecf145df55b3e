//go:build linux || darwin || freebsd

package vfs_test

import (
	"path/filepath"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
)

// A child process has a copy of each descriptor between its fork and its exec.
func TestCloseReleasesALockWhoseDescriptorIsShared(t *testing.T) {
	name := filepath.Join(t.TempDir(), ".lock")
	lock := must.Get(vfs.Default.Lock(name))(t)
	shared := must.Get(syscall.Dup(int(lock.(interface{ Fd() uintptr }).Fd())))(t)
	defer syscall.Close(shared)
	must.OK(t, lock.Close())
	must.OK(t, must.Get(vfs.Default.Lock(name))(t).Close())
}
