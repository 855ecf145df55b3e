package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
)

// Recovery after a crash must not read records below the recovery point. To detect such a read, the test writes more
// than 1 MB, shuts down cleanly, removes the clean-shutdown marker and corrupts the start of the segment. Recovery must
// not notice the corruption.
func TestRecoverySkipsRecordsBelowRecoveryPoint(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	o := testOptions(vfs.Default, topicConfig(1<<30), dir)
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	for i := range 40 {
		mustAppend(t, l, newBatch(4, 10_000, int64(i)))
	}
	end := l.LogEndOffset()
	mustClose(t, m)
	if err := checkpoint.RemoveCleanShutdown(vfs.Default, dir); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, testPartition.String(), "00000000000000000000.log")
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("broken"), 100); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	m = mustOpen(t, o)
	defer mustClose(t, m)
	l, ok := m.Log(testPartition)
	if !ok || l.LogEndOffset() != end {
		t.Fatalf("log found: %v, got end offset %d, want %d", ok, l.LogEndOffset(), end)
	}
}

func TestCleanShutdownIsRecordedOnlyIfAllLogsAreOnDisk(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		kind    faultfs.Kind
		pattern string
		cause   error
	}{
		{faultfs.Sync, "*.log", nil},
		{faultfs.Sync, "*.log", syscall.EIO},
		{faultfs.Sync, "*.timeindex", syscall.EIO},
		{faultfs.Create, "*.snapshot*", syscall.EIO},
		{faultfs.Create, "*.snapshot*", errNoSpace},
		{faultfs.Create, checkpoint.HighWatermarkFile + "*", errNoSpace},
	} {
		fx := newLogFixture(t, withDenseIndexes).fill(2)
		mustAppend(t, fx.Log, producerBatch(7, 0, false))
		fx.fail(test.kind, test.pattern, test.cause)
		err := fx.m.Close(t.Context(), 5)
		isPermanent := errors.Is(test.cause, syscall.EIO)
		wantEqual(t, fmt.Sprint("an error with ", test), err != nil, isPermanent)
		fx.crash(powerFailure)
		dir := fx.m.Dirs()[0]
		wantEqual(t, fmt.Sprint("a clean shutdown with ", test), dir.Clean, test.cause == nil)
		if !isPermanent {
			wantEqual(t, "recovered", dir.Recovered, !dir.Clean)
			wantEqual(t, "the recovery point", fx.RecoveryPoint(), 3)
			wantEqual(t, "the batch is known", isDuplicate(0)(t, fx.Log), true)
		}
	}
}

func TestShutdownSyncsTheFilesThatItWritesForASyncedLog(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, withDenseIndexes).fill(2)
	fx.syncAndCheckpoint()
	mustClose(t, fx.m)
	fx.crash(powerFailure)
	fx.wantFiles(segment.SnapshotSuffix)
	wantEqual(t, "the size of the time index", len(fx.contents(fx.file(0, segment.TimeIndexSuffix))), 12)
	mustAppend(t, fx.Log, producerBatch(7, 0, false))
	fx.syncAndCheckpoint()
	mustClose(t, fx.m)
	fx.crash(powerFailure)
	wantEqual(t, "the batch is known", isDuplicate(0)(t, fx.Log), true)
}

func TestStandaloneLogCheckpointsItsRecoveryPointWhenItIsClosed(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	o := StandaloneOptions{FS: mem, Dir: "/log", Config: topicConfig(1 << 20), Partition: testPartition}
	l := must.Get(o.Open())(t)
	mustAppend(t, l, newBatch(2, 10, 0))
	must.OK(t, l.Close())
	o.FS = mem.CrashClone(powerFailure)
	l = must.Get(o.Open())(t)
	wantEqual(t, "the recovery point", l.RecoveryPoint(), 2)
	must.OK(t, l.Close())
}
