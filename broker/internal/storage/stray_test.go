package storage

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// createStray creates a stray log with 20 records in several segments.
func createStray(t *testing.T, o Options) (topicID kafka.UUID) {
	t.Helper()
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	for i := range 10 {
		mustAppend(t, l, newBatch(2, 50, int64(i)))
	}
	if err := m.MarkStray(testPartition); err != nil {
		t.Fatal(err)
	}
	mustClose(t, m)
	return l.TopicID()
}

func checkRecords(t *testing.T, l *Log, want kafka.Offset) {
	t.Helper()
	if end := l.LogEndOffset(); end != want {
		t.Fatalf("got log end offset %d, want %d", end, want)
	}
	next := kafka.Offset(0)
	for _, b := range readAll(t, l, 0) {
		if b.BaseOffset() != next || b.Check() != nil {
			t.Fatalf("got a batch at offset %d, want offset %d (check: %v)", b.BaseOffset(), next, b.Check())
		}
		next = b.NextOffset()
	}
	if next != want {
		t.Fatalf("got records up to offset %d, want %d", next, want)
	}
}

// A log becomes stray if the cluster metadata is temporarily lost. It is restored when its topic ID reappears.
func TestStrayLogIsRestoredOnlyIfTopicIDMatches(t *testing.T) {
	t.Parallel()
	o := testOptions(memfs.New(), topicConfig(400), "/a", "/b")
	id := createStray(t, o)
	m := mustOpen(t, o)
	if l, err := m.Create(testPartition, kafka.NewUUID(), kafka.UUID{}); err != nil || l.LogEndOffset() != 0 {
		t.Fatalf("a new topic with the same name did not get an empty log: %v", err)
	}
	if err := m.Delete(testPartition); err != nil {
		t.Fatal(err)
	}
	l, err := m.Resume(testPartition, id, kafka.UUID{})
	if err != nil {
		t.Fatal(err)
	}
	checkRecords(t, l, 20)
	mustAppend(t, l, newBatch(1, 50, 99))
	mustClose(t, m)
	m = mustOpen(t, o)
	if l, err = m.Resume(testPartition, id, kafka.UUID{}); err != nil || len(m.strays) > 0 {
		t.Fatalf("%v, %d strays", err, len(m.strays))
	}
	checkRecords(t, l, 21)
}

// A broker that started without its metadata log may have created an empty log for the partition. The stray log must
// replace it.
func TestRestoredStrayLogReplacesEmptyLogOfSamePartition(t *testing.T) {
	t.Parallel()
	for _, empty := range []string{"/a/orders-3", "/b/orders-3"} {
		fs := memfs.New()
		id := createStray(t, testOptions(fs, topicConfig(400), "/a"))
		if err := fs.MkdirAll(empty, 0o755); err != nil {
			t.Fatal(err)
		}
		m := mustOpen(t, testOptions(fs, topicConfig(400), "/a", "/b"))
		l, err := m.Resume(testPartition, id, kafka.UUID{})
		if err != nil {
			t.Fatal(err)
		}
		checkRecords(t, l, 20)
		if there, _ := vfs.Exists(fs, "/b/orders-3"); there {
			t.Error("the empty directory is still there")
		}
		mustClose(t, m)
	}
}

// If both the current and the stray log have records, only an operator can decide which one to keep.
func TestStrayLogDoesNotReplaceLogWithRecords(t *testing.T) {
	t.Parallel()
	fs := memfs.New()
	id := createStray(t, testOptions(fs, topicConfig(400), "/a"))
	o := testOptions(fs, topicConfig(400), "/b")
	m := mustOpen(t, o)
	l, err := m.Create(testPartition, id, kafka.UUID{})
	if err != nil {
		t.Fatal(err)
	}
	mustAppend(t, l, newBatch(3, 50, 1))
	mustClose(t, m)
	var log bytes.Buffer
	o = testOptions(fs, topicConfig(400), "/a", "/b")
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	m = mustOpen(t, o)
	defer mustClose(t, m)
	if l, err = m.Resume(testPartition, id, kafka.UUID{}); err != nil || len(m.strays) != 1 {
		t.Fatalf("%v, %d strays", err, len(m.strays))
	}
	checkRecords(t, l, 3)
	m.ReportStrays()
	for _, want := range []string{
		"two directories with records", "dir=" + m.strays[0].Path, "other=/b/orders-3", "topic.id=" + id.String(),
		"logEndOffset=20", "bytes=", "lastWritten=",
	} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("the log output does not contain %q: %s", want, log.String())
		}
	}
}

// After any I/O error or power failure during the restore of a stray log, the next attempt must find every record
// exactly once.
func TestStrayLogRestoreIsIdempotent(t *testing.T) {
	t.Parallel()
	base := memfs.New()
	id := createStray(t, testOptions(base, topicConfig(400), "/a"))
	base = base.CrashClone(memfs.CrashOptions{KeepPercent: 100})
	tested := 0
	for cause, kinds := range map[error][]faultfs.Kind{
		// The transient errors are not injected into syncs, because a failed sync is always permanent.
		syscall.EIO:    nil,
		syscall.ENOSPC: {faultfs.Create, faultfs.Write, faultfs.Rename},
		syscall.EMFILE: {faultfs.Open, faultfs.Create},
	} {
		for n, hit := 1, true; hit; n += faultStride(3) {
			fs := base.CrashClone(memfs.CrashOptions{KeepPercent: 100})
			faulty := faultfs.New(fs)
			m := mustOpen(t, testOptions(faulty, topicConfig(400), "/a"))
			fault := faulty.FailNth(n, cause, kinds...)
			l, err := m.Resume(testPartition, id, kafka.UUID{})
			hit = fault.Hits() > 0
			faulty.Clear()
			if vfs.IsTransient(cause) {
				if err != nil {
					l, err = m.Resume(testPartition, id, kafka.UUID{})
				}
				if err != nil {
					t.Fatalf("operation %d, %v: the retry failed: %v", n, cause, err)
				}
			}
			if err == nil {
				checkRecords(t, l, 20)
			}
			for keep := range 3 {
				crashed := fs.CrashClone(memfs.CrashOptions{KeepPercent: keep * 50, Seed: uint64(n)})
				t.Run(fmt.Sprint(cause, n, keep), func(t *testing.T) {
					m := mustOpen(t, testOptions(crashed, topicConfig(400), "/a"))
					l, err := m.Resume(testPartition, id, kafka.UUID{})
					if err != nil {
						t.Fatal(err)
					}
					checkRecords(t, l, 20)
					mustClose(t, m)
				})
			}
			tested++
		}
	}
	if tested < 30 {
		t.Errorf("got %d tested operations, want at least 30", tested)
	}
}

// MarkStray must succeed on a full disk, because it runs during startup. The rename to -stray is postponed until a new
// topic with the same name needs the directory name.
func TestMarkStraySucceedsOnFullDisk(t *testing.T) {
	t.Parallel()
	for _, cause := range []error{syscall.ENOSPC, syscall.EMFILE} {
		mem := memfs.New()
		fs := faultfs.New(mem)
		m := mustOpen(t, testOptions(fs, topicConfig(400), "/data"))
		l := mustCreate(t, m, testPartition)
		id := l.TopicID()
		mustAppend(t, l, newBatch(20, 1, 1))
		fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Rename}, Path: "/data/orders-3", Err: cause})
		if err := m.MarkStray(testPartition); err != nil || m.dirs[0].err() != nil {
			t.Fatalf("%v: %v, %v", cause, err, m.dirs[0].err())
		}
		if _, err := m.Create(testPartition, kafka.NewUUID(), kafka.UUID{}); !errors.Is(err, kerr.KafkaStorageError) {
			t.Errorf("creating another topic in the same directory: got %v, want KAFKA_STORAGE_ERROR", err)
		}
		fs.Clear()
		if l, err := m.Create(testPartition, kafka.NewUUID(), kafka.UUID{}); err != nil || l.LogEndOffset() != 0 {
			t.Fatalf("%v, %v", l, err)
		}
		if err := m.Delete(testPartition); err != nil {
			t.Fatal(err)
		}
		l, err := m.Create(testPartition, id, kafka.UUID{})
		if err != nil {
			t.Fatal(err)
		}
		checkRecords(t, l, 20)
		mustClose(t, m)
	}
}

func TestIsSystemDirRecognizesPlatformDirectories(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]bool{
		"lost+found":                true,
		".snapshot":                 true,
		".Trash":                    true,
		".Trash-1000":               true,
		"..data":                    true,
		"..2026_12_17_20_57_40.123": true,
		"orders-0":                  false,
		".orders-0":                 false,
		".Trash-0":                  false,
		"photos":                    false,
		"__cluster_metadata-0":      false,
		"orders-0.0123456789abcdef0123456789abcdef-stray": false,
	} {
		if got := IsSystemDir(name); got != want {
			t.Errorf("IsSystemDir(%q) = %v", name, got)
		}
	}
}
