package storage

import (
	"bytes"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// If the log directory of a partition is offline or unknown, the error names the directory and includes a hint.
func TestCreateErrorIdentifiesUnavailableLogDir(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(1<<20), "/a", "/b"))
	a := kafka.UUID{1}
	b := kafka.UUID{2}
	gone := kafka.UUID{3}
	m.dirs[0].id, m.dirs[1].id = a, b
	m.dirs[0].fail(syscall.EIO)
	for id, want := range map[kafka.UUID]string{
		a:    "the partition's log directory /a is offline: repair or replace the disk",
		gone: "directory.id=" + gone.String() + " in its meta.properties) is not listed in log.dirs",
	} {
		if _, err := m.Create(testPartition, kafka.NewUUID(), id); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
	if _, err := m.Create(testPartition, kafka.NewUUID(), b); err != nil {
		t.Error(err)
	}
}

// If several partition directories are missing, an error must be logged for each of them, even after the first one has
// been recreated.
func TestErrorIsLoggedForEachMissingPartitionDirectory(t *testing.T) {
	fs := memfs.New()
	var log bytes.Buffer
	o := testOptions(fs, topicConfig(1<<20), "/data")
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	partitions := []kafka.TopicPartition{testPartition, {Topic: "payments"}, {Topic: "payments", Partition: 1}}
	m := mustOpen(t, o)
	for _, tp := range partitions {
		mustAppend(t, mustCreate(t, m, tp), newBatch(1, 1, 1))
	}
	mustClose(t, m)
	for _, tp := range partitions {
		if err := fs.RemoveAll("/data/" + tp.String()); err != nil {
			t.Fatal(err)
		}
	}
	m = mustOpen(t, o)
	for _, tp := range partitions {
		if _, err := m.Resume(tp, kafka.NewUUID(), kafka.UUID{}); err != nil {
			t.Fatal(err)
		}
	}
	mustClose(t, m)
	if n := strings.Count(log.String(), "starts with an empty log"); n != len(partitions) {
		t.Errorf("got %d log messages, want %d: %s", n, len(partitions), log.String())
	}
}
