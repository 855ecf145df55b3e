package storage

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// logFiles returns the contents of the .log files in a partition directory, by file name.
func logFiles(t *testing.T, fs *memfs.FS, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	entries, err := fs.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".log" {
			data, err := vfs.ReadFile(fs, filepath.Join(dir, e.Name()))
			if err != nil {
				t.Fatal(err)
			}
			files[e.Name()] = string(data)
		}
	}
	return files
}

// A log with missing or corrupt synced records is not modified. Its partition stays offline until the files are
// restored, and other partitions stay online.
func TestDamagedLogGoesOfflineAndIsNotModified(t *testing.T) {
	const first, middle, last = "00000000000000000000.log", "00000000000000000004.log", "00000000000000000008.log"
	change := func(edit func(b []byte) []byte) func(*testing.T, vfs.FS, string) {
		return func(t *testing.T, fs vfs.FS, name string) {
			b, err := vfs.ReadFile(fs, name)
			if err == nil {
				err = vfs.WriteFile(fs, name, edit(b))
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	remove := func(t *testing.T, fs vfs.FS, name string) {
		if err := fs.Remove(name); err != nil {
			t.Fatal(err)
		}
	}
	removeAll := func(t *testing.T, fs vfs.FS, dir string) {
		for _, name := range []string{first, middle, last} {
			remove(t, fs, filepath.Join(dir, name))
		}
	}
	half := change(func(b []byte) []byte { return b[:len(b)/2] })
	empty := change(func([]byte) []byte { return nil })
	flip := change(func(b []byte) []byte {
		b[len(b)-20] ^= 4
		return b
	})
	zero := change(func(b []byte) []byte { return make([]byte, len(b)) })
	for _, test := range []struct {
		name, file string
		damage     func(*testing.T, vfs.FS, string)
		// unread is true if startup after a clean shutdown does not read the corrupted bytes, and so cannot detect the
		// damage.
		unread bool
	}{
		{"first segment missing", first, remove, false},
		{"middle segment missing", middle, remove, false},
		{"last segment missing", last, remove, false},
		{"middle segment empty", middle, empty, false},
		{"last segment empty", last, empty, false},
		{"last segment truncated", last, half, false},
		{"last segment zeroed", last, zero, false},
		{"bit flip in the last segment", last, flip, true},
		{"all segments missing", "", removeAll, false},
	} {
		for _, killed := range []bool{false, true} {
			if !killed && test.unread {
				continue
			}
			t.Run(test.name+map[bool]string{true: ", killed", false: ", stopped"}[killed], func(t *testing.T) {
				mem := memfs.New()
				o := testOptions(mem, crashConfig(), "/data")
				m := mustOpen(t, o)
				other := kafka.TopicPartition{Topic: "payments"}
				for _, tp := range []kafka.TopicPartition{testPartition, other} {
					l := mustCreate(t, m, tp)
					for i := range 11 {
						mustAppend(t, l, newBatch(1, 80, int64(1000+i)))
					}
					commitAll(l)
					mustSync(t, l)
				}
				m.checkpointRecoveryPoints()
				if killed {
					mem = mem.CrashClone(keepAll)
				} else {
					mustClose(t, m)
				}
				dir := filepath.Join("/data", testPartition.String())
				intact := logFiles(t, mem, dir)
				if len(intact) != 3 {
					t.Fatalf("got files %v, want 3", intact)
				}
				test.damage(t, mem, filepath.Join(dir, test.file))
				damaged := logFiles(t, mem, dir)
				o.FS = mem
				for range 2 {
					// Open the log directory twice, to check that the first startup does not hide the corruption from
					// the second.
					m = mustOpen(t, o)
					l, _ := m.Log(testPartition)
					if l.Damage() == nil || !errors.Is(l.Offline(), kerr.KafkaStorageError) {
						t.Fatalf("%v is online", l)
					}
					_, err := m.Create(testPartition, l.TopicID(), kafka.UUID{})
					if !errors.Is(err, kerr.KafkaStorageError) {
						t.Errorf("Create: %v", err)
					}
					if l, _ := m.Log(other); len(readAll(t, l, 0)) != 11 {
						t.Errorf("the other partition: %v", l)
					}
					mustClose(t, m)
					if now := logFiles(t, mem, dir); !maps.Equal(now, damaged) {
						t.Fatal("opening the damaged log modified its files")
					}
				}
				restored := mem.CrashClone(keepAll)
				for name, data := range intact {
					if err := vfs.WriteFile(restored, filepath.Join(dir, name), []byte(data)); err != nil {
						t.Fatal(err)
					}
				}
				m, l := reopen(t, restored, o)
				if l.Damage() != nil || len(readAll(t, l, 0)) != 11 {
					t.Errorf("after the files were restored: %v, %v", l, l.Damage())
				}
				mustClose(t, m)
				m = mustOpen(t, o)
				if err := m.Delete(testPartition); err != nil {
					t.Fatal(err)
				}
				if l := mustCreate(t, m, testPartition); l.LogEndOffset() != 0 {
					t.Errorf("got %v after deleting and creating the log, want an empty log", l)
				}
				mustClose(t, m)
			})
		}
	}
}

// If a partition's records may be in an offline log directory, Resume must not create an empty log in another
// directory. New partitions can still be created.
func TestPartitionInOfflineLogDirIsNotRecreatedInAnotherLogDir(t *testing.T) {
	fs := faultfs.New(memfs.New())
	o := testOptions(fs, topicConfig(1<<20), "/a", "/b")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	mustAppend(t, l, newBatch(1, 10, 1))
	id, where := l.TopicID(), l.LogDir()
	mustClose(t, m)
	fs.Inject(faultfs.Fault{Path: where + "/*", Err: syscall.EIO})
	m = mustOpen(t, o)
	if l, err := m.Resume(testPartition, id, kafka.MigratingDirectory); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("Resume = %v, %v, want KAFKA_STORAGE_ERROR", l, err)
	}
	if _, err := m.Create(kafka.TopicPartition{Topic: "new"}, kafka.NewUUID(), kafka.UnassignedDirectory); err != nil {
		t.Error(err)
	}
	mustClose(t, m)
	fs.Clear()
	m = mustOpen(t, o)
	defer mustClose(t, m)
	if l, err := m.Resume(testPartition, id, kafka.MigratingDirectory); err != nil || l.LogEndOffset() != 1 {
		t.Errorf("after the repair: %v, %v", l, err)
	}
}

// A single flipped bit in partition.metadata must not make the log appear to belong to another topic.
func TestCorruptTopicIDIsRestoredFromClusterMetadata(t *testing.T) {
	mem := memfs.New()
	o := testOptions(mem, topicConfig(1<<20), "/data")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	mustAppend(t, l, newBatch(1, 10, 1))
	id := l.TopicID()
	mustClose(t, m)
	name := filepath.Join("/data", testPartition.String(), "partition.metadata")
	original, err := vfs.ReadFile(mem, name)
	if err != nil {
		t.Fatal(err)
	}
	for i := range len(original) * 8 {
		fs := mem.CrashClone(keepAll)
		f, err := fs.OpenFile(name, os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt([]byte{original[i/8] ^ 1<<(i%8)}, int64(i/8))
		}
		if err != nil {
			t.Fatal(err)
		}
		o.FS = fs
		m := mustOpen(t, o)
		l, err := m.Resume(testPartition, id, kafka.UUID{})
		if err != nil || l.LogEndOffset() != 1 || l.TopicID() != id {
			t.Errorf("bit %d: %v, %v", i, l, err)
		}
		if _, err := m.Resume(testPartition, kafka.NewUUID(), kafka.UUID{}); !errors.Is(err, kerr.InconsistentTopicID) {
			t.Errorf("another topic: %v", err)
		}
		mustClose(t, m)
	}
}

// A failed roll leaves an empty segment file whose base offset is within the range of the previous segment.
func TestOpenIgnoresEmptySegmentLeftByFailedSegmentRoll(t *testing.T) {
	for _, killed := range []bool{false, true} {
		mem := memfs.New()
		o := testOptions(mem, topicConfig(1<<20), "/data")
		m := mustOpen(t, o)
		l := mustCreate(t, m, testPartition)
		for range 10 {
			mustAppend(t, l, newBatch(1, 10, 1))
		}
		mustSync(t, l)
		m.checkpointRecoveryPoints()
		if killed {
			mem = mem.CrashClone(keepAll)
		} else {
			mustClose(t, m)
		}
		if err := vfs.WriteFile(mem, filepath.Join(l.Dir(), "00000000000000000005.log"), nil); err != nil {
			t.Fatal(err)
		}
		m, l = reopen(t, mem, o)
		if got := readAll(t, l, 0); len(got) != 10 || l.LogEndOffset() != 10 {
			t.Errorf("killed=%v: %d batches of %v", killed, len(got), l)
		}
		mustClose(t, m)
	}
}

// Retention may have deleted all synced records, and a power failure may have lost the file of the next segment. The
// log is then empty, not damaged.
func TestLeftoverIndexOfDeletedSegmentIsNotReportedAsDamage(t *testing.T) {
	mem := memfs.New()
	o := testOptions(mem, crashConfig(), "/data")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	for i := range 5 {
		mustAppend(t, l, newBatch(1, 80, int64(1000+i)))
	}
	mustSync(t, l)
	commitAll(l)
	m.checkpointRecoveryPoints()
	if err := l.IncrementLogStartOffset(5); err != nil {
		t.Fatal(err)
	}
	if err := l.SyncLogStart(); err != nil {
		t.Fatal(err)
	}
	mem = mem.CrashClone(keepAll)
	for name := range logFiles(t, mem, l.Dir()) {
		if err := mem.Remove(filepath.Join(l.Dir(), name)); err != nil {
			t.Fatal(err)
		}
	}
	m, l = reopen(t, mem, o)
	if l.Damage() != nil || l.LogStartOffset() != 5 || l.LogEndOffset() != 5 {
		t.Errorf("%v, %v", l, l.Damage())
	}
	mustClose(t, m)
}
