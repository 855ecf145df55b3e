package storage

import (
	"os"
	"path/filepath"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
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
