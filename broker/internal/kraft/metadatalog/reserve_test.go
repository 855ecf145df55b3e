package metadatalog

import (
	"io/fs"
	"log/slog"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// hookedFS calls beforeOpen once, just before the next file is opened.
type hookedFS struct {
	vfs.FS
	beforeOpen func()
}

func (h *hookedFS) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	if hook := h.beforeOpen; hook != nil {
		h.beforeOpen = nil
		hook()
	}
	return h.FS.OpenFile(name, flag, perm)
}

// DeleteBefore runs concurrently with appends. It can delete a segment just as the appending goroutine is about to
// release that segment's preallocated space.
func TestReleasingReserveDoesNotRecreateDeletedSegment(t *testing.T) {
	mem := memfs.New()
	dir, err := CreateDir(mem, "/")
	if err != nil {
		t.Fatal(err)
	}
	l, err := Open(Options{
		FS: mem, Dir: dir, SegmentBytes: 1 << 20, SegmentAge: time.Hour,
		Logger: slog.New(slog.DiscardHandler), Now: time.Now,
	}, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := l.EnsureSpace(0, PriorityIdle); err != nil {
		t.Fatal(err)
	}
	b := record.NewBuilder(record.NewOptions(0))
	b.Append(time.Now().UnixMilli(), nil, []byte("metadata"))
	if _, err := l.AppendAsFollower(b.Build(), kafka.NoLeaderEpoch); err != nil {
		t.Fatal(err)
	}
	l.SetHighWatermark(1)
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	rolled := l.Segments()[0].Path

	// Only the code that manages the reserve uses l.o.FS, so background syncs cannot trigger the hook.
	l.o.FS = &hookedFS{FS: mem, beforeOpen: func() {
		if err := l.DeleteBefore(1); err != nil {
			t.Error(err)
		}
	}}
	if err := l.EnsureSpace(0, PriorityIdle); err != nil {
		t.Fatal(err)
	}
	if exists, err := vfs.Exists(mem, rolled); exists || err != nil {
		t.Errorf("the deleted segment %s exists: %t, error: %v", rolled, exists, err)
	}
}

func TestReserveCoversAnOutageAndIsLimitedOnObservers(t *testing.T) {
	reserveOf := func(partitions int, isObserver bool) int64 {
		l := &Log{o: Options{Partitions: func() int { return partitions }, IsObserver: isObserver}}
		return l.reservedAbove(PriorityIdle) + idleBytes
	}
	for _, partitions := range []int{0, 1000, 120_000} {
		if voter, observer := reserveOf(partitions, false), reserveOf(partitions, true); observer < voter {
			t.Errorf("%d partitions: an observer has %d bytes, but the voters accept %d", partitions, observer, voter)
		}
	}
	const partitions, recordBytes = 333_400, 55
	voter, observer := reserveOf(partitions, false), reserveOf(partitions, true)
	if voter < 9*recordBytes*partitions {
		t.Errorf("a voter's %d bytes do not cover a full outage", voter)
	}
	if observer < 3.5*recordBytes*partitions {
		t.Errorf("an observer's %d bytes do not cover the loss and return of a rack", observer)
	}
	if total := 3*voter + 100*observer; total > 7e9 {
		t.Errorf("3 controllers and 100 brokers reserve %d bytes, want at most 7 GB", total)
	}
}
