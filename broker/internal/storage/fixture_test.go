package storage

import (
	"bytes"
	"errors"
	"log/slog"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// logFixture is a log in /a, the first of the log directories /a, /b and /c. Its clock is manual, and no periodic task
// runs.
type logFixture struct {
	*Log
	t        *testing.T
	m        *Manager
	mem      *memfs.FS
	fs       *faultfs.FS
	options  Options
	clock    testClock
	messages bytes.Buffer
}

var (
	// dirIDs holds the IDs of the log directories of a logFixture.
	dirIDs = map[string]kafka.UUID{"/a": {0xa}, "/b": {0xb}, "/c": {0xc}}
	// fixtureTopic is the topic ID of a logFixture, and otherTopic is that of another topic with the same name.
	fixtureTopic, otherTopic = kafka.UUID{1, 1, 1}, kafka.UUID{2, 2, 2}
	// batchBytes is the size of each batch that logFixture.fill appends.
	batchBytes = int64(len(newBatch(1, 10, 0)))
)

func newLogFixture(t *testing.T, changes ...func(*config.Topic)) *logFixture {
	t.Helper()
	c := topicConfig(1 << 20)
	c.MaxCompactionLagMs = math.MaxInt64
	for _, change := range changes {
		change(c)
	}
	fx := &logFixture{t: t, clock: testClock{time.UnixMilli(1_700_000_000_000)}}
	fx.options = testOptions(nil, c, "/a", "/b", "/c")
	fx.options.Now = fx.clock.now
	fx.options.Logger = slog.New(slog.NewTextHandler(&fx.messages, nil))
	mem := memfs.New()
	for dir, id := range dirIDs {
		meta := checkpoint.MetaProperties{Version: 1, ClusterID: "cluster", DirectoryID: id}
		must.OK(t, errors.Join(makeDurableDir(mem, dir), checkpoint.WriteMetaProperties(mem, dir, meta, fx.clock.t)))
	}
	fx.open(mem)
	fx.Log = must.Get(fx.m.Create(testPartition, fixtureTopic, dirIDs["/a"]))(t)
	return fx
}

func withCompaction(c *config.Topic) { c.Cleanup = config.Cleanup{Compact: true} }
func withTier(c *config.Topic)       { c.Tier.Enabled = true }

func withDenseIndexes(c *config.Topic) { c.IndexIntervalBytes = 1 }

// open starts a new Manager on mem. fx.Log is nil if it finds no log.
func (fx *logFixture) open(mem *memfs.FS) {
	fx.t.Helper()
	fx.mem = mem
	fx.fs = faultfs.New(mem)
	fx.options.FS = fx.fs
	fx.m = mustOpen(fx.t, fx.options)
	fx.Log, _ = fx.m.Log(testPartition)
}

// restart shuts down cleanly, applies the changes to the files, and starts again.
func (fx *logFixture) restart(changes ...func()) {
	fx.t.Helper()
	mustClose(fx.t, fx.m)
	fx.crash(keepAll, changes...)
}

// crash is like restart without the shutdown.
func (fx *logFixture) crash(o memfs.CrashOptions, changes ...func()) {
	fx.t.Helper()
	fx.awaitSyncs()
	fx.mem = fx.mem.CrashClone(o)
	for _, change := range changes {
		change()
	}
	fx.open(fx.mem)
}

// powerFailure loses all data that is not synced.
var powerFailure = memfs.CrashOptions{}

func (fx *logFixture) awaitSyncs() {
	for _, d := range fx.m.dirs {
		d.flusher.wait()
	}
}

// fill appends the given number of records for each argument, and rolls between them. Each record is a batch of leader
// epoch 1, and its timestamp is 1000 times its offset. All records are committed.
func (fx *logFixture) fill(segments ...int) *logFixture {
	fx.t.Helper()
	for i, records := range segments {
		if i > 0 {
			must.OK(fx.t, fx.Roll())
			fx.awaitSyncs()
		}
		for range records {
			b := newBatch(1, 10, 1000*int64(fx.LogEndOffset()))
			must.Get(fx.AppendValidated(b, 1, clientAppend))(fx.t)
		}
	}
	commitAll(fx.Log)
	return fx
}

// fetch appends the batches as a follower.
func (fx *logFixture) fetch(batches ...record.Batch) {
	fx.t.Helper()
	must.Get(fx.AppendAsFollower(slices.Concat(batches...), kafka.NoLeaderEpoch))(fx.t)
	fx.awaitSyncs()
}

// syncAndCheckpoint syncs the log and checkpoints its recovery point.
func (fx *logFixture) syncAndCheckpoint() {
	fx.t.Helper()
	mustSync(fx.t, fx.Log)
	fx.awaitSyncs()
	must.OK(fx.t, fx.dir.writeRecoveryPoints())
}

// reportFullDisk makes the log directory count as full, although writes succeed.
func (fx *logFixture) reportFullDisk() { fx.dir.recordIfTransient(errNoSpace) }

// fail makes the operations of one kind fail for the files that match a pattern.
func (fx *logFixture) fail(kind faultfs.Kind, pattern string, err error) *faultfs.Injected {
	return fx.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{kind}, Path: pattern, Err: err})
}

// before calls do once, before the next operation of the given kind.
func (fx *logFixture) before(kind faultfs.Kind, do func()) {
	var isDone atomic.Bool
	fx.fs.SetHook(func(op faultfs.Op) {
		if op.Kind == kind && !isDone.Swap(true) {
			do()
		}
	})
}

// file returns the path of a file of the segment with the given base offset.
func (fx *logFixture) file(base kafka.Offset, suffix string) string {
	return filepath.Join(fx.Dir(), segment.FileName(base, suffix))
}

func (fx *logFixture) contents(path string) []byte { return must.Get(vfs.ReadFile(fx.mem, path))(fx.t) }

func (fx *logFixture) write(path string, data []byte) {
	must.OK(fx.t, vfs.WriteFile(fx.mem, path, data))
}

func (fx *logFixture) exists(path string) bool { return must.Get(vfs.Exists(fx.mem, path))(fx.t) }

// checkpointEntry returns the log's offset in a checkpoint file of its directory, or 0 if there is none.
func (fx *logFixture) checkpointEntry(name string) kafka.Offset {
	return must.Get(checkpoint.ReadOffsets(fx.mem, filepath.Join(fx.LogDir(), name)))(fx.t)[testPartition]
}

func (fx *logFixture) hasLogged(text string) bool {
	fx.awaitSyncs()
	return strings.Contains(fx.messages.String(), text)
}

// wantFiles checks the base offsets of the files with a suffix.
func (fx *logFixture) wantFiles(suffix string, want ...kafka.Offset) {
	fx.t.Helper()
	var got []kafka.Offset
	for _, e := range must.Get(fx.mem.ReadDir(fx.Dir()))(fx.t) {
		if base, found, ok := segment.ParseFileName(e.Name()); ok && found == suffix {
			got = append(got, base)
		}
	}
	wantEqual(fx.t, "the "+suffix+" files", got, want)
}

// wantSegments checks the base offsets of a log's segments.
func wantSegments(t *testing.T, l *Log, want ...kafka.Offset) {
	t.Helper()
	var got []kafka.Offset
	for _, s := range l.Segments() {
		got = append(got, s.BaseOffset)
	}
	wantEqual(t, "the segments", got, want)
}

// wantRange checks that a log is online, and has the given start and end offsets.
func wantRange(t *testing.T, l *Log, start, end kafka.Offset) {
	t.Helper()
	if err := l.Offline(); err != nil || l.LogStartOffset() != start || l.LogEndOffset() != end {
		t.Fatalf("got %v and the error %v, want the offsets %d to %d", l, err, start, end)
	}
}

func wantEqual[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %+v, want %+v", what, got, want)
	}
}

// wantError checks that got wraps want, or that both are nil.
func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got the error %v, want %v", got, want)
	}
}

func errorOf[T any](_ T, err error) error { return err }

// offsetList makes tables shorter.
type offsetList = []kafka.Offset
