package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

var movedTopic = kafka.UUID{1}

// openMoving opens a Manager with the log directories /a, /b and /c, and returns it with the test partition's log. The
// log is created in /a if it does not exist.
func openMoving(t *testing.T, fs vfs.FS) (*Manager, *Log) {
	t.Helper()
	m := mustOpen(t, testOptions(fs, crashConfig(), "/a", "/b", "/c"))
	l, err := m.Resume(testPartition, movedTopic, kafka.UUID{})
	must.OK(t, err)
	return m, l
}

func mustMove(t *testing.T, m *Manager, dir string) *Future {
	t.Helper()
	f, err := m.Move(testPartition, dir)
	must.OK(t, err)
	return f
}

// partitionDirs describes where the test partition's directories are, in a form such as "/a /b-future". Each item is a
// log directory followed by the suffix of the partition directory, if any. Directories that are marked for deletion are
// omitted.
func partitionDirs(t *testing.T, fs vfs.FS) string {
	t.Helper()
	var all []string
	for _, dir := range []string{"/a", "/b", "/c"} {
		entries, err := fs.ReadDir(dir)
		must.OK(t, err)
		for _, e := range entries {
			if name := e.Name(); e.IsDir() && !strings.HasSuffix(name, deleteSuffix) {
				all = append(all, dir+strings.TrimPrefix(name[strings.LastIndexByte(name, '-'):], "-3"))
			}
		}
	}
	return strings.Join(all, " ")
}

// promote completes a move between log directories and checks that the new log equals the old one.
func promote(t *testing.T, f *Future) *Log {
	t.Helper()
	must.OK(t, f.Promote(context.Background()))
	describe := func(l *Log) string {
		return fmt.Sprint(l.LogStartOffset(), l.HighWatermark(), l.LogEndOffset(), l.LastStableOffset(), l.LastEpoch(),
			l.ActiveProducers())
	}
	old, l := f.current, f.Log()
	if describe(l) != describe(old) {
		t.Fatalf("the log state was %s before the move and is %s after it", describe(old), describe(l))
	}
	start := l.LogStartOffset()
	if !bytes.Equal(slices.Concat(readAll(t, old, start)...), slices.Concat(readAll(t, l, start)...)) {
		t.Fatalf("%v and %v have different records", l, old)
	}
	return l
}

// The test applies random operations and crashes to a log while it is being moved. The promoted copy must equal the
// source log.
func TestFutureLogMatchesSourceAfterRandomOperations(t *testing.T) {
	t.Parallel()
	for seed := range testtier.Pick[uint64](6, 60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 0))
			fs := memfs.New()
			epoch := kafka.LeaderEpoch(0)
			m, l := openMoving(t, fs)
			for i := range int64(200) {
				f := m.Future(testPartition)
				within := l.LogStartOffset() + kafka.Offset(rng.Int64N(int64(l.LogEndOffset()-l.LogStartOffset())+1))
				switch n := rng.IntN(100); {
				case f == nil || n < 1:
					mustMove(t, m, []string{"/a", "/b", "/c"}[rng.IntN(3)])
				case n < 55:
					_, err := l.AppendAsLeader(newBatch(1+rng.IntN(3), 50, i), epoch, clientAppend)
					must.OK(t, err)
				case n < 75:
					_, _, err := f.Copy()
					must.OK(t, err)
				case n < 85:
					epoch++
					must.OK(t, l.TruncateTo(max(within, l.HighWatermark()+3)))
				case n < 90:
					l.SetHighWatermark(within)
					must.OK(t, errors.Join(l.IncrementLogStartOffset(within), l.SyncLogStart()))
					for _, d := range m.dirs {
						d.deleteOldSegments(d.logs())
					}
				case n < 92:
					epoch++
					must.OK(t, l.TruncateFullyAndStartAt(kafka.Offset(rng.IntN(50))))
				case n < 95:
					epoch++
					crashed := fs.CrashClone(memfs.CrashOptions{Seed: seed, KeepPercent: 50, TearPercent: 30})
					mustClose(t, m)
					if n < 94 {
						fs = crashed
					}
					m, l = openMoving(t, fs)
					if m.Future(testPartition) == nil {
						t.Fatal("the move was not resumed after the restart")
					}
				default:
					l = promote(t, f)
					if partitionDirs(t, fs) != l.LogDir() {
						t.Fatalf("%v has the directories %s", l, partitionDirs(t, fs))
					}
				}
			}
			mustClose(t, m)
		})
	}
}

// moveWorkload moves a log while appending to it, starts and cancels a second move, and moves the log back. It stops at
// the first error.
func moveWorkload(m *Manager, acked *atomic.Int64) error {
	ctx := context.Background()
	appendSome := func() error {
		l, _ := m.Log(testPartition)
		for range 3 {
			if _, err := l.AppendAsLeader(newBatch(2, 50, 1000), 1, clientAppend); err != nil {
				return err
			}
		}
		err := l.Flush(ctx, l.LogEndOffset())
		acked.Store(int64(l.RecoveryPoint()))
		return err
	}
	for _, dir := range []string{"/b", "/c", "/a"} {
		if err := appendSome(); err != nil {
			return err
		}
		f, err := m.Move(testPartition, dir)
		if err != nil {
			return err
		}
		if _, _, err = f.Copy(); err == nil && dir != "/c" {
			m.checkpointRecoveryPoints()
			if err = appendSome(); err == nil {
				err = f.Promote(ctx)
			}
		}
		if err != nil && f.HandleError(err) {
			err = f.Promote(ctx)
		}
		m.removeAllDeleted()
		if err != nil {
			return errors.Join(err, appendSome())
		}
	}
	return appendSome()
}

// verifyMoved opens the log directories, completes any move in progress, and checks that all acknowledged records
// exist.
func verifyMoved(t *testing.T, fs *memfs.FS, acked int64, after any) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Log("after", after)
		}
	}()
	m, l := openMoving(t, fs)
	defer mustClose(t, m)
	if f := m.Future(testPartition); f != nil {
		l = promote(t, f)
	}
	if int64(2*len(readAll(t, l, 0))) < acked || partitionDirs(t, fs) != l.LogDir() {
		t.Fatalf("%v with %d acknowledged records, and the directories %s", l, acked, partitionDirs(t, fs))
	}
}

func TestLogDirMoveSurvivesAPowerFailureAtAnyMoment(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	fs := faultfs.New(mem)
	m, _ := openMoving(t, fs)
	var acked atomic.Int64
	var mu sync.Mutex
	var crashes []func()
	fs.SetHook(func(op faultfs.Op) {
		if !op.Kind.IsMutation() {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		for _, keep := range []int{0, 50, 100} {
			acked := acked.Load()
			crashed := mem.CrashClone(memfs.CrashOptions{
				Seed:        uint64(len(crashes)),
				KeepPercent: keep,
				TearPercent: 30,
			})
			crashes = append(crashes, func() { verifyMoved(t, crashed, acked, op) })
		}
	})
	must.OK(t, moveWorkload(m, &acked))
	mustClose(t, m)
	for i := 0; i < len(crashes); i += faultStride(7) {
		crashes[i]()
	}
	t.Log(len(crashes)/faultStride(7), "power failures")
}

func TestLogDirMoveSurvivesAnyIOError(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		for _, cause := range []error{syscall.EIO, syscall.ENOSPC, syscall.EMFILE} {
			for n := 1; ; n += faultStride(19) {
				mem := memfs.New()
				fs := faultfs.New(mem)
				m, _ := openMoving(t, fs)
				injected := fs.FailNth(n, cause)
				var acked atomic.Int64
				err := moveWorkload(m, &acked)
				injected.Remove()
				crashed := mem.CrashClone(memfs.CrashOptions{})
				// Close may fail because a log directory is offline.
				_ = m.Close(context.Background(), checkpoint.NoBrokerEpoch)
				verifyMoved(t, crashed, acked.Load(), fmt.Sprint(cause, " of operation ", n, " and a power failure"))
				verifyMoved(t, mem, acked.Load(), fmt.Sprint(cause, " of operation ", n))
				if injected.Hits() == 0 {
					must.OK(t, err)
					t.Log(n/faultStride(19), "times", cause)
					break
				}
			}
		}
	})
}

func TestLogDirMovePreservesLeaderEpochAndProducerState(t *testing.T) {
	t.Parallel()
	fs := memfs.New()
	m, l := openMoving(t, fs)
	idempotent := func() record.Batch {
		b := record.NewBuilder(record.Options{ProducerID: 7})
		b.Append(m.env.nowMs(), nil, nil)
		return b.Build()
	}
	mustAppend(t, l, idempotent())
	mustAppend(t, l, newBatch(1, 10, 1))
	l.SetHighWatermark(2)
	_, err := l.Lead(5)
	must.OK(t, errors.Join(err, l.IncrementLogStartOffset(1)))
	l = promote(t, mustMove(t, m, "/b"))
	if _, err := l.AppendAsLeader(newBatch(1, 10, 1), 4, clientAppend); !errors.Is(err, kerr.NotLeaderForPartition) {
		t.Errorf("an append for an old leader epoch: %v", err)
	}
	if epoch, end := l.EndOffsetForEpoch(5); epoch != 5 || end != 2 {
		t.Errorf("got leader epoch %d with end offset %d, want epoch 5 with end offset 2", epoch, end)
	}
	mustClose(t, m)
	m, l = openMoving(t, fs)
	defer mustClose(t, m)
	if !mustAppend(t, l, idempotent()).Duplicate {
		t.Error("the move lost the state of a producer whose records were deleted")
	}
}

func TestFutureLogIsNotPromotedWhileSourceDirectoryIsOffline(t *testing.T) {
	t.Parallel()
	fs := faultfs.New(memfs.New())
	m, l := openMoving(t, fs)
	mustAppend(t, l, newBatch(1, 10, 1))
	mustMove(t, m, "/b")
	mustClose(t, m)
	fs.Inject(faultfs.Fault{Path: "/a", Err: syscall.EIO})
	m = mustOpen(t, m.opts)
	defer mustClose(t, m)
	if l, err := m.Resume(testPartition, movedTopic, kafka.UUID{}); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("Resume = %v, %v, want KAFKA_STORAGE_ERROR", l, err)
	}
	fs.Clear()
	must.OK(t, m.MarkStray(testPartition))
	if got := partitionDirs(t, fs); got != "/a /b-stray" {
		t.Errorf("the directories are %s", got)
	}
}

func TestMissingLogIsReportedAsDataLossUnlessPartitionWasDeleted(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		remove func(*Manager, vfs.FS, *Log) error
		lost   bool
	}{
		"deleted": {func(m *Manager, _ vfs.FS, _ *Log) error { return m.Delete(testPartition) }, false},
		"removed": {func(_ *Manager, fs vfs.FS, l *Log) error { return fs.RemoveAll(l.Dir()) }, true},
		"removed during a move": {func(m *Manager, fs vfs.FS, l *Log) error {
			_, err := m.Move(testPartition, "/b")
			return errors.Join(err, fs.RemoveAll(l.Dir()))
		}, true},
		"between the renames of a move": {func(m *Manager, fs vfs.FS, l *Log) error {
			f := mustMove(t, m, "/b")
			_, _, err := f.Copy()
			return errors.Join(err, f.Sync(t.Context()),
				fs.Rename(l.Dir(), "/a/"+suffixedDirName(testPartition, deleteSuffix)))
		}, false},
	} {
		fs := memfs.New()
		m, l := openMoving(t, fs)
		mustAppend(t, l, newBatch(1, 10, 1))
		l.SetHighWatermark(1)
		m.checkpointHighWatermarks()
		must.OK(t, test.remove(m, fs, l))
		after := mustOpen(t,
			testOptions(fs.CrashClone(memfs.CrashOptions{KeepPercent: 100}), crashConfig(), "/a", "/b", "/c"))
		if lost := after.Locate(testPartition, movedTopic, kafka.UUID{}).Presence == Lost; lost != test.lost {
			t.Errorf("%s: lost = %t", name, lost)
		}
		mustClose(t, after)
		// Close may fail because the partition directory was removed.
		_ = m.Close(t.Context(), checkpoint.NoBrokerEpoch)
	}
}

func TestLogOutsideItsDirectoryIsPresentOnlyIfNothingSuggestsANewerOne(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		checkpoint   string
		isUnreadable bool
		want         Presence
	}{
		"it was moved by hand":             {"0\n1\n%s %d 1\n", false, Present},
		"the former disk had more records": {"0\n1\n%s %d 2\n", false, Displaced},
		"the former disk has failed":       {"", false, Ambiguous},
		"a failed disk has an unknown ID":  {"", true, Ambiguous},
	} {
		t.Run(name, func(t *testing.T) {
			fs := memfs.New()
			m, l := openMoving(t, fs)
			mustAppend(t, l, newBatch(1, 10, 1))
			former, path := kafka.NewUUID(), l.Dir()
			mustClose(t, m)
			meta := checkpoint.MetaProperties{Version: 1, ClusterID: "cluster", DirectoryID: former}
			must.OK(t, checkpoint.WriteMetaProperties(fs, "/a", meta, time.Now()))
			must.OK(t, fs.Rename(path, "/b/"+testPartition.String()))
			if tt.checkpoint != "" {
				text := fmt.Appendf(nil, tt.checkpoint, testPartition.Topic, testPartition.Partition)
				must.OK(t, vfs.WriteFileAtomic(fs, "/a/"+checkpoint.RecoveryPointFile, text))
			}
			if tt.isUnreadable {
				must.OK(t, fs.RemoveAll("/a"))
				must.OK(t, vfs.WriteFileAtomic(fs, "/a", nil))
			}
			var log bytes.Buffer
			options := testOptions(fs, crashConfig(), "/a", "/b", "/c")
			options.Logger = slog.New(slog.NewTextHandler(&log, nil))
			m = mustOpen(t, options)
			if tt.checkpoint == "" {
				m.dirs[0].fail(errors.New("the disk has failed"))
			}
			if got := m.Locate(testPartition, movedTopic, former).Presence; got != tt.want {
				t.Errorf("got %d, want %d", got, tt.want)
			}
			must.Get(m.Resume(testPartition, movedTopic, former))(t)
			_ = m.Close(t.Context(), checkpoint.NoBrokerEpoch) // Close reports the failed disk.
			if strings.Contains(log.String(), "starts with a shorter log") != (tt.want == Displaced) {
				t.Errorf("the broker logs %s", &log)
			}
		})
	}
}

func TestRemovingLogCancelsMoveToAnotherLogDir(t *testing.T) {
	t.Parallel()
	for want, remove := range map[string]func(*Manager, kafka.TopicPartition) error{
		"":         (*Manager).Delete,
		"/a-stray": (*Manager).MarkStray,
	} {
		fs := memfs.New()
		m, _ := openMoving(t, fs)
		f := mustMove(t, m, "/b")
		must.OK(t, remove(m, testPartition))
		if err := f.Promote(t.Context()); err == nil || f.HandleError(err) || partitionDirs(t, fs) != want {
			t.Errorf("%v, with the directories %q, want %q", err, partitionDirs(t, fs), want)
		}
		mustClose(t, m)
	}
}
