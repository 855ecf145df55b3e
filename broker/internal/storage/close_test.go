package storage

import (
	"os"
	"path/filepath"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
)

// The test writes more than a megabyte without an idempotent producer, shuts down cleanly, simulates a crash right
// after the next startup, and corrupts the oldest bytes of the segment. Only a recovery that reads below the recovery
// point would notice the corruption.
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
