package vfs_test

import (
	"path/filepath"
	"runtime"
	"testing"

	"moldau.dev/moldau/internal/base/vfs"
)

func TestIsLockedDetectsLockWithoutAcquiringIt(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows cannot query file locks")
	}
	name := filepath.Join(t.TempDir(), ".lock")
	expect := func(when string, want bool) {
		t.Helper()
		for range 2 { // Call IsLocked twice to check that the first call does not leave a lock behind.
			if got, err := vfs.IsLocked(name); err != nil || got != want {
				t.Fatalf("%s: locked %v, %v", when, got, err)
			}
		}
	}
	expect("without a file", false)
	if exists, err := vfs.Exists(vfs.Default, name); err != nil || exists {
		t.Fatalf("Locked created the file: %v, %v", exists, err)
	}
	lock, err := vfs.Default.Lock(name)
	if err != nil {
		t.Fatal(err)
	}
	expect("with a lock", true)
	if err := lock.Close(); err != nil {
		t.Fatal(err)
	}
	expect("after the lock", false)
}
