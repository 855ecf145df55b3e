package segment

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/record"
)

// unsyncedSegment returns a segment in a new directory with one unsynced batch.
func unsyncedSegment(t *testing.T, fs vfs.FS, handles *Handles, dir string) *Segment {
	t.Helper()
	if err := fs.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	s, err := Create(NewDir(fs, dir, handles), 0, testLimits, 0)
	if err != nil {
		t.Fatal(err)
	}
	b := record.NewBuilder(record.NewOptions(0))
	b.Append(1, nil, []byte("value"))
	if err := s.Append(b.Build(), testLimits); err != nil {
		t.Fatal(err)
	}
	return s
}

// The operating system reports a write-back error only to file descriptors that are open when it occurs, so reopening a
// closed file to fsync it could miss the error. Files that were closed with unsynced data are therefore made durable by
// syncing the whole file system. If that is not supported, each file is synced before it is closed.
func TestFilesClosedWithUnsyncedDataBecomeDurable(t *testing.T) {
	const limit, files = 10, 100
	for _, whole := range []bool{true, false} {
		fs := faultfs.New(memfs.New())
		if !whole {
			fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.OpenVolume}, Err: errors.ErrUnsupported})
		}
		disk, err := vfs.OpenDisk(fs, "/")
		if err != nil {
			t.Fatal(err)
		}
		handles := NewHandles(limit)
		var segments []*Segment
		for i := range files {
			segments = append(segments, unsyncedSegment(t, disk, handles, fmt.Sprintf("/p-%d", i)))
			if n := handles.NumOpen(); n > limit {
				t.Fatalf("%d files are open", n)
			}
		}
		atClose := fs.Count(faultfs.Sync)
		for _, s := range segments {
			if err := s.Sync(); err != nil {
				t.Fatal(err)
			}
		}
		single, all := fs.Count(faultfs.Sync), fs.Count(faultfs.SyncVolume)
		if whole && (atClose != 0 || all != 1 || single != 0) ||
			!whole && (atClose != files-limit || all != 0 || single != files) {
			t.Errorf("whole=%v: got %d file syncs at close, %d file syncs in total and %d whole-disk syncs",
				whole, atClose, single, all)
		}
		fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync, faultfs.SyncVolume}, Times: 1, Err: syscall.EIO})
		again := unsyncedSegment(t, disk, handles, "/again")
		handles.CloseAll()
		if err := again.Sync(); !errors.Is(err, syscall.EIO) {
			t.Errorf("whole=%v: the failed sync was forgotten: %v", whole, err)
		}
		handles.CloseAll()
		if n := handles.NumOpen(); n != 0 {
			t.Errorf("whole=%v: %d files are open", whole, n)
		}
	}
}

// After concurrent appends, syncs and closes, Handles must still track every open file and be able to close it.
func TestOpenFileCacheLeaksNoFilesUnderConcurrentUse(t *testing.T) {
	const writers, rounds = 8, 200
	disk, err := vfs.OpenDisk(memfs.New(), "/")
	if err != nil {
		t.Fatal(err)
	}
	handles := NewHandles(2)
	segments := make([]*Segment, writers)
	for i := range segments {
		segments[i] = unsyncedSegment(t, disk, handles, fmt.Sprintf("/p-%d", i))
	}
	var working errgroup.Group
	for i, s := range segments {
		working.Go(func() error {
			for round := range rounds {
				b := record.NewBuilder(record.NewOptions(s.NextOffset()))
				b.Append(1, nil, []byte("value"))
				if err := s.Append(b.Build(), testLimits); err != nil {
					return err
				}
				switch (i + round) % 4 {
				case 0:
					handles.CloseIdle()
				case 1:
					handles.CloseHalf()
				case 2:
					if err := s.CloseFiles(); err != nil {
						return err
					}
				}
				if err := s.Sync(); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := working.Wait(); err != nil {
		t.Fatal(err)
	}
	for i, h := range handles.files {
		if h.slot != i {
			t.Errorf("the file in slot %d has slot index %d", i, h.slot)
		}
	}
	handles.CloseAll()
	if n := handles.NumOpen(); n != 0 {
		t.Errorf("got %d open files while none is in use, want 0", n)
	}
}

func TestHandlesCloseOnlyIdleFilesAndOnlyAboveTheLimit(t *testing.T) {
	fs := memfs.New()
	handles := NewHandles(4)
	var segments []*Segment
	for i := range 6 {
		segments = append(segments, unsyncedSegment(t, fs, handles, fmt.Sprintf("/p-%d", i)))
		checkEqual(t, "open files", handles.NumOpen(), min(i+1, 4))
	}
	read := func(s *Segment) *Slice {
		slice, _, err := s.Read(0, 1, 1, true)
		must.OK(t, err)
		return &slice
	}
	fs.SetMaxOpen(4)
	inUse := read(segments[0])
	checkEqual(t, "open files after EMFILE", handles.NumOpen(), 3)
	handles.CloseIdle()
	read(segments[1]).Release()
	handles.CloseIdle()
	checkEqual(t, "files in use or used recently", handles.NumOpen(), 2)
	handles.CloseIdle()
	checkEqual(t, "files in use", handles.NumOpen(), 1)
	must.Get(inUse.ReadAll(nil))(t)
	inUse.Release()
}

func TestCloseFilesSyncsOnlyRecords(t *testing.T) {
	f := newFixture(t, uniformBatches(3)...)
	must.OK(t, f.Seal())
	f.checkChanges(f.CloseFiles, "sync .log")
	checkEqual(t, "open files", f.dir.handles.NumOpen(), 0)
	f.add(batchAt(103))
	f.faults.FailNth(1, errInjected, faultfs.Sync)
	checkErrorIs(t, "CloseFiles", f.CloseFiles(), errInjected)
}

func TestFilesInUseMayExceedTheLimit(t *testing.T) {
	fs := memfs.New()
	handles := NewHandles(1)
	for i := range 3 {
		slice, _, err := unsyncedSegment(t, fs, handles, fmt.Sprintf("/p-%d", i)).Read(0, 1, 1, true)
		must.OK(t, err)
		defer slice.Release()
	}
	checkEqual(t, "open files", handles.NumOpen(), 3)
}
