package offline

import (
	"context"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/leaderepoch"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

const (
	testDir          = "/data"
	testPartitionDir = "/data/events-0"
	testMetadataDir  = "/data/__cluster_metadata-0"
)

var (
	testTopicID   = kafka.UUID{0: 7, 15: 7}
	testDirectory = kafka.UUID{0: 9, 15: 9}
)

// fixture is an in-memory log directory after a clean shutdown. It contains the cluster metadata and the topic events,
// which has several segments, idempotent and transactional producers, and committed and aborted transactions.
type fixture struct {
	t  testing.TB
	fs vfs.FS
}

// template is the file system that all fixtures are copied from. It is built once, because writing the log is slow.
var template struct {
	mu sync.Mutex
	fs *memfs.FS
}

func newFixture(t testing.TB) *fixture {
	t.Helper()
	template.mu.Lock()
	defer template.mu.Unlock()
	if template.fs == nil {
		template.fs = buildTemplate(t)
	}
	return &fixture{t: t, fs: template.fs.CrashClone(memfs.CrashOptions{KeepPercent: 100})}
}

func buildTemplate(t testing.TB) *memfs.FS {
	t.Helper()
	fsys := memfs.New()
	w := &fixture{t: t, fs: fsys}
	must.OK(w.t, w.fs.MkdirAll(testMetadataDir, 0o755))
	must.OK(w.t, checkpoint.WriteMetaProperties(w.fs, testDir, checkpoint.MetaProperties{
		Version: 1, ClusterID: "cluster", NodeID: 1, DirectoryID: testDirectory,
	}, time.UnixMilli(0)))
	w.writeMetadata()
	w.writeEvents()
	return fsys
}

// writeMetadata writes a bootstrap snapshot and a metadata log that registers the broker and creates the topic.
func (w *fixture) writeMetadata() {
	w.t.Helper()
	must.OK(w.t, quorum.Format(w.fs, testDir, quorum.FormatOptions{Records: []metadata.Record{
		&metadata.FeatureLevelRecord{
			Name:  metadata.FeatureMetadataVersion,
			Level: int16(metadata.NewestMetadataVersion),
		},
	}}, time.UnixMilli(5)))
	records := []metadata.Record{
		&metadata.FeatureLevelRecord{
			Name:  metadata.FeatureMetadataVersion,
			Level: int16(metadata.NewestMetadataVersion),
		},
		&metadata.RegisterBrokerRecord{Version: 4, BrokerID: 1, LogDirs: []kafka.UUID{testDirectory}},
		&metadata.TopicRecord{Name: "events", TopicID: testTopicID},
		&metadata.PartitionRecord{
			Version:          2,
			TopicID:          testTopicID,
			Replicas:         []kafka.NodeID{1},
			ISR:              []kafka.NodeID{1},
			RemovingReplicas: []kafka.NodeID{},
			AddingReplicas:   []kafka.NodeID{},
			Leader:           1,
			Directories:      []kafka.UUID{testDirectory},
		},
		&metadata.ConfigRecord{
			ResourceType: metadata.ResourceBroker,
			ResourceName: "1",
			Name:         "ssl.key.password",
			Value:        pointer("hush"),
		},
	}
	log := metadataBatches(0, records...)
	w.write(testMetadataDir+"/00000000000000000000.log", log)
	w.write(testMetadataDir+"/"+leaderepoch.File, []byte("0\n1\n1 0\n"))
	w.write(testMetadataDir+"/"+quorum.StateFile, []byte(
		`{"leaderId":1,"leaderEpoch":1,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}`))
}

func pointer(s string) *string { return &s }

// metadataBatches encodes each metadata record as its own batch, starting at offset base.
func metadataBatches(base kafka.Offset, records ...metadata.Record) []byte {
	var all []byte
	for _, r := range records {
		o := record.NewOptions(base)
		o.LeaderEpoch = 1
		b := record.NewBuilder(o)
		b.Append(1000, nil, metadata.Encode(r))
		all = append(all, b.Build()...)
		base++
	}
	return all
}

func (w *fixture) storage() *storage.Manager {
	w.t.Helper()
	topic := &config.Topic{
		SegmentBytes:         20_000,
		SegmentMs:            math.MaxInt64 / 2,
		SegmentIndexBytes:    10 << 20,
		IndexIntervalBytes:   1000,
		FlushMessages:        math.MaxInt64,
		FlushMs:              math.MaxInt64,
		RetentionBytes:       -1,
		RetentionMs:          -1,
		FileDeleteDelayMs:    60_000,
		Cleanup:              config.Cleanup{Delete: true},
		MaxMessageBytes:      16 << 20,
		CompressionType:      "producer",
		TimestampBeforeMaxMs: math.MaxInt64,
		TimestampAfterMaxMs:  math.MaxInt64,
		MinInSyncReplicas:    1,
	}
	m, err := storage.Open(w.t.Context(), storage.Options{
		FS:        w.fs,
		Dirs:      []string{testDir},
		ConfigFor: func(string) *config.Topic { return topic },
		Now:       func() time.Time { return time.UnixMilli(2_000_000) },
	})
	must.OK(w.t, err)
	return m
}

func (w *fixture) writeEvents() {
	w.t.Helper()
	m := w.storage()
	l, err := m.Create(kafka.TopicPartition{Topic: "events"}, testTopicID, testDirectory)
	must.OK(w.t, err)
	sequence := map[kafka.ProducerID]int32{}
	put := func(epoch kafka.LeaderEpoch, producer kafka.ProducerID, transactional bool, codec compress.Codec) {
		o := record.NewOptions(0)
		o.Codec = codec
		if producer >= 0 {
			o.ProducerID = producer
			o.ProducerEpoch = 3
			o.BaseSequence = sequence[producer]
			o.Transactional = transactional
			sequence[producer] += 3
		}
		b := record.NewBuilder(o)
		for i := range 3 {
			value := strings.Repeat(fmt.Sprintf("%d-%d ", l.LogEndOffset(), i), 40)
			b.Append(1_000_000+int64(l.LogEndOffset())*10+int64(i), []byte("key"), []byte(value),
				record.Header{Key: "h", Value: []byte{0xff}})
		}
		_, err := l.AppendAsLeader(b.Build(), epoch, producerstate.Append{})
		must.OK(w.t, err)
	}
	end := func(epoch kafka.LeaderEpoch, producer kafka.ProducerID, commit bool) {
		b := record.NewEndTxnBatch(record.EndTxnMarker{Commit: commit, CoordinatorEpoch: 2},
			1_000_000+int64(l.LogEndOffset())*10, producer, 3)
		_, err := l.AppendAsLeader(b, epoch, producerstate.Append{Origin: record.Coordinator})
		must.OK(w.t, err)
	}
	for i := range 60 {
		epoch := kafka.LeaderEpoch(i / 20)
		put(epoch, kafka.NoProducerID, false, compress.Codec(i%5))
		put(epoch, 100, false, compress.None)
		put(epoch, 200, true, compress.None)
		end(epoch, 200, i%2 == 0)
	}
	l.SetHighWatermark(l.LogEndOffset())
	must.OK(w.t, m.Close(context.Background(), 42))
}

func (w *fixture) write(path string, data []byte) {
	w.t.Helper()
	must.OK(w.t, vfs.WriteFile(w.fs, path, data))
}

func (w *fixture) read(path string) []byte {
	w.t.Helper()
	data, err := vfs.ReadFile(w.fs, path)
	must.OK(w.t, err)
	return data
}

// segments returns the base offsets of the segments of the topic events.
func (w *fixture) segments() []kafka.Offset {
	w.t.Helper()
	f, err := scanPartitionDir(w.fs, testPartitionDir)
	must.OK(w.t, err)
	var bases []kafka.Offset
	for _, s := range f.segments {
		bases = append(bases, s.base)
	}
	if len(bases) < 3 {
		w.t.Fatalf("only %d segments", len(bases))
	}
	return bases
}

// file returns the path of a file of the n-th segment of the topic events.
func (w *fixture) file(n int, suffix string) string {
	return filepath.Join(testPartitionDir, fmt.Sprintf("%020d%s", w.segments()[n], suffix))
}

// edit replaces the content of a file with the result of change.
func (w *fixture) edit(path string, change func(b []byte) []byte) {
	w.t.Helper()
	w.write(path, change(w.read(path)))
}

// verify verifies dirs, or the entire log directory by default, and returns the findings and the summary.
func (w *fixture) verify(dirs ...string) (findings []*Finding, s *Summary) {
	w.t.Helper()
	if len(dirs) == 0 {
		dirs = []string{testDir}
	}
	v := &verifier{
		fs:       w.fs,
		isLocked: func(string) (bool, error) { return false, nil },
		node:     kafka.NoNode,
		progress: func(Progress) {},
		emit: func(f *Finding) error {
			findings = append(findings, f)
			return nil
		},
	}
	s, err := v.verify(w.t.Context(), dirs)
	must.OK(w.t, err)
	return findings, s
}
