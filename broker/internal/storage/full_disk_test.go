package storage

import (
	"errors"
	"fmt"
	"math"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// collectPowerFailureStates runs do and returns the disk states that a power failure before each write operation could
// leave. The returned disks have unlimited capacity.
func collectPowerFailureStates(mem *memfs.FS, fs *faultfs.FS, do func()) (left []*memfs.FS) {
	fs.SetHook(func(op faultfs.Op) {
		for range testtier.Pick(1, 10) {
			if op.Kind.IsMutation() {
				crashed := mem.CrashClone(memfs.CrashOptions{Seed: uint64(len(left)), KeepPercent: 60, TearPercent: 30})
				crashed.SetCapacity(-1)
				left = append(left, crashed)
			}
		}
	})
	do()
	fs.SetHook(nil)
	return left
}

// A truncation needs no free space. After a power failure the log ends between its new and its old end offset. The
// recovery points of other logs must survive, because recovery needs them to distinguish damage from lost writes.
func TestTruncationSucceedsOnFullDisk(t *testing.T) {
	t.Parallel()
	for name, truncate := range map[string]func(*Log) error{
		"partial":    func(l *Log) error { return l.TruncateTo(4) },
		"everything": func(l *Log) error { return l.TruncateFullyAndStartAt(1) },
	} {
		mem := memfs.New()
		fs := faultfs.New(mem)
		m := mustOpen(t, testOptions(fs, crashConfig(), "/data"))
		other := kafka.TopicPartition{Topic: "payments"}
		for _, tp := range []kafka.TopicPartition{other, testPartition} {
			l := mustCreate(t, m, tp)
			for i := range 10 {
				mustAppend(t, l, newBatch(1, 100, int64(i)))
			}
			mustSync(t, l)
			commitAll(l)
			if err := l.IncrementLogStartOffset(2); err != nil {
				t.Fatal(err)
			}
		}
		m.checkpointRecoveryPoints()
		m.checkpointLogStarts()
		mem.SetCapacity(0)
		l, _ := m.Log(testPartition)
		left := collectPowerFailureStates(mem, fs, func() {
			if err := truncate(l); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
		start, end := l.LogStartOffset(), l.LogEndOffset()
		left = append(left, mem.CrashClone(memfs.CrashOptions{}))
		for i, fs := range left {
			points, err := checkpoint.ReadOffsets(fs, "/data/"+checkpoint.RecoveryPointFile)
			if err != nil || points[other] != 10 {
				t.Fatalf("%s: the recovery point of the other log is %d, %v", name, points[other], err)
			}
			fs.SetCapacity(-1)
			m, l := reopen(t, fs, testOptions(fs, crashConfig(), "/data"))
			if l.Damage() != nil || l.LogEndOffset() < end || l.LogEndOffset() > 10 ||
				i+1 == len(left) && (l.LogStartOffset() != start || l.LogEndOffset() != end) {
				t.Errorf("%s, power failure %d: %v, %v", name, i, l, l.Damage())
			}
			if l.Damage() == nil {
				readAll(t, l, l.LogStartOffset())
				mustAppend(t, l, newBatch(1, 10, 1))
			}
			mustClose(t, m)
		}
	}
}

// Retention frees space on a full disk even if the log start offset checkpoint cannot be written and files cannot be
// renamed. A power failure during this must not leave a log that is reported as damaged.
func TestRetentionFreesSpaceOnFullDisk(t *testing.T) {
	t.Parallel()
	for _, rejected := range []faultfs.Kind{faultfs.Lock, faultfs.Rename} {
		// The case that rejects file locks is a baseline without failures, because retention never locks a file.
		for _, full := range []bool{false, true} {
			// If full is set, the disk stays full even after retention has removed the first segment.
			name := fmt.Sprintf("%v rejected, full=%v", rejected, full)
			mem := memfs.New()
			fs := faultfs.New(mem)
			c := crashConfig()
			m := mustOpen(t, testOptions(fs, c, "/data"))
			l := mustCreate(t, m, testPartition)
			mustAppend(t, l, producerBatch(7, 0, true))
			mustAbort(t, l, 7)
			for i := range 20 {
				mustAppend(t, l, newBatch(1, 100, int64(i)))
			}
			mustSync(t, l)
			commitAll(l)
			m.checkpointRecoveryPoints()
			total, usable, _ := mem.DiskUsage("/data")
			mem.SetCapacity(total - usable)
			if full {
				mem.SetCapacity(0)
			}
			fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{rejected}, Path: "/data/orders-3/*", Err: errNoSpace})
			changeConfig(l, func(c *config.Topic) { c.RetentionBytes = 0 })
			left := collectPowerFailureStates(mem, fs, m.dirs[0].reclaimSpace)
			if n := len(logFiles(t, mem, l.Dir())); n != 1 {
				t.Errorf("%s: %d .log files are left", name, n)
			}
			for i, fs := range append(left, mem.CrashClone(memfs.CrashOptions{})) {
				fs.SetCapacity(-1)
				m, l := reopen(t, fs, testOptions(fs, c, "/data"))
				if l.Damage() != nil || l.LogEndOffset() != 22 {
					t.Fatalf("%s, power failure %d: %v, %v", name, i, l, l.Damage())
				}
				if aborted, err := l.CollectAborted(0, 22); err != nil || l.LogStartOffset() == 0 && len(aborted) != 1 {
					t.Errorf("%s, power failure %d: aborted transactions %v, %v", name, i, aborted, err)
				}
				mustClose(t, m)
			}
		}
	}
}

// After a full truncation, a log may reuse the base offset of a segment whose removal is still pending. The pending
// removal must not delete the new files.
func TestDelayedSegmentDeletionKeepsNewSegmentWithSameName(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	fs := faultfs.New(mem)
	o := testOptions(fs, topicConfig(200), "/data")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	follow := func(records kafka.Offset) {
		for offset := kafka.Offset(0); offset < records; offset += 2 {
			if _, err := l.AppendAsFollower(fetched(offset, 0), 0); err != nil {
				t.Fatal(err)
			}
		}
		commitAll(l)
	}
	follow(12)
	if err := l.IncrementLogStartOffset(6); err != nil {
		t.Fatal(err)
	}
	fs.Inject(faultfs.Fault{
		Kinds: []faultfs.Kind{faultfs.Rename, faultfs.Remove},
		Path:  "/data/orders-3/*",
		Err:   syscall.EMFILE,
	})
	m.dirs[0].reclaimSpace()
	if l.Segments()[0].BaseOffset == 0 {
		t.Fatal("nothing was deleted")
	}
	fs.Clear()
	if err := l.TruncateFullyAndStartAt(0); err != nil {
		t.Fatal(err)
	}
	follow(6)
	m.dirs[0].removeDue(math.MaxInt64)
	mustClose(t, m)
	m, l = reopen(t, mem, o)
	checkRecords(t, l, 6)
	mustClose(t, m)
}

// If an append fails and its partial write cannot be truncated immediately, the bytes must not remain in the sealed
// segment.
func TestPartialWriteIsRemovedWhenSegmentIsRolled(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	fs := faultfs.New(mem)
	o := testOptions(fs, topicConfig(1<<20), "/data")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	mustAppend(t, l, newBatch(1, 10, 1))
	fs.Inject(faultfs.Fault{Path: "*.log", Kinds: []faultfs.Kind{faultfs.Write}, Times: 1, Err: errNoSpace, Torn: true})
	fs.Inject(faultfs.Fault{Path: "*.log", Kinds: []faultfs.Kind{faultfs.Truncate}, Times: 1, Err: errNoSpace})
	if _, err := l.AppendAsLeader(newBatch(1, 1000, 1), 1, clientAppend); !errors.Is(err, kerr.KafkaStorageError) {
		t.Fatal(err)
	}
	if err := l.Roll(); err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, newBatch(1, 10, 1))
	mustClose(t, m)
	m, l = reopen(t, mem, o)
	defer mustClose(t, m)
	if got := readAll(t, l, 0); len(got) != 2 {
		t.Errorf("got %d batches, want 2", len(got))
	}
	if want := l.Segments()[0]; want.Size > 200 {
		t.Errorf("the sealed segment has %d bytes", want.Size)
	}
}

// The time index of a sealed segment must end with its largest timestamp. If that entry cannot be written on a full
// disk, the log must not roll.
func TestTimeIndexIsCompleteAfterSegmentRollOnFullDisk(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	fs := faultfs.New(mem)
	c := topicConfig(1 << 20)
	c.IndexIntervalBytes = 100
	o := testOptions(fs, c, "/data")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	for i := range 500 {
		// Append so many batches that some index entries have been written to the index file while others are still
		// buffered in memory.
		mustAppend(t, l, newBatch(1, 300, int64(1000*(i+1))))
	}
	fs.Inject(faultfs.Fault{Path: "*0.timeindex", Kinds: []faultfs.Kind{faultfs.Write}, Err: errNoSpace})
	if err := l.Roll(); err != nil && !errors.Is(err, kerr.KafkaStorageError) {
		t.Fatal(err)
	}
	fs.Clear()
	mustAppend(t, l, newBatch(1, 300, 500)) // This batch goes into the old segment if the roll failed.
	mustClose(t, m)
	_, l = reopen(t, mem.CrashClone(keepAll), o)
	if l.LogEndOffset() != 501 {
		t.Fatalf("got %v, want end offset 501", l)
	}
	if found, err := l.OffsetForTimestamp(500_000); err != nil || found.Offset != 499 {
		t.Errorf("the record with the largest timestamp: %+v, %v", found, err)
	}
}

// On a full disk, appends are rejected while reads and restarts still work. Appends succeed again once there is space.
func TestFullDiskRejectsAppendsUntilSpaceIsFreed(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	c := topicConfig(5000)
	c.FileDeleteDelayMs = 0
	o := testOptions(mem, c, "/data")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	for range 8 {
		mustAppend(t, l, newBatch(1, 1000, 1))
	}
	mem.SetCapacity(0)
	full := func(l *Log) {
		t.Helper()
		for range 6 { // A few appends may still fit into the file's last disk block.
			_, _ = l.AppendAsLeader(newBatch(1, 2000, 1), 1, clientAppend)
		}
		_, err := l.AppendAsLeader(newBatch(1, 2000, 1), 1, clientAppend)
		if !errors.Is(err, kerr.KafkaStorageError) {
			t.Fatalf("append to a full disk: %v", err)
		}
	}
	full(l)
	end := l.LogEndOffset()
	if got := readAll(t, l, 0); got[len(got)-1].NextOffset() != end {
		t.Fatal("reads fail on a full disk")
	}
	mustClose(t, m)
	m = mustOpen(t, o)
	l, _ = m.Log(testPartition)
	if l.LogEndOffset() != end {
		t.Fatalf("the log ends at %d after a restart with a full disk, want %d", l.LogEndOffset(), end)
	}
	full(l)
	mem.SetCapacity(-1)
	mustAppend(t, l, newBatch(1, 2000, 1))
	if m.Dirs()[0].Err != nil {
		t.Fatal("a full disk took the directory offline")
	}
	mustClose(t, m)
}

func TestFailedCreateLeavesNoDirectory(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	m := mustOpen(t, testOptions(mem, topicConfig(5000), "/data"))
	mem.SetCapacity(0)
	_, err := m.Create(testPartition, kafka.NewUUID(), kafka.UnassignedDirectory)
	if !errors.Is(err, kerr.KafkaStorageError) {
		t.Fatalf("a new log on a full disk: %v", err)
	}
	if _, err := mem.Stat("/data/" + testPartition.String()); !isNotExist(err) {
		t.Errorf("the partition directory was not removed: %v", err)
	}
	mustClose(t, m)
}
