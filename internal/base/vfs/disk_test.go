package vfs_test

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

func TestFileIsSyncedOnlyIfItMayHaveUnsyncedChanges(t *testing.T) {
	mem := memfs.New()
	fsys := faultfs.New(mem)
	d, err := vfs.OpenDisk(fsys, "/")
	if err != nil || !d.CanSyncAll() {
		t.Fatal(err)
	}
	f, err := d.OpenFile("/f", os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		t.Fatal(err)
	}
	var m vfs.Mark
	syncs := func(want int) {
		t.Helper()
		before := fsys.Count(faultfs.Sync)
		if err := m.Sync(d, f.Sync); err != nil {
			t.Fatal(err)
		}
		if n := fsys.Count(faultfs.Sync) - before; n != want {
			t.Errorf("%d syncs, want %d", n, want)
		}
	}
	syncs(1) // The first call must sync, because it is unknown whether a file that existed before is already durable.
	syncs(0)
	if _, err := f.WriteAt([]byte("x"), 0); err != nil {
		t.Fatal(err)
	}
	m.Changed(d)
	if !m.IsDirty(d) {
		t.Error("the mark is clean after an unsynced change")
	}
	if err := d.Sync(); err != nil {
		t.Fatal(err)
	}
	if m.IsDirty(d) {
		t.Error("the mark is dirty after a file-system-wide sync")
	}
	syncs(0)
	if data, err := vfs.ReadFile(mem.CrashClone(memfs.CrashOptions{}), "/f"); string(data) != "x" {
		t.Errorf("after a power failure %q, %v", data, err)
	}
	m.Changed(d)
	syncs(1)
	m.Changed(d)
	if err := m.Sync(d, func() error { return syscall.EMFILE }); !errors.Is(err, syscall.EMFILE) {
		t.Fatal(err)
	}
	syncs(1) // The sync must be retried after a transient error.
}

// The kernel reports a sync failure only once, and a retry would wrongly succeed. Disk must therefore fail all later
// syncs.
func TestFailedSyncFailsAllLaterSyncs(t *testing.T) {
	for _, syncAll := range []bool{true, false} {
		fsys := faultfs.New(memfs.New())
		d, err := vfs.OpenDisk(fsys, "/")
		if err != nil {
			t.Fatal(err)
		}
		fsys.Inject(faultfs.Fault{
			Kinds: []faultfs.Kind{faultfs.Sync, faultfs.SyncVolume},
			Times: 1,
			Err:   syscall.ENOSPC,
		})
		f, err := d.OpenFile("/f", os.O_RDWR|os.O_CREATE, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		var m, other vfs.Mark
		if syncAll {
			err = d.Sync()
		} else {
			err = m.Sync(d, f.Sync)
		}
		if !errors.Is(err, syscall.ENOSPC) || vfs.IsTransient(err) {
			t.Fatal(err)
		}
		if m.Sync(d, f.Sync) == nil || other.Sync(d, f.Sync) == nil || d.Sync() == nil {
			t.Error("a sync succeeded after an earlier sync had failed")
		}
	}
}

func TestOpenDiskWorksOnOSFileSystem(t *testing.T) {
	d, err := vfs.OpenDisk(vfs.Default, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if d.CanSyncAll() {
		if err := d.Sync(); err != nil {
			t.Error(err)
		}
	}
	if err := d.Close(); err != nil {
		t.Error(err)
	}
}
