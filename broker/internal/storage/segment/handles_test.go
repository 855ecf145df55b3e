package segment

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka/record"
)

// unsyncedSegment is a segment in a directory of its own, with one batch that was not
// synced.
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

// A system tells of a failed write-back only those who had the file open at the time. Of
// files that were closed before they were synced the disk as a whole is asked, once for all
// of them; a disk that cannot be asked has each synced before it is closed.
func TestFilesThatAreClosedEarlyAreSynced(t *testing.T) {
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
			if n := handles.Open(); n > limit {
				t.Fatalf("%d files are open", n)
			}
		}
		inTime := fs.Count(faultfs.Sync)
		for _, s := range segments {
			if err := s.Sync(); err != nil {
				t.Fatal(err)
			}
		}
		single, all := fs.Count(faultfs.Sync), fs.Count(faultfs.SyncVolume)
		if whole && (inTime != 0 || all != 1 || single != 0) || !whole && (inTime != files-limit || all != 0 || single != files) {
			t.Errorf("whole=%v: %d syncs before they were asked for, %d in the end and %d of the disk", whole, inTime, single, all)
		}
		fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync, faultfs.SyncVolume}, Times: 1, Err: syscall.EIO})
		again := unsyncedSegment(t, disk, handles, "/again")
		handles.CloseAll()
		if err := again.Sync(); !errors.Is(err, syscall.EIO) {
			t.Errorf("whole=%v: the failed sync was forgotten: %v", whole, err)
		}
		handles.CloseAll()
		if n := handles.Open(); n != 0 {
			t.Errorf("whole=%v: %d files are open", whole, n)
		}
	}
}

// Whoever uses, syncs, closes and deletes files at the same time: none is lost to the hand.
func TestEveryFileCanBeClosed(t *testing.T) {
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
					handles.Relieve()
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
			t.Errorf("the file in slot %d takes itself to be in %d", i, h.slot)
		}
	}
	handles.CloseAll()
	if n := handles.Open(); n != 0 {
		t.Errorf("%d files are open that nobody uses", n)
	}
}
