package storage

import (
	"testing"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func compacted() *config.Topic {
	c := topicConfig(150)
	c.Cleanup = config.Cleanup{Compact: true}
	return c
}

// Offset gaps from the leader's compaction must not be mistaken for lost writes when a follower recovers from a crash,
// for any recovery point.
func TestFollowerOfACompactedLogSurvivesACrash(t *testing.T) {
	fs := memfs.New()
	o := testOptions(fs, compacted(), "/data")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	for offset := kafka.Offset(0); offset <= 30; offset += 10 {
		if _, err := l.AppendAsFollower(fetched(offset, 4), 4); err != nil {
			t.Fatal(err)
		}
	}
	mustSync(t, l)
	segments := l.Segments()
	if len(segments) != 4 {
		t.Fatalf("got %d segments, want 4", len(segments))
	}
	for _, s := range segments {
		crashed := fs.CrashClone(memfs.CrashOptions{KeepPercent: 100})
		checkRecovery(t, crashed, o, s.BaseOffset, 32)
	}
}

// checkRecovery checks that recovery from the given recovery point yields an undamaged log with the given end offset.
func checkRecovery(t *testing.T, fs *memfs.FS, o Options, point, end kafka.Offset) {
	t.Helper()
	err := checkpoint.WriteOffsets(fs, "/data/"+checkpoint.RecoveryPointFile,
		map[kafka.TopicPartition]kafka.Offset{testPartition: point})
	if err != nil {
		t.Fatal(err)
	}
	m, l := reopen(t, fs, o)
	if l.Damage() != nil || l.LogEndOffset() != end {
		t.Errorf("recovery point %d: %v, %v", point, l, l.Damage())
	}
	mustClose(t, m)
}

// writeWithGaps writes a compacted partition as Apache Kafka stores it, with an offset gap between consecutive
// segments.
func writeWithGaps(t *testing.T, fs vfs.FS, path string, id kafka.UUID) {
	t.Helper()
	if err := fs.MkdirAll(path, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, offset := range []kafka.Offset{0, 10, 20} {
		err := vfs.WriteFile(fs, path+"/"+segment.FileName(offset, segment.LogSuffix), fetched(offset, 0))
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := checkpoint.WritePartitionMetadata(fs, path, checkpoint.PartitionMetadata{TopicID: id}); err != nil {
		t.Fatal(err)
	}
}

// An Apache Kafka follower copies the offset gaps that compaction left on the leader. Recovery must accept these gaps
// even above the follower's own cleaner checkpoint.
func TestRecoveryAcceptsCompactionGapsOfApacheKafkaFollower(t *testing.T) {
	for _, point := range []kafka.Offset{20, 22} {
		fs := memfs.New()
		writeWithGaps(t, fs, "/data/orders-3", kafka.NewUUID())
		checkRecovery(t, fs, testOptions(fs, compacted(), "/data"), point, 22)
	}
}

// A stray directory has no cleaner checkpoint, so its compaction gaps must be accepted even if the topic is no longer
// configured as compacted.
func TestCompactedStrayLogIsRestoredCompletely(t *testing.T) {
	for _, c := range []*config.Topic{compacted(), topicConfig(150)} {
		fs, id := memfs.New(), kafka.NewUUID()
		writeWithGaps(t, fs, "/data/"+suffixedDirName(testPartition, straySuffix), id)
		m := mustOpen(t, testOptions(fs, c, "/data"))
		l, err := m.Resume(testPartition, id, kafka.UUID{})
		if err != nil || l.Damage() != nil || l.LogEndOffset() != 22 || len(l.Segments()) != 3 {
			t.Errorf("Resume = %v, %v, want an undamaged log with end offset 22 and 3 segments", l, err)
		}
		mustClose(t, m)
	}
}
