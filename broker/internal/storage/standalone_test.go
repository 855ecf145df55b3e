package storage

import (
	"testing"

	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// A standalone log works without a Manager and does not touch the checkpoints of the enclosing log directory.
func TestStandaloneLogWorksWithoutManager(t *testing.T) {
	mem := memfs.New()
	m := mustOpen(t, testOptions(mem, topicConfig(1<<20), "/data"))
	mustAppend(t, mustCreate(t, m, testPartition), newBatch(1, 10, 1))
	a := StandaloneOptions{
		FS:        mem,
		Dir:       "/data/__cluster_metadata-0",
		Partition: kafka.TopicPartition{Topic: kafka.ClusterMetadataTopic},
		Config:    topicConfig(400),
	}
	open := func() *Log {
		l, err := a.Open()
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := open()
	for i := range 10 {
		mustAppend(t, l, newBatch(1, 100, int64(i)))
	}
	mustSync(t, l)
	a.FS = mem.CrashClone(memfs.CrashOptions{})
	l = open()
	if err := l.TruncateTo(7); err != nil {
		t.Fatal(err)
	}
	commitAll(l)
	if err := l.IncrementLogStartOffset(4); err != nil {
		t.Fatal(err)
	}
	if n, err := l.DeleteOldSegments(l.dir.env.now()); n != 2 || err != nil {
		t.Fatal(n, err)
	}
	l.RemoveDeleted()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	a.RecoveryPoint, a.LogStartOffset = 7, 4
	l = open()
	if l.LogStartOffset() != 4 || l.LogEndOffset() != 7 || len(readAll(t, l, 4)) != 3 {
		t.Errorf("got %v, want offsets 4 to 7", l)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	mustClose(t, m)
	if _, l := reopen(t, mem, testOptions(mem, topicConfig(1<<20), "/data")); l.LogEndOffset() != 1 {
		t.Errorf("got %v for the Manager's log, want end offset 1", l)
	}
}
