package storage

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// topicConfig returns a default topic configuration with the given segment size.
func topicConfig(segmentBytes int) *config.Topic {
	return &config.Topic{
		SegmentBytes:         segmentBytes,
		SegmentMs:            math.MaxInt64 / 2,
		SegmentIndexBytes:    10 << 20,
		IndexIntervalBytes:   4096,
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
}

// clientAppend holds the append options for a batch from an ordinary producer.
var clientAppend = producerstate.Append{Origin: record.Client}

var testPartition = kafka.TopicPartition{Topic: "orders", Partition: 3}

// testClock is a clock that tests advance manually.
type testClock struct{ t time.Time }

func (c *testClock) now() time.Time { return c.t }

func testOptions(fs vfs.FS, c *config.Topic, dirs ...string) Options {
	clock := &testClock{time.UnixMilli(1_700_000_000_000)}
	return Options{FS: fs, Dirs: dirs, ConfigFor: func(string) *config.Topic { return c }, Now: clock.now}
}

func mustOpen(t testing.TB, o Options) *Manager {
	t.Helper()
	m, err := Open(context.Background(), o)
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func mustCreate(t testing.TB, m *Manager, tp kafka.TopicPartition) *Log {
	t.Helper()
	l, err := m.Create(tp, kafka.NewUUID(), kafka.UUID{})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func mustClose(t testing.TB, m *Manager) {
	t.Helper()
	if err := m.Close(context.Background(), checkpoint.NoBrokerEpoch); err != nil {
		t.Fatal(err)
	}
}

// newBatch returns a batch of n records whose values have size bytes.
func newBatch(n, size int, timestampMs int64) record.Batch {
	b := record.NewBuilder(record.NewOptions(0))
	for i := range n {
		value := make([]byte, size)
		copy(value, fmt.Sprintf("%d-%d", timestampMs, i))
		b.Append(timestampMs+int64(i), nil, value)
	}
	return b.Build()
}

func mustAppend(t testing.TB, l *Log, b record.Batch) AppendInfo {
	t.Helper()
	info, err := l.AppendAsLeader(b, 1, clientAppend)
	if err != nil {
		t.Fatal(err)
	}
	return info
}

// readAll returns all batches from the given offset to the log end offset.
func readAll(t testing.TB, l *Log, from kafka.Offset) []record.Batch {
	t.Helper()
	var all []record.Batch
	for end := l.LogEndOffset(); from < end; {
		s, err := l.Read(from, 1<<20, end, true)
		if err != nil {
			t.Fatal(err)
		}
		b, err := s.ReadAll(nil)
		if err != nil {
			t.Fatal(err)
		}
		s.Release()
		before := from
		for len(b) > 0 {
			batch, rest, err := record.Read(b)
			if err != nil {
				break
			}
			if err := batch.Check(); err != nil {
				t.Fatal(err)
			}
			all = append(all, batch)
			b = rest
			from = batch.NextOffset()
		}
		if from == before {
			t.Fatalf("read at %d of %d makes no progress", from, end)
		}
	}
	return all
}

func TestAppendedRecordsAreReadBackAfterRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, segmentBytes := range []int{1 << 30, 5000} {
		t.Run(fmt.Sprint(segmentBytes), func(t *testing.T) {
			o := testOptions(vfs.Default, topicConfig(segmentBytes), fmt.Sprintf("%s/%d", dir, segmentBytes))
			m := mustOpen(t, o)
			l := mustCreate(t, m, testPartition)
			want := kafka.Offset(0)
			for i := range 50 {
				info := mustAppend(t, l, newBatch(3, 300, int64(1000+i*10)))
				if info.FirstOffset != want || info.LastOffset != want+2 {
					t.Fatalf("batch %d got offsets %d to %d, want %d", i, info.FirstOffset, info.LastOffset, want)
				}
				want += 3
			}
			l.SetHighWatermark(want)
			mustClose(t, m)
			m = mustOpen(t, o)
			defer mustClose(t, m)
			l, ok := m.Log(testPartition)
			if !ok || l.LogEndOffset() != want || l.HighWatermark() != want {
				t.Fatalf("after restart: %v", l)
			}
			if got := readAll(t, l, 0); len(got) != 50 {
				t.Fatalf("%d batches after restart", len(got))
			}
			found, err := l.OffsetForTimestamp(1101)
			if err != nil || found.Offset != 31 || found.Timestamp != 1101 || found.LeaderEpoch != 1 {
				t.Fatalf("OffsetForTimestamp: %+v, %v", found, err)
			}
			if found, err = l.MaxTimestampOffset(); err != nil || found.Offset != 149 || found.Timestamp != 1492 {
				t.Fatalf("MaxTimestampOffset: %+v, %v", found, err)
			}
			if _, err := l.Read(151, 100, 200, true); !errors.Is(err, kerr.OffsetOutOfRange) {
				t.Fatalf("read beyond the end: %v", err)
			}
		})
	}
}

// errNoSpace is the error of a write to a full disk.
var errNoSpace error = syscall.ENOSPC

// checkpointRecoveryPoints syncs the idle logs, waits for the syncs, and checkpoints the new recovery points. In
// production this takes two runs of the periodic checkpoint task.
func (m *Manager) checkpointRecoveryPoints() {
	for _, d := range m.dirs {
		d.checkpointRecoveryPoints()
		d.flusher.wait()
		more := d.recoveryPointsChanged.Load()
		d.checkpoint(d.writeRecoveryPoints)
		d.recoveryPointsChanged.Store(more)
	}
}

func (m *Manager) checkpointLogStarts() {
	for _, d := range m.dirs {
		d.checkpointLogStarts()
	}
}

func (m *Manager) checkpointHighWatermarks() {
	for _, d := range m.dirs {
		d.checkpointHighWatermarks()
	}
}

// removeAllDeleted performs all pending deletions without waiting for file.delete.delay.ms.
func (m *Manager) removeAllDeleted() {
	for _, d := range m.dirs {
		d.removeDue(math.MaxInt64)
	}
}

// A partition directory may be a symbolic link to another disk.
func TestSymlinkedPartitionDirectoryIsOpened(t *testing.T) {
	t.Parallel()
	dir, elsewhere := t.TempDir(), t.TempDir()
	o := testOptions(vfs.Default, topicConfig(1<<20), dir)
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	mustAppend(t, l, newBatch(1, 10, 1))
	mustClose(t, m)
	target := filepath.Join(elsewhere, "orders")
	if err := os.Rename(l.Dir(), target); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(target, l.Dir()); err != nil {
		t.Skip(err)
	}
	m = mustOpen(t, o)
	defer mustClose(t, m)
	l, _ = m.Log(testPartition)
	if l.LogEndOffset() != 1 {
		t.Errorf("got %v, want end offset 1", l)
	}
}
