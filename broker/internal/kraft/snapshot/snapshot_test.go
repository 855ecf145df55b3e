package snapshot

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"
	"time"

	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

const testDir = "/md"

// kafkaSnapshot is the ID of a snapshot that Apache Kafka 4.4.0 wrote.
var kafkaSnapshot = ID{Offset: 35, Epoch: 1}

func golden(t testing.TB, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("..", "quorum", "testdata", "kafka", "dynamic", name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func keepLog(ID) error { return nil }

// newTestFS returns a file system that contains Kafka's snapshot.
func newTestFS(t testing.TB) *memfs.FS {
	t.Helper()
	fsys := memfs.New()
	err := errors.Join(fsys.MkdirAll(testDir, 0o755), fsys.SyncDir("/"),
		vfs.WriteFileAtomic(fsys, kafkaSnapshot.path(testDir), golden(t, kafkaSnapshot.Name())))
	if err != nil {
		t.Fatal(err)
	}
	return fsys
}

func options(fsys vfs.FS) Options {
	return Options{
		FS:             fsys,
		Dir:            testDir,
		Logger:         slog.New(slog.DiscardHandler),
		Now:            func() time.Time { return time.UnixMilli(10_000) },
		Bytes:          100,
		RetentionBytes: -1,
		Retention:      -1,
	}
}

// TestSnapshotWriteReadRoundTrip builds the image of Kafka's snapshot, writes it as a new snapshot, and reads that
// back.
func TestSnapshotWriteReadRoundTrip(t *testing.T) {
	fsys := newTestFS(t)
	theirs, err := Read(fsys, testDir, kafkaSnapshot)
	if err != nil {
		t.Fatal(err)
	}
	image, err := theirs.Image()
	if err != nil {
		t.Fatal(err)
	}
	if theirs.KRaftVersion != 1 || len(theirs.Voters) != 1 {
		t.Fatalf("Kafka's header: %+v", theirs.Header)
	}
	h := Header{ID: ID{Offset: 36, Epoch: 4}, Timestamp: 5, KRaftVersion: 1, Voters: theirs.Voters}
	if err := Write(fsys, testDir, h, image.Records(), time.UnixMilli(9)); err != nil {
		t.Fatal(err)
	}
	ours, err := Read(fsys, testDir, h.ID)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(ours.Header, h) {
		t.Fatalf("read %+v, wrote %+v", ours.Header, h)
	}
	again, err := ours.Image()
	if err != nil || !again.Equal(image.At(again.Offset(), again.Epoch())) {
		t.Fatalf("the metadata is not the same: %v", err)
	}
	if len(ours.Records) != len(theirs.Records) {
		t.Fatalf("%d records, Kafka has %d", len(ours.Records), len(theirs.Records))
	}
}

// The test truncates the download at many positions, and makes each disk operation fail in turn. A snapshot file must
// have its final name only when it is complete.
func TestIncompleteSnapshotIsNeverInstalled(t *testing.T) {
	data := golden(t, kafkaSnapshot.Name())
	receive := func(fsys vfs.FS, n int) error {
		s, _, _, err := Open(options(fsys), keepLog)
		if err != nil {
			return err
		}
		received, err := s.Receive(t.Context(), kafkaSnapshot, func(_ context.Context, w io.Writer) error {
			_, err := w.Write(data[:n])
			return err
		})
		if err != nil {
			return err
		}
		return s.Install(received.Header, keepLog)
	}
	check := func(fsys *memfs.FS, desc string, n int) {
		t.Helper()
		crashed := fsys.CrashClone(memfs.CrashOptions{Seed: uint64(n), KeepPercent: 50})
		for _, fsys := range []*memfs.FS{fsys, crashed} {
			if have, _ := vfs.Exists(fsys, kafkaSnapshot.path(testDir)); have {
				if _, err := Read(fsys, testDir, kafkaSnapshot); err != nil {
					t.Fatalf("%s %d: %v", desc, n, err)
				}
			}
		}
	}
	for n := 0; n < len(data); n += 97 {
		fsys := memfs.New()
		if err := errors.Join(fsys.MkdirAll(testDir, 0o755), fsys.SyncDir("/")); err != nil {
			t.Fatal(err)
		}
		if err := receive(fsys, n); err == nil {
			t.Fatalf("accepted a snapshot with only %d of %d bytes", n, len(data))
		}
		check(fsys, "cut at", n)
	}
	for n := 1; ; n++ {
		inner := memfs.New()
		if err := errors.Join(inner.MkdirAll(testDir, 0o755), inner.SyncDir("/")); err != nil {
			t.Fatal(err)
		}
		fsys := faultfs.New(inner)
		injected := fsys.FailNth(n, errors.New("the disk failed"))
		err := receive(fsys, len(data))
		if injected.Hits() == 0 {
			if err != nil || n < 5 {
				t.Fatalf("without a fault: %v", err)
			}
			return
		}
		check(inner, "fault", n)
	}
}

// fakeLog records up to which offset the Store has deleted the log.
type fakeLog struct{ start kafka.Offset }

func (l *fakeLog) Size() int64 { return 0 }

func (l *fakeLog) DeleteBefore(_ context.Context, s Header) error {
	l.start = s.Offset
	return nil
}

// The Store writes a snapshot when enough bytes are committed, and deletes the oldest snapshots together with the log
// that they cover.
func TestStoreEnforcesRetention(t *testing.T) {
	fsys := newTestFS(t)
	o := options(fsys)
	o.RetentionBytes = int64(len(golden(t, kafkaSnapshot.Name()))) * 5 / 2
	s, newest, image, err := Open(o, keepLog)
	if err != nil || newest.ID != kafkaSnapshot || image.Offset() != 34 {
		t.Fatalf("opened with %+v, %v", newest, err)
	}
	l := &fakeLog{}
	for i := range kafka.Offset(6) {
		h := Header{ID: ID{Offset: 40 + i, Epoch: 2}}
		// Commit 60 bytes at a time, so that every second commit reaches the size threshold for a new snapshot.
		s.RecordCommit(h, image.At(h.Offset-1, h.Epoch), 60)
		s.Maintain(t.Context(), l)
	}
	s.Maintain(t.Context(), l)
	if got := s.Newest(); got.Offset != 45 {
		t.Errorf("got newest snapshot %+v, want offset 45", got)
	}
	var offsets []kafka.Offset
	for _, f := range s.files {
		offsets = append(offsets, f.Offset)
	}
	if !slices.Equal(offsets, []kafka.Offset{43, 45}) || l.start != 43 {
		t.Errorf("snapshots at %v, the log begins at %d", offsets, l.start)
	}
	if _, newest, _, err := Open(o, keepLog); err != nil || newest.Offset != 45 {
		t.Errorf("opened again with %+v, %v", newest, err)
	}
}

func FuzzRead(f *testing.F) {
	f.Add(golden(f, kafkaSnapshot.Name()))
	f.Add(golden(f, Bootstrap.Name()))
	f.Fuzz(func(t *testing.T, data []byte) {
		fsys := memfs.New()
		if err := vfs.WriteFile(fsys, kafkaSnapshot.path("/"), data); err != nil {
			t.Fatal(err)
		}
		if s, err := Read(fsys, "/", kafkaSnapshot); err == nil {
			_, _ = s.Image() // Building a metadata image from an arbitrary snapshot may fail, but must not panic.
		}
	})
}
