package storage

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// crashConfig returns a topic configuration that rolls segments and adds index entries after a few batches, and
// requires a sync before every acknowledgment.
func crashConfig() *config.Topic {
	c := topicConfig(700)
	c.FlushMessages = 1
	c.IndexIntervalBytes = 100
	c.FileDeleteDelayMs = 0
	return c
}

// workload appends, rolls, truncates and deletes, and stops at the first error. It calls acked with the offset below
// which all records must survive a crash.
func workload(m *Manager, acked func(end kafka.Offset)) error {
	l, err := m.Create(testPartition, kafka.UUID{1}, kafka.UUID{})
	if err != nil {
		return err
	}
	synced := kafka.Offset(0)
	appendSome := func(n int) error {
		for range n {
			info, err := l.AppendAsLeader(newBatch(2, 50, 1000), 1, clientAppend)
			if err != nil {
				return err
			}
			l.SetHighWatermark(info.LastOffset + 1)
			if l.DurableEnd() <= info.LastOffset {
				if err := l.Flush(context.Background(), info.LastOffset+1); err != nil {
					return err
				}
			}
			if l.RecoveryPoint() > info.LastOffset {
				synced = info.LastOffset + 1
				acked(synced)
			}
		}
		return nil
	}
	if err := appendSome(8); err != nil {
		return err
	}
	// The truncation to offset 5 removes the whole batch that starts at 4, so only records below 4 must survive.
	acked(min(synced, 4))
	if err := l.TruncateTo(5); err != nil {
		return err
	}
	if err := appendSome(5); err != nil {
		return err
	}
	m.checkpointRecoveryPoints()
	m.checkpointHighWatermarks()
	if err := l.Roll(); err != nil {
		return err
	}
	if err := appendSome(4); err != nil {
		return err
	}
	if err := l.IncrementLogStartOffset(l.Segments()[2].BaseOffset); err != nil {
		return err
	}
	m.dirs[0].deleteOldSegments(m.Logs())
	m.env.handles.CloseIdle()
	m.dirs[0].runPendingDeletions()
	if err := deleteAnother(m); err != nil {
		return err
	}
	return appendSome(2)
}

// deleteAnother creates a second partition with several segments, and then deletes that partition.
func deleteAnother(m *Manager) error {
	other := kafka.TopicPartition{Topic: "payments"}
	l, err := m.Create(other, kafka.UUID{2}, kafka.UUID{})
	for range 8 {
		if err == nil {
			_, err = l.AppendAsLeader(newBatch(2, 50, 1000), 1, clientAppend)
		}
	}
	if err == nil {
		err = l.Flush(context.Background(), l.LogEndOffset())
	}
	if err != nil {
		return err
	}
	m.checkpointRecoveryPoints()
	if err := m.Delete(other); err != nil {
		return err
	}
	m.removeAllDeleted()
	return nil
}

// verify opens the log and checks that it has valid, contiguous batches up to at least acked, and that it accepts
// appends.
func verify(fs *memfs.FS, acked kafka.Offset) error {
	m, err := Open(context.Background(), testOptions(fs, crashConfig(), "/data"))
	if err != nil {
		return err
	}
	if damaged := m.DamagedLogs(); len(damaged) > 0 {
		return fmt.Errorf("%v is damaged: %w", damaged[0], damaged[0].Damage())
	}
	l, ok := m.Log(testPartition)
	if !ok {
		if acked > 0 {
			return fmt.Errorf("the log is gone, with %d acknowledged records", acked)
		}
		return m.Close(context.Background(), checkpoint.NoBrokerEpoch)
	}
	if l.LogEndOffset() < acked {
		return fmt.Errorf("the log ends at %d, %d were acknowledged", l.LogEndOffset(), acked)
	}
	for from := l.LogStartOffset(); from < l.LogEndOffset(); {
		if _, err := l.Scrub(context.Background(), from, nil); err != nil {
			return fmt.Errorf("scrub at %d: %w", from, err)
		}
		if damaged := l.DamagedSegments(); len(damaged) > 0 {
			return fmt.Errorf("the scrub finds damage: %w", damaged[0].Err)
		}
		s, err := l.Read(from, math.MaxInt32, l.LogEndOffset(), true)
		if err != nil {
			return fmt.Errorf("read at %d: %w", from, err)
		}
		b, err := s.ReadAll(nil)
		s.Release()
		if err == nil && len(b) == 0 {
			err = fmt.Errorf("no records from %d on, but the log ends at %d", from, l.LogEndOffset())
		}
		if err != nil {
			return err
		}
		for len(b) > 0 {
			batch, rest, err := record.Read(b)
			if err == nil {
				err = batch.Check()
			}
			if err != nil || batch.BaseOffset() != from {
				return fmt.Errorf("batch at %d, want %d: %w", batch.BaseOffset(), from, err)
			}
			from, b = batch.NextOffset(), rest
		}
	}
	info, err := l.AppendAsLeader(newBatch(1, 10, 1000), 2, clientAppend)
	if err != nil {
		return err
	}
	if err := l.Flush(context.Background(), info.LastOffset+1); err != nil {
		return err
	}
	return m.Close(context.Background(), checkpoint.NoBrokerEpoch)
}

// The test simulates a power failure before every write operation. Synced records must always survive, and any unsynced
// records that survive must follow them without a gap.
func TestSyncedRecordsSurviveAPowerFailureAtAnyMoment(t *testing.T) {
	t.Parallel()
	for _, flushMessages := range []int64{1, 7, math.MaxInt64} {
		t.Run(fmt.Sprintf("flush.messages=%d", flushMessages), func(t *testing.T) {
			c := crashConfig()
			c.FlushMessages = flushMessages
			failPowerAtAnyMoment(t, c)
		})
	}
}

func failPowerAtAnyMoment(t *testing.T, config *config.Topic) {
	mem := memfs.New()
	fs := faultfs.New(mem)
	type crash struct {
		at    faultfs.Op
		fs    *memfs.FS
		acked kafka.Offset
	}
	var mu sync.Mutex
	var crashes []crash
	var acked kafka.Offset
	seed := uint64(0)
	fs.SetHook(func(op faultfs.Op) {
		if !op.Kind.IsMutation() {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		for _, keep := range testtier.Pick([]int{50}, []int{0, 50, 50, 90, 100}) {
			seed++
			crashes = append(crashes, crash{
				op, mem.CrashClone(memfs.CrashOptions{Seed: seed, KeepPercent: keep, TearPercent: 30}), acked,
			})
		}
	})
	m := mustOpen(t, testOptions(fs, config, "/data"))
	err := workload(m, func(end kafka.Offset) {
		mu.Lock()
		defer mu.Unlock()
		acked = end
	})
	if err != nil {
		t.Fatal(err)
	}
	mustClose(t, m)
	for _, c := range crashes {
		if err := verify(c.fs, c.acked); err != nil {
			t.Errorf("power failure before %v: %v", c.at, err)
		}
	}
	if len(crashes) < 100 {
		t.Errorf("only %d crashes were tried", len(crashes))
	}
}

// The test fails each file operation in turn. Every acknowledged record must exist after a restart, and no operation
// may panic or hang.
func TestAcknowledgedRecordsSurviveAnyIOError(t *testing.T) {
	t.Parallel()
	for _, cause := range []error{errors.New("input/output error"), errNoSpace} {
		t.Run(cause.Error(), func(t *testing.T) {
			for n := 1; ; n += faultStride(11) {
				mem := memfs.New()
				fs := faultfs.New(mem)
				injected := fs.FailNth(n, cause)
				var acked kafka.Offset
				m, err := Open(context.Background(), testOptions(fs, crashConfig(), "/data"))
				if err == nil {
					err = workload(m, func(end kafka.Offset) { acked = end })
					// The injected fault may also make Close fail.
					_ = m.Close(context.Background(), checkpoint.NoBrokerEpoch)
					for _, d := range m.dirs {
						d.flusher.wait()
					}
				}
				if err != nil && injected.Hits() == 0 {
					t.Fatalf("operation %d: %v", n, err)
				}
				for _, keep := range []int{0, 100} {
					if err := verify(mem.CrashClone(memfs.CrashOptions{KeepPercent: keep}), acked); err != nil {
						t.Errorf("operation %d failed: %v", n, err)
					}
				}
				if injected.Hits() == 0 {
					return
				}
			}
		})
	}
}

// A failed sync takes its log directory offline permanently and does not affect the other directory.
func TestFailedSyncTakesOnlyAffectedLogDirOffline(t *testing.T) {
	t.Parallel()
	fs := faultfs.New(memfs.New())
	o := testOptions(fs, crashConfig(), "/a", "/b")
	var failed []string
	o.OnDirFailure = func(dir string, _ kafka.UUID, _ error) { failed = append(failed, dir) }
	m := mustOpen(t, o)
	first := mustCreate(t, m, testPartition)
	second := mustCreate(t, m, kafka.TopicPartition{Topic: "orders", Partition: 4})
	if first.LogDir() == second.LogDir() {
		t.Fatal("both logs are in one directory")
	}
	fs.Inject(faultfs.Fault{
		Kinds: []faultfs.Kind{faultfs.Sync},
		Path:  first.LogDir() + "/orders-*/*.log",
		Err:   errors.New("input/output error"),
	})
	info := mustAppend(t, first, newBatch(1, 10, 1))
	if end := first.DurableEnd(); end != 0 {
		t.Fatalf("got durable end %d with flush.messages=1 and a failed sync, want 0", end)
	}
	if err := first.Flush(context.Background(), info.LastOffset+1); !errors.Is(err, kerr.KafkaStorageError) {
		t.Fatalf("failed sync: %v", err)
	}
	fs.Clear()
	if _, err := first.AppendAsLeader(newBatch(1, 10, 1), 1, clientAppend); !errors.Is(err, kerr.KafkaStorageError) {
		t.Fatalf("append to an offline directory: %v", err)
	}
	info = mustAppend(t, second, newBatch(1, 10, 1))
	if err := second.Flush(context.Background(), info.LastOffset+1); err != nil {
		t.Fatal(err)
	}
	if len(failed) != 1 || failed[0] != first.LogDir() {
		t.Fatalf("failed directories: %v", failed)
	}
	third := mustCreate(t, m, kafka.TopicPartition{Topic: "orders", Partition: 5})
	if third.LogDir() != second.LogDir() {
		t.Fatal("a log was created in the offline directory")
	}
	if infos := m.Dirs(); infos[0].Err == nil && infos[1].Err == nil {
		t.Fatal("Dirs reports no directory as offline")
	}
	mustClose(t, m)
}

// A failed roll leaves an empty segment file while appends continue in the previous segment. Recovery must not treat
// that file as lost writes and must keep the later segments.
func TestRecordsAfterAFailedRollSurviveACrash(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	fs := faultfs.New(mem)
	m := mustOpen(t, testOptions(fs, crashConfig(), "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	injected := fs.Inject(faultfs.Fault{
		Kinds: []faultfs.Kind{faultfs.Close},
		Path:  "*[1-9].log",
		Times: 1,
		Err:   errNoSpace,
	})
	for range 8 {
		mustAppend(t, l, newBatch(2, 50, 1000))
	}
	must.OK(t, l.Flush(t.Context(), 16))
	if err := verify(mem.CrashClone(memfs.CrashOptions{}), 16); err != nil || injected.Hits() == 0 {
		t.Errorf("after %d failed rolls: %v", injected.Hits(), err)
	}
}
