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

// What the leader's compaction has left out must not look like lost writes on a follower that
// crashes, wherever its recovery point was.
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
		t.Fatalf("%d segments", len(segments))
	}
	for _, s := range segments {
		crashed := fs.CrashClone(memfs.CrashOptions{KeepPercent: 100})
		checkRecovery(t, crashed, o, s.BaseOffset, 32)
	}
}

// checkRecovery wants the log whole after a crash with that recovery point.
func checkRecovery(t *testing.T, fs *memfs.FS, o Options, point, end kafka.Offset) {
	t.Helper()
	if err := checkpoint.WriteOffsets(fs, "/data/"+checkpoint.RecoveryPointFile, map[kafka.TopicPartition]kafka.Offset{testPartition: point}); err != nil {
		t.Fatal(err)
	}
	m, l := reopen(t, fs, o)
	if l.Damage() != nil || l.LogEndOffset() != end {
		t.Errorf("recovery point %d: %v, %v", point, l, l.Damage())
	}
	mustClose(t, m)
}

// writeWithGaps writes what Apache Kafka has of a compacted partition: each segment but the last
// ends before the next one begins.
func writeWithGaps(t *testing.T, fs vfs.FS, path string, id kafka.UUID) {
	t.Helper()
	if err := fs.MkdirAll(path, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, offset := range []kafka.Offset{0, 10, 20} {
		if err := vfs.WriteFile(fs, path+"/"+segment.FileName(offset, segment.LogSuffix), fetched(offset, 0)); err != nil {
			t.Fatal(err)
		}
	}
	if err := checkpoint.WritePartitionMetadata(fs, path, checkpoint.PartitionMetadata{TopicID: id}); err != nil {
		t.Fatal(err)
	}
}

// Its own log cleaner has not come as far as that of its leader.
func TestFolderOfAnApacheKafkaFollowerWithGaps(t *testing.T) {
	for _, point := range []kafka.Offset{20, 22} {
		fs := memfs.New()
		writeWithGaps(t, fs, "/data/orders-3", kafka.NewUUID())
		checkRecovery(t, fs, testOptions(fs, compacted(), "/data"), point, 22)
	}
}

// Nobody remembers what the log cleaner has done in a directory that was set aside. An adopted topic
// is not even a compacted one any more.
func TestCompactedPartitionThatWasSetAsideComesBackWhole(t *testing.T) {
	for _, c := range []*config.Topic{compacted(), topicConfig(150)} {
		fs, id := memfs.New(), kafka.NewUUID()
		writeWithGaps(t, fs, "/data/"+transitName(testPartition, straySuffix), id)
		m := mustOpen(t, testOptions(fs, c, "/data"))
		l, err := m.Resume(testPartition, id, kafka.UUID{})
		if err != nil || l.Damage() != nil || l.LogEndOffset() != 22 || len(l.Segments()) != 3 {
			t.Errorf("%v, %v", l, err)
		}
		mustClose(t, m)
	}
}
