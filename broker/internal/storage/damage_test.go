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

// logFiles returns the content of the .log files of the test partition, wherever its
// directory is.
func logFiles(t *testing.T, fs *memfs.FS, folder string) map[string]string {
	t.Helper()
	files := map[string]string{}
	entries, err := fs.ReadDir(folder)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if filepath.Ext(e.Name()) == ".log" {
			data, err := vfs.ReadFile(fs, filepath.Join(folder, e.Name()))
			if err != nil {
				t.Fatal(err)
			}
			files[e.Name()] = string(data)
		}
	}
	return files
}

// A log that lacks what was on disk, or has bytes that nobody wrote, is not touched: its
// partition is offline until the files are right again, and the others go on.
func TestDamagedLogStaysAsItIs(t *testing.T) {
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
	removeAll := func(t *testing.T, fs vfs.FS, folder string) {
		for _, name := range []string{first, middle, last} {
			remove(t, fs, filepath.Join(folder, name))
		}
	}
	half := change(func(b []byte) []byte { return b[:len(b)/2] })
	empty := change(func([]byte) []byte { return nil })
	flip := change(func(b []byte) []byte { b[len(b)-20] ^= 4; return b })
	zero := change(func(b []byte) []byte { return make([]byte, len(b)) })
	for _, test := range []struct {
		name, file string
		damage     func(*testing.T, vfs.FS, string)
		unread     bool // After a clean stop a start does not look at all bytes.
	}{
		{"first segment gone", first, remove, false},
		{"middle segment gone", middle, remove, false},
		{"last segment gone", last, remove, false},
		{"middle segment empty", middle, empty, false},
		{"last segment empty", last, empty, false},
		{"last segment cut", last, half, false},
		{"last segment zeroed", last, zero, false},
		{"a bit in the last segment", last, flip, true},
		{"all segments gone", "", removeAll, false},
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
				folder := filepath.Join("/data", testPartition.String())
				sound := logFiles(t, mem, folder)
				if len(sound) != 3 {
					t.Fatalf("files %v", sound)
				}
				test.damage(t, mem, filepath.Join(folder, test.file))
				damaged := logFiles(t, mem, folder)
				o.FS = mem
				for range 2 { // A start must not make the next one believe that all is well.
					m = mustOpen(t, o)
					l, _ := m.Log(testPartition)
					if l.Damage() == nil || !errors.Is(l.Offline(), kerr.KafkaStorageError) {
						t.Fatalf("%v is online", l)
					}
					if _, err := m.Create(testPartition, l.TopicID(), kafka.UUID{}); !errors.Is(err, kerr.KafkaStorageError) {
						t.Errorf("Create: %v", err)
					}
					if l, _ := m.Log(other); len(readAll(t, l, 0)) != 11 {
						t.Errorf("the other partition: %v", l)
					}
					mustClose(t, m)
					if now := logFiles(t, mem, folder); !maps.Equal(now, damaged) {
						t.Fatal("the start changed the files")
					}
				}
				restored := mem.CrashClone(keepAll)
				for name, data := range sound {
					if err := vfs.WriteFile(restored, filepath.Join(folder, name), []byte(data)); err != nil {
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
					t.Errorf("created anew: %v", l)
				}
				mustClose(t, m)
			})
		}
	}
}

// The records of a partition may lie in a directory that is offline: then the partition
// does not begin empty in another, unless it is new.
func TestPartitionOfAnOfflineDirectoryIsNotCreatedElsewhere(t *testing.T) {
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
		t.Errorf("%v, %v", l, err)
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

// One bit in partition.metadata makes no other topic of it.
func TestTopicIDWithAFlippedBitIsTakenFromTheMetadata(t *testing.T) {
	mem := memfs.New()
	o := testOptions(mem, topicConfig(1<<20), "/data")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	mustAppend(t, l, newBatch(1, 10, 1))
	id := l.TopicID()
	mustClose(t, m)
	name := filepath.Join("/data", testPartition.String(), "partition.metadata")
	right, err := vfs.ReadFile(mem, name)
	if err != nil {
		t.Fatal(err)
	}
	for i := range len(right) * 8 {
		fs := mem.CrashClone(keepAll)
		f, err := fs.OpenFile(name, os.O_RDWR, 0)
		if err == nil {
			_, err = f.WriteAt([]byte{right[i/8] ^ 1<<(i%8)}, int64(i/8))
		}
		if err != nil {
			t.Fatal(err)
		}
		o.FS = fs
		m := mustOpen(t, o)
		if l, err := m.Resume(testPartition, id, kafka.UUID{}); err != nil || l.LogEndOffset() != 1 || l.TopicID() != id {
			t.Errorf("bit %d: %v, %v", i, l, err)
		}
		if _, err := m.Resume(testPartition, kafka.NewUUID(), kafka.UUID{}); !errors.Is(err, kerr.InconsistentTopicID) {
			t.Errorf("another topic: %v", err)
		}
		mustClose(t, m)
	}
}

// A roll that failed leaves an empty file in the middle of the segment that went on.
func TestEmptyFileOfAFailedRollIsPassedOver(t *testing.T) {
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

// Retention may have taken all that was on disk, and a power failure the name of the segment
// after it: then nothing is missing.
func TestIndexOfDeletedRecordsIsNoDamage(t *testing.T) {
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
