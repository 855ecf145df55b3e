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

	"github.com/twmb/franz-go/pkg/kerr"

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
	image := theirs.Image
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
	if !ours.Image.Equal(image.At(h.Offset-1, h.Epoch)) {
		t.Fatal("the metadata is not the same")
	}
	if n := len(ours.Records); n > 0 {
		t.Fatalf("%d records are kept beside the image", n)
	}
	// Read as a bootstrap snapshot, a file yields its records.
	count := func(id ID) int {
		s, err := readFile(fsys, id.path(testDir), Bootstrap)
		if err != nil {
			t.Fatal(err)
		}
		return len(s.Records)
	}
	if got, want := count(h.ID), count(kafkaSnapshot); got != want {
		t.Fatalf("%d records, Kafka has %d", got, want)
	}
}

// The test truncates the download at many positions, and makes each disk operation fail in turn. A snapshot file must
// have its final name only when it is complete.
func TestIncompleteSnapshotIsNeverInstalled(t *testing.T) {
	data := golden(t, kafkaSnapshot.Name())
	receive := func(fsys vfs.FS, n int) error {
		s, _, err := Open(options(fsys), keepLog)
		if err != nil {
			return err
		}
		received, err := s.Receive(kafkaSnapshot, 1, func(_ int64, w io.Writer) error {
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
	s, newest, err := Open(o, keepLog)
	if err != nil || newest.ID != kafkaSnapshot || newest.Image.Offset() != 34 {
		t.Fatalf("opened with %+v, %v", newest, err)
	}
	l := &fakeLog{}
	for i := range kafka.Offset(6) {
		h := Header{ID: ID{Offset: 40 + i, Epoch: 2}}
		// Commit 60 bytes at a time, so that every second commit reaches the size threshold for a new snapshot.
		s.RecordCommit(h, newest.Image.At(h.Offset-1, h.Epoch), 60)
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
	if _, newest, err := Open(o, keepLog); err != nil || newest.Offset != 45 {
		t.Errorf("opened again with %+v, %v", newest, err)
	}
}

func TestSnapshotsBecomeRarerAsTheyGrow(t *testing.T) {
	for _, c := range []struct{ configured, previous, want int64 }{
		{0, 1000, defaultBytes},
		{0, 3 * defaultBytes, 3 * defaultBytes},
		{defaultBytes, 3 * defaultBytes, defaultBytes},
	} {
		o, now := options(newTestFS(t)), time.Unix(1e9, 0)
		o.Bytes = c.configured
		o.Now = func() time.Time { return now }
		s, newest, err := Open(o, keepLog)
		if err != nil {
			t.Fatal(err)
		}
		s.files[0].size = c.previous
		s.RecordCommit(newest.Header, newest.Image, c.want-1)
		now = now.Add(burstPause)
		s.RecordCommit(newest.Header, newest.Image, 0)
		early := s.due != nil
		s.RecordCommit(newest.Header, newest.Image, 1)
		if early || s.due == nil {
			t.Errorf("%+v: the snapshot is not due after exactly the wanted bytes", c)
		}
	}
}

func TestSnapshotWaitsForTheEndOfABurst(t *testing.T) {
	for name, c := range map[string]struct {
		configured, burst int64
		pause             time.Duration
		isDue             bool
	}{
		"during a burst":          {0, defaultBytes, burstPause - 1, false},
		"after a burst":           {0, defaultBytes, burstPause, true},
		"during a very large one": {0, maxBurstFactor * defaultBytes, 0, true},
		"with an explicit limit":  {defaultBytes, defaultBytes, 0, true},
	} {
		o, now := options(newTestFS(t)), time.Unix(1e9, 0)
		o.Bytes = c.configured
		o.Now = func() time.Time { return now }
		s, newest, err := Open(o, keepLog)
		if err != nil {
			t.Fatal(err)
		}
		s.RecordCommit(newest.Header, newest.Image, c.burst)
		now = now.Add(c.pause)
		s.RecordCommit(newest.Header, newest.Image, 1)
		if isDue := s.due != nil; isDue != c.isDue {
			t.Errorf("%s: the snapshot is due: %t", name, isDue)
		}
	}
}

func TestDownloadResumesOnlyInTheSameFile(t *testing.T) {
	data, id := golden(t, kafkaSnapshot.Name()), ID{Offset: 50, Epoch: 1}
	for name, c := range map[string]struct {
		id   ID
		from kafka.NodeID
		err  error
		want int64
	}{
		"same file":        {id, 1, io.EOF, 100},
		"another node":     {id, 2, io.EOF, 0},
		"another snapshot": {ID{Offset: 40, Epoch: 1}, 1, io.EOF, 0},
		"shorter file":     {id, 1, kerr.PositionOutOfRange, 0},
	} {
		fsys := newTestFS(t)
		s, _, err := Open(options(fsys), keepLog)
		if err != nil {
			t.Fatal(err)
		}
		_, err = s.Receive(c.id, c.from, func(_ int64, w io.Writer) error {
			_, err := w.Write(data[:100])
			return errors.Join(err, c.err)
		})
		if !errors.Is(err, ErrInterrupted) {
			t.Fatalf("%s: got %v, want an interruption", name, err)
		}
		_, err = s.Receive(id, 1, func(position int64, w io.Writer) error {
			if position != c.want {
				t.Errorf("%s: the download continues at %d, want %d", name, position, c.want)
			}
			_, err := w.Write(data[position:])
			return err
		})
		if files, _ := fsys.ReadDir(testDir); err != nil || len(files) != 2 {
			t.Errorf("%s: got %d files, want the old and the received snapshot; error: %v", name, len(files), err)
		}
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
		_, _ = Read(fsys, "/", kafkaSnapshot) // Reading an arbitrary file may fail, but must not panic.
	})
}
