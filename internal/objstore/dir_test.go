package objstore_test

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/objstore"
	"moldau.dev/moldau/internal/objstore/objstoretest"
)

const root = "/mnt/new/tier"

func TestDirCreateIsAtomicAndDurableAtEveryCrash(t *testing.T) {
	disk, content := memfs.New(), objstoretest.Content(0, 10_000)
	fsys := faultfs.New(disk)
	var crashes []*memfs.FS
	fsys.SetHook(func(faultfs.Op) {
		for seed := range uint64(20) {
			crashes = append(crashes, disk.CrashClone(memfs.CrashOptions{Seed: seed, KeepPercent: 80, TearPercent: 50}))
		}
	})
	objstoretest.Create(t, objstore.NewDir(fsys, root), "a/b/c", content)
	for _, crashed := range crashes {
		s := objstore.NewDir(crashed, root)
		for _, key := range objstoretest.Keys(t, s, "") {
			objstoretest.WantContent(t, s, key, content)
		}
	}
	objstoretest.WantContent(t, objstore.NewDir(disk.CrashClone(memfs.CrashOptions{}), root), "a/b/c", content)
}

func TestDirRetryAfterAnyFailureLeavesDurableObject(t *testing.T) {
	for n := 1; ; n++ {
		disk := memfs.New()
		fsys := faultfs.New(disk)
		s, fault := objstore.NewDir(fsys, root), fsys.FailNth(n, syscall.EIO)
		err := s.Create(t.Context(), "a/b", strings.NewReader("x"), 1)
		if fault.Hits() == 0 {
			return
		}
		if !errors.Is(err, syscall.EIO) {
			t.Errorf("failure of call %d: Create = %v", n, err)
		}
		if err := s.Create(t.Context(), "a/b", strings.NewReader("x"), 1); err != nil && !errors.Is(err, fs.ErrExist) {
			t.Fatal(err)
		}
		objstoretest.WantContent(t, objstore.NewDir(disk.CrashClone(memfs.CrashOptions{}), root), "a/b", []byte("x"))
	}
}

func TestDirCreateSurvivesRemovalOfItsParent(t *testing.T) {
	disk := memfs.New()
	fsys, other := faultfs.New(disk), objstore.NewDir(disk, root)
	objstoretest.Create(t, other, "a/b/old", nil)
	var deleted bool
	fsys.SetHook(func(op faultfs.Op) {
		if op.Kind == faultfs.Rename && !deleted {
			deleted = other.Delete(t.Context(), "a/b/old") == nil
			if exists, _ := vfs.Exists(disk, root+"/a"); exists {
				t.Error("Delete left an empty directory")
			}
		}
	})
	objstoretest.Create(t, objstore.NewDir(fsys, root), "a/b/new", nil)
}

func TestDirRemovesOnlyStaleUploads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := memfs.New()
		s := objstore.NewDir(disk, root)
		objstoretest.Create(t, s, "first", nil)
		for _, name := range []string{"stale", "recent"} {
			if err := vfs.WriteFile(disk, root+"/.uploads/"+name, nil); err != nil {
				t.Fatal(err)
			}
			time.Sleep(40 * time.Minute)
		}
		objstoretest.Create(t, s, "second", nil)
		if entries, err := disk.ReadDir(root + "/.uploads"); len(entries) != 1 || entries[0].Name() != "recent" {
			t.Errorf("the uploads are %v, %v", entries, err)
		}
		if keys := objstoretest.Keys(t, s, "."); len(keys) > 0 {
			t.Errorf("uploads are listed: %v", keys)
		}
	})
}

func TestDirReturnsWhileFileSystemHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fsys, mounted := faultfs.New(memfs.New()), make(chan struct{})
		s := objstore.NewDir(fsys, root)
		objstoretest.Create(t, s, "key", []byte("x"))
		fsys.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Read {
				<-mounted
			}
		})
		timed := objstore.WithTimeout(s, time.Second)
		if _, err := objstore.ReadAll(t.Context(), timed, "key", 1); !errors.Is(err, objstore.ErrStalled) {
			t.Errorf("Read = %v", err)
		}
		fsys.SetHook(func(faultfs.Op) { <-mounted })
		wantStalls(t, timed)
		var err error
		for range 200 {
			err = timed.Delete(t.Context(), "other")
		}
		if err == nil || !strings.Contains(err.Error(), "128 earlier calls") {
			t.Errorf("the blocked threads are not limited: %v", err)
		}
		close(mounted)
		synctest.Wait()
		objstoretest.Create(t, s, "later", nil)
	})
}

func TestDirClosesFileOfUnfinishedRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := memfs.New()
		s := objstore.NewDir(disk, root)
		objstoretest.Create(t, s, "key", make([]byte, 1<<20))
		disk.SetMaxOpen(1)
		for range 200 {
			r, err := s.Open(context.WithoutCancel(t.Context()), "key", 0, -1)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(r, make([]byte, 1)); errors.Join(err, r.Close()) != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
	})
}

func TestDirDoesNotMistakeDanglingLinkForObject(t *testing.T) {
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink("missing", link); err != nil {
		t.Fatal(err)
	}
	err := objstore.NewDir(vfs.Default, link).Create(t.Context(), "key", strings.NewReader(""), 0)
	if err == nil || errors.Is(err, fs.ErrExist) {
		t.Errorf("Create = %v", err)
	}
}

func TestDirKeepsOtherUsersOut(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no permission bits")
	}
	dir := filepath.Join(t.TempDir(), "store")
	objstoretest.Create(t, objstore.NewDir(vfs.Default, dir), "a/b", []byte("hash"))
	for _, name := range []string{".", "a", "a/b"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Mode().Perm()&0o007 != 0 {
			t.Errorf("%s: got %v, %v", name, info, err)
		}
	}
}
