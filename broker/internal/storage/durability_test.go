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
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// keepAll is a crash of the process alone: the kernel keeps what was written.
var keepAll = memfs.CrashOptions{KeepPercent: 100}

// reopen opens what a crash left and gives the log of the test partition.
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

// commitAll moves the high watermark to the end.
func commitAll(l *Log) { l.SetHighWatermark(l.LogEndOffset()) }

// producerBatch is a batch of one record of an idempotent or transactional producer.
func producerBatch(id kafka.ProducerID, sequence int32, transactional bool) record.Batch {
	o := record.NewOptions(0)
	o.ProducerID, o.BaseSequence, o.Transactional = id, sequence, transactional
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

// survivor is something that must be there after a power failure, whatever else is lost.
type survivor struct {
	segmentBytes int // 1 MiB if 0.
	do           func(t *testing.T, m *Manager, fs *faultfs.FS)
	// check looks at the log of the test partition.
	check func(t *testing.T, l *Log) bool
}

func spans(start, end kafka.Offset) func(*testing.T, *Log) bool {
	return func(_ *testing.T, l *Log) bool { return l.LogStartOffset() == start && l.LogEndOffset() == end }
}

// knows reports whether a batch of producer 7 is taken for one that was sent before.
func knows(sequence int32) func(*testing.T, *Log) bool {
	return func(t *testing.T, l *Log) bool { return mustAppend(t, l, producerBatch(7, sequence, false)).Duplicate }
}

func hasOneAborted(t *testing.T, l *Log) bool {
	all, err := l.CollectAborted(0, l.LogEndOffset())
	return err == nil && len(all) == 1
}

// filled creates the log of the test partition with some records that are on disk and committed.
func filled(t *testing.T, m *Manager, records int) *Log {
	t.Helper()
	l := mustCreate(t, m, testPartition)
	for range records {
		mustAppend(t, l, newBatch(1, 10, 1_700_000_000_000))
	}
	mustSync(t, l)
	commitAll(l)
	return l
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var survivors = map[string]survivor{
	"records that were flushed, of a log that is newer than a sync of the disk": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			must(t, m.dirs[0].disk.Sync())
			filled(t, m, 3)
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
				m.checkpointRecoveryPoints() // The second takes a snapshot.
			}
		},
		check: hasOneAborted,
	},
	"offsets, when retention took all records": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := filled(t, m, 5)
			m.checkpointRecoveryPoints()
			changeConfig(l, func(c *config.Topic) { c.RetentionBytes = 0 })
			if n, err := l.DeleteOldSegments(m.env.now()); n != 1 || err != nil {
				t.Fatal(n, err)
			}
		},
		check: spans(5, 5),
	},
	"the deletion of records, when their segments go": {
		segmentBytes: 150,
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := filled(t, m, 6)
			must(t, l.IncrementLogStartOffset(l.Segments()[2].BaseOffset))
			m.checkpointLogStarts()
			if n, err := l.DeleteOldSegments(m.env.now()); n != 2 || err != nil {
				t.Fatal(n, err)
			}
			l.dir.startOffsetsChanged.Store(true) // By any other log of the directory.
			m.checkpointLogStarts()
		},
		check: spans(2, 6),
	},
	"the deletion of records that a client was told of": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := filled(t, m, 6)
			must(t, l.IncrementLogStartOffset(4))
			must(t, l.SyncLogStart())
		},
		check: spans(4, 6),
	},
	"the deletion of records on a disk that was full": {
		do: func(t *testing.T, m *Manager, fs *faultfs.FS) {
			l := filled(t, m, 6)
			must(t, l.IncrementLogStartOffset(4))
			fault := fs.Inject(faultfs.Fault{Path: "*log-start-offset-checkpoint*", Kinds: []faultfs.Kind{faultfs.Create, faultfs.Write}, Err: errNoSpace})
			must(t, l.SyncLogStart())
			if fault.Hits() == 0 {
				t.Fatal("nothing was written")
			}
			fs.Clear()
			m.checkpointLogStarts()
		},
		check: spans(4, 6),
	},
	"a new beginning below the log start offset": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := filled(t, m, 10)
			must(t, l.IncrementLogStartOffset(8))
			m.checkpointLogStarts()
			must(t, l.TruncateFullyAndStartAt(2))
			mustAppend(t, l, newBatch(3, 10, 1))
			mustSync(t, l)
		},
		check: spans(2, 5),
	},
	// A file whose write failed at its end may be there all the same.
	"a truncation after a failed checkpoint of the recovery point": {
		do: func(t *testing.T, m *Manager, fs *faultfs.FS) {
			l := filled(t, m, 8)
			fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.SyncDir}, Path: "/data", Err: syscall.EMFILE, Times: 1})
			m.dirs[0].checkpoint(m.dirs[0].writeRecoveryPoints)
			must(t, l.TruncateTo(4))
		},
		check: spans(0, 4),
	},
	"a truncation after a failed checkpoint of the log start offset": {
		do: func(t *testing.T, m *Manager, fs *faultfs.FS) {
			l := filled(t, m, 8)
			must(t, l.IncrementLogStartOffset(6))
			fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.SyncDir}, Path: "/data", Err: syscall.EMFILE, Times: 1})
			m.checkpointLogStarts()
			must(t, l.TruncateFullyAndStartAt(2))
		},
		check: spans(2, 2),
	},
	"leader epochs without those of truncated records": {
		do: func(t *testing.T, m *Manager, _ *faultfs.FS) {
			l := mustCreate(t, m, testPartition)
			appendWith := func(epoch kafka.LeaderEpoch) {
				_, err := l.AppendAsLeader(newBatch(1, 10, 1), epoch, client)
				must(t, err)
			}
			appendWith(3)
			appendWith(5)
			mustSync(t, l)
			m.checkpointRecoveryPoints() // Writes the epochs as well.
			must(t, l.TruncateTo(1))
			appendWith(3) // As a follower may: the new leader has more records of epoch 3.
		},
		check: func(_ *testing.T, l *Log) bool {
			epoch, _ := l.epochs.Latest()
			return epoch == 3
		},
	},
	"producers of an idle log after a clean stop": {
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
		check: knows(1),
	},
	"producers after a stop on a disk without space for their snapshot": {
		do: func(t *testing.T, m *Manager, fs *faultfs.FS) {
			mustAppend(t, mustCreate(t, m, testPartition), producerBatch(7, 0, false))
			fs.Inject(faultfs.Fault{Path: "*.snapshot", Kinds: []faultfs.Kind{faultfs.Create, faultfs.Write}, Err: errNoSpace})
			mustClose(t, m)
		},
		check: knows(0),
	},
}

func TestWhatOutlivesAPowerFailure(t *testing.T) {
	for name, test := range survivors {
		t.Run(name, func(t *testing.T) {
			mem := memfs.New()
			fs := faultfs.New(mem)
			c := topicConfig(cmp.Or(test.segmentBytes, 1<<20))
			test.do(t, mustOpen(t, testOptions(fs, c, "/data")), fs)
			for seed := range uint64(100) {
				crashed := mem.CrashClone(memfs.CrashOptions{Seed: seed, KeepPercent: int(seed % 3 * 50)})
				if _, l := reopen(t, crashed, testOptions(nil, c, "/data")); l.Damage() != nil || !test.check(t, l) {
					t.Fatalf("seed %d: %v, %v", seed, l, l.Damage())
				}
			}
		})
	}
}

// A topic that is deleted and created again under its name must not inherit what
// the checkpoints say of the old one: a start would cut or hide its records.
func TestCheckpointsOfADeletedTopicDoNotConcernItsSuccessor(t *testing.T) {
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

// Readers of committed data must skip an aborted transaction for good, even if the
// disk was full when its entry was to be written.
func TestAbortedTransactionSurvivesAFullDisk(t *testing.T) {
	for _, test := range []struct {
		name string
		stop func(t *testing.T, m *Manager, l *Log)
	}{
		{"clean stop", func(t *testing.T, m *Manager, _ *Log) { mustClose(t, m) }},
		{"crash after a checkpoint", func(_ *testing.T, m *Manager, _ *Log) {
			for range 3 {
				m.dirs[0].checkpointRecoveryPoints() // Its sync may go on for as long as the disk is full.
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
		for _, heals := range []bool{true, false} {
			mem := memfs.New()
			fs := faultfs.New(mem)
			o := testOptions(fs, topicConfig(1<<20), "/data")
			m := mustOpen(t, o)
			l := mustCreate(t, m, testPartition)
			mustAppend(t, l, producerBatch(7, 0, true))
			fs.Inject(faultfs.Fault{Path: "*.txnindex", Kinds: []faultfs.Kind{faultfs.Create, faultfs.Write}, Err: errNoSpace})
			mustAbort(t, l, 7)
			if heals {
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
				t.Errorf("%s, heals=%v: aborted transactions %v, %v", test.name, heals, all, err)
			}
		}
	}
}

// Indexes that a clean start builds anew are as durable as those it found.
func TestRebuiltIndexesOfASealedSegmentSurviveAPowerFailure(t *testing.T) {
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
			continue // It is built once more.
		}
		if got, err := vfs.ReadFile(fs, name); err != nil || string(got) != string(want) {
			t.Fatalf("seed %d: the time index has %d bytes, want %d, %v", seed, len(got), len(want), err)
		}
	}
}

// A checkpoint vouches for no more than what was complete when it was begun.
func TestAbortDuringACheckpoint(t *testing.T) {
	mem := memfs.New()
	fs := faultfs.New(mem)
	m := mustOpen(t, testOptions(fs, topicConfig(1<<20), "/data"))
	l, other := mustCreate(t, m, testPartition), mustCreate(t, m, kafka.TopicPartition{Topic: "other"})
	for _, l := range []*Log{l, other} {
		mustAppend(t, l, newBatch(2, 10, 1))
		commitAll(l)
		if err := l.Flush(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
	}
	if err := other.IncrementLogStartOffset(1); err != nil { // Its epochs are to be written.
		t.Fatal(err)
	}
	var once sync.Once
	fs.SetHook(func(op faultfs.Op) {
		if !strings.HasSuffix(op.Path, "other-0/leader-epoch-checkpoint.tmp") {
			return
		}
		once.Do(func() {
			full := fs.Inject(faultfs.Fault{Path: "*.txnindex", Kinds: []faultfs.Kind{faultfs.Create, faultfs.Write}, Err: errNoSpace})
			defer full.Remove()
			mustAppend(t, l, producerBatch(7, 0, true))
			mustAbort(t, l, 7)
			if err := l.Roll(); err != nil { // A start reads no further back than this.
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

// What the start after a power failure removes does not come back with a second one, beside
// new records of the same offsets.
func TestSecondPowerFailure(t *testing.T) {
	c := topicConfig(15_000) // Two batches.
	for seed := range uint64(300) {
		mem := memfs.New()
		l := mustCreate(t, mustOpen(t, testOptions(mem, c, "/data")), testPartition)
		mustAppend(t, l, newBatch(1, 100, 1))
		if err := l.Flush(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
		for _, size := range []int{3000, 500} { // The second time more go into a segment.
			for range 12 {
				mustAppend(t, l, newBatch(2, size, 1))
			}
			mem = mem.CrashClone(memfs.CrashOptions{Seed: seed, KeepPercent: 80})
			m := mustOpen(t, testOptions(mem, c, "/data"))
			if d := m.Damaged(); len(d) > 0 {
				t.Fatalf("seed %d: %v", seed, d[0].Damage())
			}
			var ok bool
			if l, ok = m.Log(testPartition); !ok {
				l = mustCreate(t, m, testPartition)
			}
		}
	}
}
