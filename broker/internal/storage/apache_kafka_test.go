package storage

import (
	"os"
	"path/filepath"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
)

// When Apache Kafka is killed, it leaves index files that are padded with zeros up to segment.index.bytes. Opening the
// log must trim them even if nothing is appended, because Kafka's tools would read the zeros as entries.
func TestPreallocatedIndexesAreTrimmed(t *testing.T) {
	t.Parallel()
	for _, batches := range []int{0, 40} {
		dir := t.TempDir()
		o := testOptions(vfs.Default, topicConfig(1<<30), dir)
		m := mustOpen(t, o)
		l := mustCreate(t, m, testPartition)
		for i := range batches {
			mustAppend(t, l, newBatch(3, 300, int64(1000+i*10)))
		}
		partitionDir := l.Dir()
		mustClose(t, m)
		if err := os.Remove(filepath.Join(dir, checkpoint.CleanShutdownFile)); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{"00000000000000000000.index", "00000000000000000000.timeindex"} {
			f, err := os.OpenFile(filepath.Join(partitionDir, name), os.O_RDWR|os.O_CREATE, 0o644)
			if err != nil {
				t.Fatal(err)
			}
			if err := f.Truncate(10 << 20); err != nil {
				t.Fatal(err)
			}
			f.Close()
		}
		m = mustOpen(t, o)
		for _, name := range []string{"00000000000000000000.index", "00000000000000000000.timeindex"} {
			info, err := os.Stat(filepath.Join(partitionDir, name))
			if err != nil || info.Size() > 1000 || (info.Size() > 0) != (batches > 0) {
				t.Errorf("with %d batches, %s has %d bytes (error %v), want a trimmed index",
					batches, name, info.Size(), err)
			}
		}
		l, _ = m.Log(testPartition)
		if got := readAll(t, l, 0); len(got) != batches {
			t.Errorf("got %d batches, want %d", len(got), batches)
		}
		mustClose(t, m)
	}
}

// A newly rolled segment must have index files immediately, so that Apache Kafka can open the log. Kafka recovers a
// segment without indexes before the preceding segments, and then records wrong leader epoch start offsets.
func TestRolledSegmentHasIndexFiles(t *testing.T) {
	t.Parallel()
	m := mustOpen(t, testOptions(vfs.Default, topicConfig(1<<30), t.TempDir()))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	mustAppend(t, l, newBatch(3, 300, 1000))
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"00000000000000000003.index", "00000000000000000003.timeindex"} {
		if _, err := os.Stat(filepath.Join(l.Dir(), name)); err != nil {
			t.Error(err)
		}
	}
}
