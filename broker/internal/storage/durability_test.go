package storage

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// keepAll simulates a process crash without a power failure, in which all written data survives.
var keepAll = memfs.CrashOptions{KeepPercent: 100}

// reopen opens a Manager on fs and returns it with the log of the test partition.
func reopen(t *testing.T, fs *memfs.FS, o Options) (*Manager, *Log) {
	t.Helper()
	o.FS = fs
	m := mustOpen(t, o)
	l, ok := m.Log(testPartition)
	if !ok {
		t.Fatalf("the log is gone: %v", m.Dirs())
	}
	return m, l
}

func mustSync(t *testing.T, l *Log) {
	t.Helper()
	if err := l.Flush(context.Background(), l.LogEndOffset()); err != nil {
		t.Fatal(err)
	}
}

// commitAll raises the high watermark to the log end offset.
func commitAll(l *Log) { l.SetHighWatermark(l.LogEndOffset()) }

// producerBatch returns a batch with one record from an idempotent or transactional producer.
func producerBatch(id kafka.ProducerID, sequence int32, transactional bool) record.Batch {
	o := record.NewOptions(0)
	o.ProducerID = id
	o.BaseSequence = sequence
	o.Transactional = transactional
	o.ProducerEpoch = 0
	b := record.NewBuilder(o)
	b.Append(1_700_000_000_000, nil, []byte("value"))
	return b.Build()
}

func mustAbort(t *testing.T, l *Log, id kafka.ProducerID) {
	t.Helper()
	b := record.NewEndTxnBatch(record.EndTxnMarker{}, 1_700_000_000_000, id, 0)
	if _, err := l.AppendAsLeader(b, 1, producerstate.Append{Origin: record.Coordinator}); err != nil {
		t.Fatal(err)
	}
}

// durabilityCase is a test case for state that must survive a power failure.
type durabilityCase struct {
	segmentBytes int // segmentBytes is the topic's segment.bytes. Zero selects 1 MiB.
	do           func(t *testing.T, m *Manager, fs *faultfs.FS)
	// check reports whether the recovered log of the test partition has the expected state.
	check func(t *testing.T, l *Log) bool
}

func hasOffsetRange(start, end kafka.Offset) func(*testing.T, *Log) bool {
	return func(_ *testing.T, l *Log) bool { return l.LogStartOffset() == start && l.LogEndOffset() == end }
}

// isDuplicate returns a check that the log detects producer 7's batch with the given sequence number as a duplicate.
func isDuplicate(sequence int32) func(*testing.T, *Log) bool {
	return func(t *testing.T, l *Log) bool { return mustAppend(t, l, producerBatch(7, sequence, false)).Duplicate }
}

func hasOneAborted(t *testing.T, l *Log) bool {
	all, err := l.CollectAborted(0, l.LogEndOffset())
	return err == nil && len(all) == 1
}

// createFilledLog creates the log of the test partition with the given number of synced and committed records.
func createFilledLog(t *testing.T, m *Manager, records int) *Log {
	t.Helper()
	l := mustCreate(t, m, testPartition)
	for range records {
		mustAppend(t, l, newBatch(1, 10, 1_700_000_000_000))
	}
	mustSync(t, l)
	commitAll(l)
	return l
}

var durabilityCases = map[string]durabilityCase{
	"flushed records of a log created after a whole-disk sync": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			must.OK(t, m.dirs[0].disk.Sync())
			createFilledLog(t, m, 3)
		},
		check: func(_ *testing.T, l *Log) bool { return l.LogEndOffset() == 3 && !l.TopicID().IsZero() },
	},
	"aborted transactions below the recovery point": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := mustCreate(t, m, testPartition)
			mustAppend(t, l, producerBatch(7, 0, true))
			mustAbort(t, l, 7)
			mustAppend(t, l, newBatch(1, 10, 1))
			commitAll(l)
			for range 3 {
				// Run several checkpoint rounds without appending, so that the log is detected as idle and a producer
				// snapshot is written.
				m.checkpointRecoveryPoints()
			}
		},
		check: hasOneAborted,
	},
	"offsets after retention deleted all records": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := createFilledLog(t, m, 5)
			m.checkpointRecoveryPoints()
			changeConfig(l, func(c *config.Topic) { c.RetentionBytes = 0 })
			if n, err := l.DeleteOldSegments(m.env.now()); n != 1 || err != nil {
				t.Fatal(n, err)
			}
		},
		check: hasOffsetRange(5, 5),
	},
	"log start offset after its segments were deleted": {
		segmentBytes: 150,
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := createFilledLog(t, m, 6)
			must.OK(t, l.IncrementLogStartOffset(l.Segments()[2].BaseOffset))
			m.checkpointLogStarts()
			if n, err := l.DeleteOldSegments(m.env.now()); n != 2 || err != nil {
				t.Fatal(n, err)
			}
			// Force a rewrite of the log start offset checkpoint. In production, a change to any other log in the same
			// log directory would cause one.
			l.dir.startOffsetsChanged.Store(true)
			m.checkpointLogStarts()
		},
		check: hasOffsetRange(2, 6),
	},
	"log start offset after SyncLogStart": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := createFilledLog(t, m, 6)
			must.OK(t, l.IncrementLogStartOffset(4))
			must.OK(t, l.SyncLogStart())
		},
		check: hasOffsetRange(4, 6),
	},
	"log start offset raised while the disk was full": {
		do: func(t *testing.T, m *Manager, fs *faultfs.FS) {
			l := createFilledLog(t, m, 6)
			must.OK(t, l.IncrementLogStartOffset(4))
			fault := fs.Inject(faultfs.Fault{
				Path:  "*log-start-offset-checkpoint*",
				Kinds: []faultfs.Kind{faultfs.Create, faultfs.Write},
				Err:   errNoSpace,
			})
			must.OK(t, l.SyncLogStart())
			if fault.Hits() == 0 {
				t.Fatal("nothing was written")
			}
			fs.Clear()
			m.checkpointLogStarts()
		},
		check: hasOffsetRange(4, 6),
	},
	"full truncation to below the log start offset": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := createFilledLog(t, m, 10)
			must.OK(t, l.IncrementLogStartOffset(8))
			m.checkpointLogStarts()
			must.OK(t, l.TruncateFullyAndStartAt(2))
			mustAppend(t, l, newBatch(3, 10, 1))
			mustSync(t, l)
		},
		check: hasOffsetRange(2, 5),
	},
	// Writing a checkpoint may replace the file even though the write fails in its final directory sync.
	"a truncation after a failed checkpoint of the recovery point": {
		do: func(t *testing.T, m *Manager, fs *faultfs.FS) {
			l := createFilledLog(t, m, 8)
			fs.Inject(faultfs.Fault{
				Kinds: []faultfs.Kind{faultfs.SyncDir},
				Path:  "/data",
				Err:   syscall.EMFILE,
				Times: 1,
			})
			m.dirs[0].checkpoint(m.dirs[0].writeRecoveryPoints)
			must.OK(t, l.TruncateTo(4))
		},
		check: hasOffsetRange(0, 4),
	},
	"a truncation after a failed checkpoint of the log start offset": {
		do: func(t *testing.T, m *Manager, fs *faultfs.FS) {
			l := createFilledLog(t, m, 8)
			must.OK(t, l.IncrementLogStartOffset(6))
			fs.Inject(faultfs.Fault{
				Kinds: []faultfs.Kind{faultfs.SyncDir},
				Path:  "/data",
				Err:   syscall.EMFILE,
				Times: 1,
			})
			m.checkpointLogStarts()
			must.OK(t, l.TruncateFullyAndStartAt(2))
		},
		check: hasOffsetRange(2, 2),
	},
	"removal of the leader epochs of truncated records": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := mustCreate(t, m, testPartition)
			appendWith := func(epoch kafka.LeaderEpoch) {
				_, err := l.AppendAsLeader(newBatch(1, 10, 1), epoch, clientAppend)
				must.OK(t, err)
			}
			appendWith(3)
			appendWith(5)
			mustSync(t, l)
			m.checkpointRecoveryPoints() // Checkpointing the recovery points also writes the leader epoch checkpoint.
			must.OK(t, l.TruncateTo(1))
			// Epoch 5 was truncated. Append another record of epoch 3, as a follower does if the new leader has more
			// records of that epoch.
			appendWith(3)
		},
		check: func(_ *testing.T, l *Log) bool {
			epoch, _ := l.epochs.Latest()
			return epoch == 3
		},
	},
	"producer state of an idle log after a clean shutdown": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := mustCreate(t, m, testPartition)
			for sequence := range int32(2) {
				mustSync(t, l)
				mustAppend(t, l, producerBatch(7, sequence, false))
			}
			for range 3 {
				m.checkpointRecoveryPoints()
			}
			mustClose(t, m)
		},
		check: isDuplicate(1),
	},
	"producer state after a shutdown without space for the snapshot": {
		do: func(t *testing.T, m *Manager, fs *faultfs.FS) {
			mustAppend(t, mustCreate(t, m, testPartition), producerBatch(7, 0, false))
			fs.Inject(faultfs.Fault{
				Path:  "*.snapshot",
				Kinds: []faultfs.Kind{faultfs.Create, faultfs.Write},
				Err:   errNoSpace,
			})
			mustClose(t, m)
		},
		check: isDuplicate(0),
	},
}

func TestLogStateSurvivesPowerFailure(t *testing.T) {
	t.Parallel()
	for name, test := range durabilityCases {
		t.Run(name, func(t *testing.T) {
			mem := memfs.New()
			fs := faultfs.New(mem)
			c := topicConfig(cmp.Or(test.segmentBytes, 1<<20))
			test.do(t, mustOpen(t, testOptions(fs, c, "/data")), fs)
			for seed := range testtier.Pick[uint64](21, 100) {
				crashed := mem.CrashClone(memfs.CrashOptions{Seed: seed, KeepPercent: int(seed % 3 * 50)})
				if _, l := reopen(t, crashed, testOptions(nil, c, "/data")); l.Damage() != nil || !test.check(t, l) {
					t.Fatalf("seed %d: %v, %v", seed, l, l.Damage())
				}
			}
		})
	}
}

// A topic that is deleted and recreated with the same name must not inherit the old checkpoint entries. Otherwise
// recovery would truncate or hide its records.
func TestRecreatedTopicDoesNotInheritCheckpoints(t *testing.T) {
	t.Parallel()
	for _, restarted := range []bool{false, true} {
		mem := memfs.New()
		o := testOptions(mem, topicConfig(1<<20), "/data")
		m := mustOpen(t, o)
		l := mustCreate(t, m, testPartition)
		for range 10 {
			mustAppend(t, l, newBatch(1, 10, 1))
		}
		commitAll(l)
		if err := l.IncrementLogStartOffset(8); err != nil {
			t.Fatal(err)
		}
		mustSync(t, l)
		m.checkpointRecoveryPoints()
		m.checkpointLogStarts()
		m.checkpointHighWatermarks()
		if err := m.Delete(testPartition); err != nil {
			t.Fatal(err)
		}
		if restarted {
			o.FS = mem.CrashClone(keepAll)
			mem = o.FS.(*memfs.FS)
			m = mustOpen(t, o)
		}
		l = mustCreate(t, m, testPartition)
		for range 3 {
			mustAppend(t, l, newBatch(1, 10, 1))
		}
		mustSync(t, l)
		m, l = reopen(t, mem.CrashClone(keepAll), o)
		if l.LogStartOffset() != 0 || l.LogEndOffset() != 3 || l.HighWatermark() != 0 {
			t.Errorf("restarted=%v: %v, want 0 to 3 with high watermark 0", restarted, l)
		}
		mustClose(t, m)
	}
}

// An aborted transaction must stay in the transaction index even if the disk was full when its entry should have been
// written.
func TestTransactionIndexEntryIsNotLostOnFullDisk(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name string
		stop func(t *testing.T, m *Manager, l *Log)
	}{
		{"clean shutdown", func(t *testing.T, m *Manager, _ *Log) { mustClose(t, m) }},
		{"crash after a checkpoint", func(_ *testing.T, m *Manager, _ *Log) {
			for range 3 {
				// Do not wait for the requested sync, because it may be retried for as long as the disk is full.
				m.dirs[0].checkpointRecoveryPoints()
			}
		}},
		{"roll", func(t *testing.T, m *Manager, l *Log) {
			if err := l.Roll(); err != nil {
				t.Fatal(err)
			}
			mustAppend(t, l, newBatch(1, 10, 1))
			for range 3 {
				m.dirs[0].checkpointRecoveryPoints()
			}
		}},
	} {
		for _, spaceFreed := range []bool{true, false} {
			mem := memfs.New()
			fs := faultfs.New(mem)
			o := testOptions(fs, topicConfig(1<<20), "/data")
			m := mustOpen(t, o)
			l := mustCreate(t, m, testPartition)
			mustAppend(t, l, producerBatch(7, 0, true))
			fs.Inject(faultfs.Fault{
				Path:  "*.txnindex",
				Kinds: []faultfs.Kind{faultfs.Create, faultfs.Write},
				Err:   errNoSpace,
			})
			mustAbort(t, l, 7)
			if spaceFreed {
				fs.Clear()
			}
			mustAppend(t, l, newBatch(1, 10, 1))
			commitAll(l)
			test.stop(t, m, l)
			crashed := mem.CrashClone(keepAll)
			fs.Clear()
			m.dirs[0].flusher.wait()
			_, l = reopen(t, crashed, o)
			if all, err := l.CollectAborted(0, l.LogEndOffset()); err != nil || len(all) != 1 {
				t.Errorf("%s, spaceFreed=%v: got aborted transactions %v, %v, want one",
					test.name, spaceFreed, all, err)
			}
		}
	}
}

// An index that is rebuilt after a clean shutdown must be as durable as the original.
func TestRebuiltIndexesOfASealedSegmentSurviveAPowerFailure(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	c := topicConfig(3000)
	c.IndexIntervalBytes = 100
	o := testOptions(mem, c, "/data")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	for i := range 20 {
		mustAppend(t, l, newBatch(1, 300, int64(1_700_000_000_000+i)))
	}
	mustClose(t, m)
	name := filepath.Join("/data", testPartition.String(), "00000000000000000000.timeindex")
	want, err := vfs.ReadFile(mem, name)
	if err != nil || len(want) == 0 {
		t.Fatal(len(want), err)
	}
	if err := mem.Remove(name); err != nil {
		t.Fatal(err)
	}
	mustClose(t, mustOpen(t, o))
	for seed := range uint64(50) {
		fs := mem.CrashClone(memfs.CrashOptions{Seed: seed, KeepPercent: 50, TearPercent: 50})
		if exists, _ := vfs.Exists(fs, name); !exists {
			continue // Losing the whole index file in the crash is harmless, because the next startup rebuilds it.
		}
		if got, err := vfs.ReadFile(fs, name); err != nil || string(got) != string(want) {
			t.Fatalf("seed %d: the time index has %d bytes, want %d, %v", seed, len(got), len(want), err)
		}
	}
}

// The test aborts a transaction while a recovery point checkpoint is being written. The checkpoint must stay below the
// abort marker, because the marker's transaction index entry may not be on disk yet.
func TestTransactionAbortedDuringCheckpointSurvivesCrash(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	fs := faultfs.New(mem)
	m := mustOpen(t, testOptions(fs, topicConfig(1<<20), "/data"))
	l := mustCreate(t, m, testPartition)
	other := mustCreate(t, m, kafka.TopicPartition{Topic: "other"})
	for _, l := range []*Log{l, other} {
		mustAppend(t, l, newBatch(2, 10, 1))
		commitAll(l)
		if err := l.Flush(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
	}
	err := other.IncrementLogStartOffset(1)
	if err != nil {
		t.Fatal(err)
	}
	var once sync.Once
	fs.SetHook(func(op faultfs.Op) {
		if !strings.HasSuffix(op.Path, "other-0/leader-epoch-checkpoint.tmp") {
			return
		}
		once.Do(func() {
			full := fs.Inject(faultfs.Fault{
				Path:  "*.txnindex",
				Kinds: []faultfs.Kind{faultfs.Create, faultfs.Write},
				Err:   errNoSpace,
			})
			defer full.Remove()
			mustAppend(t, l, producerBatch(7, 0, true))
			mustAbort(t, l, 7)
			if err := l.Roll(); err != nil { // Roll, so that recovery does not rescan the abort marker.
				t.Error(err)
			}
			mustAppend(t, l, newBatch(1, 10, 1))
			if err := l.Flush(t.Context(), l.LogEndOffset()); err != nil {
				t.Error(err)
			}
		})
	})
	if err := m.dirs[0].writeRecoveryPoints(); err != nil {
		t.Fatal(err)
	}
	fs.SetHook(nil)
	m = mustOpen(t, testOptions(mem.CrashClone(memfs.CrashOptions{}), topicConfig(1<<20), "/data"))
	l, _ = m.Log(testPartition)
	if all, err := l.CollectAborted(0, l.LogEndOffset()); err != nil || len(all) != 1 {
		t.Errorf("%v has the aborted transactions %v, %v, want one", l, all, err)
	}
}

// Segments that recovery removes after a power failure must not reappear after a second power failure and overlap new
// records.
func TestRecoverySurvivesSecondPowerFailure(t *testing.T) {
	t.Parallel()
	c := topicConfig(15_000) // A segment holds two large batches.
	for seed := range testtier.Pick[uint64](40, 300) {
		mem := memfs.New()
		l := mustCreate(t, mustOpen(t, testOptions(mem, c, "/data")), testPartition)
		mustAppend(t, l, newBatch(1, 100, 1))
		if err := l.Flush(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		for _, size := range []int{3000, 500} {
			// Write large batches before the first crash and smaller ones before the second, so that the segment
			// boundaries differ.
			for range 12 {
				mustAppend(t, l, newBatch(2, size, 1))
			}
			mem = mem.CrashClone(memfs.CrashOptions{Seed: seed, KeepPercent: 80})
			m := mustOpen(t, testOptions(mem, c, "/data"))
			if d := m.DamagedLogs(); len(d) > 0 {
				t.Fatalf("seed %d: %v", seed, d[0].Damage())
			}
			var ok bool
			if l, ok = m.Log(testPartition); !ok {
				l = mustCreate(t, m, testPartition)
			}
		}
	}
}
