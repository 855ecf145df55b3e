package storage

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/race"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// Concurrent appends to one partition get consecutive offsets, concurrent readers see only complete batches, and group
// commit needs fewer syncs than appends.
func TestConcurrentAppendsGetConsecutiveOffsetsAndShareSyncs(t *testing.T) {
	t.Parallel()
	fs := faultfs.New(memfs.New())
	c := topicConfig(50_000)
	c.FlushMessages = 1
	m := mustOpen(t, testOptions(fs, c, "/data"))
	l := mustCreate(t, m, testPartition)
	slow := fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Sync}, Delay: time.Millisecond})
	const writers, each = 8, 50
	var seen sync.Map
	var wg, readers sync.WaitGroup
	var stop atomic.Bool
	for range 2 {
		readers.Go(func() {
			for !stop.Load() {
				readWhole(t, l)
			}
		})
	}
	for range writers {
		wg.Go(func() {
			for range each {
				info, err := l.AppendAsLeader(newBatch(1, 500, 1000), 1, clientAppend)
				if err != nil {
					t.Error(err)
					return
				}
				if err := l.Flush(context.Background(), info.LastOffset+1); err != nil {
					t.Error(err)
				}
				if l.RecoveryPoint() <= info.LastOffset {
					t.Errorf("offset %d is acknowledged, but the recovery point is %d",
						info.LastOffset, l.RecoveryPoint())
				}
				if _, twice := seen.LoadOrStore(info.FirstOffset, true); twice {
					t.Errorf("offset %d was assigned twice", info.FirstOffset)
				}
				l.SetHighWatermark(info.LastOffset + 1)
			}
		})
	}
	wg.Wait()
	stop.Store(true)
	readers.Wait()
	if end := l.LogEndOffset(); end != writers*each || l.HighWatermark() != end {
		t.Fatalf("%v, want %d records", l, writers*each)
	}
	if hits := slow.Hits(); hits >= writers*each {
		t.Errorf("got %d syncs for %d appends, want fewer", hits, writers*each)
	}
	mustClose(t, m)
}

// readWhole reads and verifies all batches below the high watermark.
func readWhole(t *testing.T, l *Log) {
	high := l.HighWatermark()
	for from := kafka.Offset(0); from < high; {
		s, err := l.Read(from, 100_000, high, true)
		if err != nil {
			t.Error(err)
			return
		}
		b, err := s.ReadAll(nil)
		s.Release()
		if err != nil {
			t.Error(err)
			return
		}
		for len(b) > 0 {
			batch, rest, err := record.Read(b)
			if err != nil || batch.Check() != nil || batch.BaseOffset() != from || batch.NextOffset() > high {
				t.Errorf("read at %d below %d: %v, %v", from, high, batch, err)
				return
			}
			b, from = rest, batch.NextOffset()
		}
	}
}

// A read in progress can finish after its log is deleted, but appends fail.
func TestReadsInProgressFinishAfterLogIsDeleted(t *testing.T) {
	fs := memfs.New()
	c := crashConfig()
	m := mustOpen(t, testOptions(fs, c, "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	mustAppend(t, l, newBatch(1, 100, 1))
	s, err := l.Read(0, 1000, 1, true)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Delete(testPartition); err != nil {
		t.Fatal(err)
	}
	if _, ok := m.Log(testPartition); ok {
		t.Fatal("the deleted log is still there")
	}
	m.removeAllDeleted()
	if b, err := s.ReadAll(nil); err != nil || len(b) != s.Size {
		t.Fatalf("read of a deleted log: %v", err)
	}
	s.Release()
	if _, err := l.AppendAsLeader(newBatch(1, 1, 1), 1, clientAppend); !errors.Is(err, kerr.KafkaStorageError) {
		t.Fatalf("append to a deleted log: %v", err)
	}
	entries, err := fs.ReadDir("/data")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if e.IsDir() {
			t.Errorf("directory %s was not removed", e.Name())
		}
	}
	again := mustCreate(t, m, testPartition)
	if again.LogEndOffset() != 0 || again == l {
		t.Fatal("Create returned the deleted log or its records")
	}
}

func TestRetentionDeletesOldSegments(t *testing.T) {
	day := 24 * time.Hour.Milliseconds()
	for name, tc := range map[string]struct {
		change func(*config.Topic)
		start  kafka.Offset
		high   kafka.Offset
		want   kafka.Offset
	}{
		"no limits":                    {func(*config.Topic) {}, 0, 40, 0},
		"below the log start offset":   {func(c *config.Topic) { c.Cleanup = config.Cleanup{} }, 25, 40, 25},
		"by size":                      {func(c *config.Topic) { c.RetentionBytes = 10_000 }, 0, 40, 30},
		"by time":                      {func(c *config.Topic) { c.RetentionMs = day }, 0, 40, 40},
		"by time, some segments":       {func(c *config.Topic) { c.RetentionMs = 10 * day }, 0, 40, 20},
		"not above the high watermark": {func(c *config.Topic) { c.RetentionMs = day }, 0, 15, 10},
		"not without cleanup.policy=delete": {func(c *config.Topic) {
			c.RetentionMs = day
			c.Cleanup = config.Cleanup{Compact: true}
		}, 0, 40, 0},
		"negative retention.bytes means no limit": {func(c *config.Topic) { c.RetentionBytes = -1 }, 0, 40, 0},
		"all segments including the active one":   {func(c *config.Topic) { c.RetentionBytes = 0 }, 0, 40, 40},
	} {
		t.Run(name, func(t *testing.T) {
			c := topicConfig(11_500) // A segment holds ten records of one kilobyte.
			o := testOptions(memfs.New(), c, "/data")
			m := mustOpen(t, o)
			defer mustClose(t, m)
			l := mustCreate(t, m, testPartition)
			now := o.Now().UnixMilli()
			for i := range 40 {
				mustAppend(t, l, newBatch(1, 1000, now-int64(39-i)*day/2-day-1))
			}
			changed := *c
			tc.change(&changed)
			if changed.Cleanup.Compact {
				changed.Cleanup.Delete = false
			}
			l.UpdateConfig(&changed)
			l.SetHighWatermark(tc.high)
			if err := l.IncrementLogStartOffset(min(tc.start, tc.high)); err != nil {
				t.Fatal(err)
			}
			if _, err := l.DeleteOldSegments(o.Now()); err != nil {
				t.Fatal(err)
			}
			if l.LogStartOffset() != tc.want {
				t.Errorf("the log starts at %d, want %d: %+v", l.LogStartOffset(), tc.want, l.Segments())
			}
			if _, err := l.Read(l.LogStartOffset(), 100, l.LogEndOffset(), true); err != nil {
				t.Error(err)
			}
		})
	}
}

// A broker can have tens of thousands of empty logs, and the periodic tasks visit them all.
func TestEmptyLogCausesNoPeriodicDiskAccess(t *testing.T) {
	fs := faultfs.New(memfs.New())
	m := mustOpen(t, testOptions(fs, topicConfig(1<<20), "/data"))
	defer mustClose(t, m)
	d := m.dirs[0]
	d.checkpointHighWatermarks()
	mustCreate(t, m, testPartition)
	fs.SetHook(func(op faultfs.Op) { t.Errorf("unexpected disk access: %v", op) })
	defer fs.SetHook(nil)
	d.deleteOldSegments(d.logs())
	d.checkpointHighWatermarks()
}

func TestLogAppendTimeIsStampedByTheBroker(t *testing.T) {
	c := topicConfig(1 << 20)
	c.TimestampType = config.LogAppendTime
	o := testOptions(memfs.New(), c, "/data")
	m := mustOpen(t, o)
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	info := mustAppend(t, l, newBatch(3, 10, 5))
	if now := o.Now().UnixMilli(); info.LogAppendTime != now || readAll(t, l, 0)[0].MaxTimestamp() != now {
		t.Fatalf("%+v", info)
	}
}

func TestOpenRejectsLockedDirectory(t *testing.T) {
	t.Parallel()
	o := testOptions(vfs.Default, topicConfig(1<<20), t.TempDir())
	m := mustOpen(t, o)
	var locked *LockedError
	if _, err := Open(context.Background(), o); !errors.As(err, &locked) {
		t.Fatalf("second open: %v", err)
	}
	mustClose(t, m)
	mustClose(t, mustOpen(t, o))
}

func TestOpenFilesAreBounded(t *testing.T) {
	o := testOptions(memfs.New(), topicConfig(1<<20), "/data")
	o.MaxOpenFiles = 10
	m := mustOpen(t, o)
	defer mustClose(t, m)
	var logs []*Log
	for i := range 50 {
		l := mustCreate(t, m, kafka.TopicPartition{Topic: "t", Partition: int32(i)})
		if m.OpenFiles() != 0 {
			t.Fatal("a new log holds files open")
		}
		logs = append(logs, l)
	}
	for round := range 3 {
		for i, l := range logs {
			mustAppend(t, l, newBatch(1, 10, 1))
			if got := readAll(t, l, 0); len(got) != round+1 {
				t.Fatalf("log %d has %d batches in round %d", i, len(got), round)
			}
		}
	}
	// A file with unsynced data stays open until it is synced.
	for _, l := range logs {
		if err := l.Flush(t.Context(), l.LogEndOffset()); err != nil {
			t.Fatal(err)
		}
	}
	m.env.handles.CloseIdle()
	if n := m.OpenFiles(); n > 10 {
		t.Errorf("got %d open files, want at most 10", n)
	}
	m.env.handles.CloseIdle()
	m.env.handles.CloseIdle()
	if n := m.OpenFiles(); n != 0 {
		t.Errorf("got %d open files while idle, want 0", n)
	}
}

func TestAppendDoesNotAllocate(t *testing.T) {
	m := mustOpen(t, testOptions(vfs.Default, topicConfig(1<<30), t.TempDir()))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	b := newBatch(10, 1000, 1000)
	n := testing.AllocsPerRun(500, func() {
		b.SetBaseOffset(0)
		info, err := l.AppendAsLeader(b, 1, clientAppend)
		if err != nil {
			t.Fatal(err)
		}
		l.SetHighWatermark(info.LastOffset + 1)
	})
	if n > 0.1 && !race.Enabled {
		t.Errorf("%v allocations per append", n)
	}
	n = testing.AllocsPerRun(500, func() {
		s, err := l.Read(100, 1<<20, l.HighWatermark(), true)
		if err != nil {
			t.Fatal(err)
		}
		s.Release()
	})
	if n > 0.1 && !race.Enabled {
		t.Errorf("%v allocations per read", n)
	}
}

func TestOpenDoesNotLoadDeletedOrStrayDirectoriesAsLogs(t *testing.T) {
	fs := memfs.New()
	for _, name := range []string{
		"orders-1.0123456789abcdef0123456789abcdef-delete", "orders-2.0123456789abcdef0123456789abcdef-stray",
		"orders-3", "__cluster_metadata-0", "not a partition",
	} {
		if err := fs.MkdirAll("/data/"+name, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	o := testOptions(fs, topicConfig(1<<20), "/data")
	m := mustOpen(t, o)
	if logs := m.Logs(); len(logs) != 1 || logs[0].TopicPartition() != testPartition {
		t.Fatalf("logs: %v", logs)
	}
	if len(m.strays) != 1 {
		t.Errorf("strays: %v", m.strays)
	}
	m.dirs[0].removeDue(o.Now().UnixMilli() + 60_000)
	if ok, _ := vfs.Exists(fs, "/data/orders-1.0123456789abcdef0123456789abcdef-delete"); ok {
		t.Error("the directory of a deleted partition is left")
	}
	if err := m.MarkStray(testPartition); err != nil || len(m.strays) != 2 {
		t.Errorf("strays: %v, %v", m.strays, err)
	}
	if err := m.Close(context.Background(), 42); err != nil {
		t.Fatal(err)
	}
	m = mustOpen(t, o)
	if m.PreviousBrokerEpoch() != 42 || !m.Dirs()[0].Clean {
		t.Errorf("previous broker epoch %d", m.PreviousBrokerEpoch())
	}
	m.dirs[0].flusher.wait()
	o.FS = fs.CrashClone(memfs.CrashOptions{KeepPercent: 100})
	m = mustOpen(t, o)
	if m.PreviousBrokerEpoch() != checkpoint.NoBrokerEpoch {
		t.Error("got a previous broker epoch after an unclean shutdown, want none")
	}
	name := suffixedDirName(kafka.TopicPartition{Topic: fmt.Sprintf("%0249d", 1), Partition: 7}, deleteSuffix)
	if len(name) != 255 {
		t.Errorf("got a directory name of %d bytes, want 255", len(name))
	}
}

// A truncation fails the callers that wait for a sync of truncated records. Callers that wait for retained records
// succeed.
func TestFlushInProgressFailsIfItsRecordsAreTruncated(t *testing.T) {
	fs := faultfs.New(memfs.New())
	m := mustOpen(t, testOptions(fs, topicConfig(1<<20), "/data"))
	l := mustCreate(t, m, testPartition)
	kept := mustAppend(t, l, newBatch(1, 10, 1))
	gone := mustAppend(t, l, newBatch(1, 10, 1))
	// Block fsync until both callers are waiting for it and the log is truncated in memory.
	held := make(chan struct{})
	fs.SetHook(func(op faultfs.Op) {
		if op.Kind == faultfs.Sync {
			<-held
		}
	})
	results := make(chan error, 2)
	l.onSynced(gone.LastOffset+1, func(err error) { results <- err })
	l.onSynced(kept.LastOffset+1, func(err error) { results <- err })
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := l.TruncateTo(1); err != nil {
			t.Error(err)
		}
	})
	for l.LogEndOffset() != 1 {
		runtime.Gosched()
	}
	close(held)
	wg.Wait()
	first, second := <-results, <-results
	if errors.Is(second, kerr.NotLeaderForPartition) {
		first, second = second, first
	}
	if !errors.Is(first, kerr.NotLeaderForPartition) || second != nil {
		t.Errorf("got %v and %v, want NOT_LEADER_OR_FOLLOWER and nil", first, second)
	}
	fs.SetHook(nil)
	mustClose(t, m)
}

// If fewer callers are waiting for a log's fsync than waited for its previous fsync, the fsync is postponed once: the
// log moves to the back of the sync queue, so that more callers can join the group commit.
func TestSyncIsPostponedOnceIfGroupCommitHasShrunk(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(50_000), "/data"))
	defer mustClose(t, m)
	a := mustCreate(t, m, kafka.TopicPartition{Topic: "a"})
	b := mustCreate(t, m, kafka.TopicPartition{Topic: "b"})
	f := &a.dir.flusher
	// Pretend that all workers are busy, so that only the test takes logs from the queue.
	f.scheduler.workers = maxFlushWorkers
	wait := func(l *Log, clients int) {
		mustAppend(t, l, newBatch(1, 10, 1))
		for range clients {
			l.onSynced(l.LogEndOffset(), func(err error) {
				if err != nil {
					t.Error(err)
				}
			})
		}
	}
	next := func() *Log {
		l := f.next()
		for f.deferSync(l) {
			l = f.next()
		}
		if l.runScheduledSync() {
			t.Fatal("the log was queued again although it has nothing left to sync")
		}
		return l
	}
	wait(a, 3)
	wait(b, 1)
	if next() != a || next() != b {
		t.Fatal("the first syncs did not run in request order")
	}
	wait(a, 1)
	wait(b, 1)
	if next() != b || next() != a {
		t.Fatal("the sync of log a was not deferred behind log b")
	}
	wait(a, 3)
	next()
	wait(a, 1)
	if next() != a {
		t.Fatal("log a was not synced although no other log is queued")
	}
	f.scheduler.workers = 0
}

// A log directory with slow syncs runs several syncs concurrently. A fast directory runs one at a time.
func TestLogsAreSyncedConcurrentlyOnSlowDisk(t *testing.T) {
	for _, test := range []struct {
		took time.Duration
		want int
	}{{slowSync / 2, 1}, {2 * slowSync, maxFlushWorkers}} {
		fs := faultfs.New(memfs.New())
		m := mustOpen(t, testOptions(fs, topicConfig(50_000), "/data"))
		f := &m.dirs[0].flusher
		var logs []*Log
		for i := range int32(maxFlushWorkers + 2) {
			logs = append(logs, mustCreate(t, m, kafka.TopicPartition{Topic: "a", Partition: i}))
		}
		f.wait()
		f.scheduler.averageSyncTime = test.took
		held := make(chan struct{})
		fs.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Sync {
				<-held
			}
		})
		synced := make(chan error, len(logs))
		for _, l := range logs {
			mustAppend(t, l, newBatch(1, 10, 1))
			l.onSynced(l.LogEndOffset(), func(err error) { synced <- err })
		}
		f.mu.Lock()
		if f.scheduler.workers != test.want {
			t.Errorf("with a sync time of %v, got %d workers, want %d", test.took, f.scheduler.workers, test.want)
		}
		f.mu.Unlock()
		close(held)
		for range logs {
			if err := <-synced; err != nil {
				t.Error(err)
			}
		}
		// One slow fsync must raise the average sync time above the threshold at which the log directory runs syncs in
		// parallel.
		f.scheduler.averageSyncTime = 0
		f.observe(16 * slowSync)
		if f.scheduler.averageSyncTime <= slowSync {
			t.Errorf("got an average sync time of %v after a slow sync, want more than slowSync",
				f.scheduler.averageSyncTime)
		}
		fs.SetHook(nil)
		mustClose(t, m)
	}
}

// A recovery point checkpoint and a sync of the whole disk may both write the leader epochs of many logs at the same
// time. They must not deadlock.
func TestWholeDiskSyncAndCheckpointDoNotDeadlock(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(1<<20), "/data"))
	d := m.dirs[0]
	var logs []*Log
	for i := range int32(200) {
		logs = append(logs, mustCreate(t, m, kafka.TopicPartition{Topic: "t", Partition: i}))
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for round := range testtier.Pick[kafka.Offset](10, 50) {
			for _, l := range logs {
				mustAppend(t, l, newBatch(1, 10, 1))
				commitAll(l)
			}
			syncWholeDisk(logs)
			for _, l := range logs { // Raise the log start offsets, so that all leader epoch checkpoints are stale.
				if err := l.IncrementLogStartOffset(round + 1); err != nil {
					t.Error(err)
				}
			}
			var both sync.WaitGroup
			both.Go(func() { syncWholeDisk(logs) })
			both.Go(func() {
				if err := d.writeRecoveryPoints(); err != nil {
					t.Error(err)
				}
			})
			both.Wait()
		}
	}()
	select {
	case <-done:
	case <-time.After(must.Timeout):
		t.Fatal("the sync and the checkpoint are deadlocked")
	}
	mustClose(t, m)
}

// Deleting a log renames its directory while the checkpoint writes a file in it. This must not take the log directory
// offline.
func TestDeletingLogDuringCheckpointKeepsLogDirOnline(t *testing.T) {
	for _, partitions := range []int32{1, 100} {
		fs := faultfs.New(memfs.New())
		m := mustOpen(t, testOptions(fs, topicConfig(1<<20), "/data"))
		for i := range partitions {
			l := mustCreate(t, m, kafka.TopicPartition{Topic: "t", Partition: i})
			mustAppend(t, l, newBatch(2, 10, 1))
			commitAll(l)
			if err := l.Flush(t.Context(), 2); err != nil {
				t.Fatal(err)
			}
			if err := l.IncrementLogStartOffset(1); err != nil {
				t.Fatal(err)
			}
		}
		var once sync.Once
		fs.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Rename && strings.HasSuffix(op.Path, "leader-epoch-checkpoint.tmp") {
				once.Do(func() {
					if err := m.Delete(kafka.TopicPartition{Topic: "t", Partition: 0}); err != nil {
						t.Error(err)
					}
				})
			}
		})
		m.dirs[0].checkpointRecoveryPoints()
		fs.SetHook(nil)
		if err := m.Dirs()[0].Err; err != nil {
			t.Errorf("%d partitions: deleting one has taken the directory offline: %v", partitions, err)
		}
	}
}

// Deleting a partition at any step of a truncation must not take the log directory offline.
func TestDeletingLogDuringTruncationKeepsLogDirOnline(t *testing.T) {
	for n := 0; ; n++ {
		fs := faultfs.New(memfs.New())
		m := mustOpen(t, testOptions(fs, topicConfig(1<<20), "/data"))
		l := mustCreate(t, m, testPartition)
		for range 3 {
			mustAppend(t, l, newBatch(2, 10, 1))
			if err := l.Roll(); err != nil {
				t.Fatal(err)
			}
		}
		l.dir.flusher.wait()
		if err := l.Flush(t.Context(), 6); err != nil {
			t.Fatal(err)
		}
		seen, where := 0, ""
		fs.SetHook(func(op faultfs.Op) {
			seen++
			if seen == n+1 && l.mu.TryLock() {
				// Delete the partition only if the truncation does not hold the log's lock, because Delete would
				// otherwise deadlock.
				l.mu.Unlock()
				where = fmt.Sprint(op)
				if err := m.Delete(testPartition); err != nil {
					t.Error(err)
				}
			}
		})
		_ = l.TruncateTo(kafka.Offset(2)) // The truncation may fail because the log was deleted.
		fs.SetHook(nil)
		l.dir.flusher.wait()
		if err := m.Dirs()[0].Err; err != nil {
			t.Errorf("deleted at %s: %v", where, err)
		}
		if seen <= n {
			return
		}
	}
}

// A sync request for an offset that has already been truncated fails instead of waiting forever.
func TestFlushOfTruncatedRecordsFails(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(1<<20), "/data"))
	l := mustCreate(t, m, testPartition)
	info := mustAppend(t, l, newBatch(3, 10, 1))
	if err := l.TruncateTo(0); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), must.Timeout)
	defer cancel()
	if err := l.Flush(ctx, info.LastOffset+1); !errors.Is(err, kerr.NotLeaderForPartition) {
		t.Errorf("Flush of truncated records: got %v, want NOT_LEADER_OR_FOLLOWER", err)
	}
	// Simulate a background task that requests a sync up to a stale log end offset, which it read before the
	// truncation.
	l.requestBackgroundSync(info.LastOffset + 1)
	l.dir.flusher.wait()
	mustClose(t, m)
}

// Deleting a topic while its log is being synced must not take the log directory offline.
func TestDeletingLogDuringSyncKeepsLogDirOnline(t *testing.T) {
	fs := faultfs.New(memfs.New())
	o := testOptions(fs, topicConfig(1<<20), "/data")
	m := mustOpen(t, o)
	l := mustCreate(t, m, testPartition)
	mustAppend(t, l, newBatch(1, 10, 1))
	partitionDir := l.Dir()
	var once atomic.Bool
	fs.SetHook(func(op faultfs.Op) {
		if op.Kind == faultfs.SyncDir && op.Path == partitionDir && once.CompareAndSwap(false, true) {
			_ = m.Delete(testPartition)
		}
	})
	_ = l.Flush(context.Background(), 1)
	l.dir.flusher.wait()
	if !once.Load() {
		t.Fatal("the directory was not synced")
	}
	if err := m.Dirs()[0].Err; err != nil {
		t.Errorf("the directory is offline: %v", err)
	}
	mustClose(t, m)
}

// PreviousBrokerEpoch returns the epoch of the broker's last registration if all log directories were shut down cleanly
// in that epoch, and checkpoint.NoBrokerEpoch otherwise. Only in the first case may the controller assume that the
// replicas lost no records (KIP-966).
func (m *Manager) PreviousBrokerEpoch() kafka.BrokerEpoch {
	epoch := m.dirs[0].brokerEpoch
	for _, d := range m.dirs {
		if !d.clean || d.brokerEpoch != epoch {
			return checkpoint.NoBrokerEpoch
		}
	}
	return epoch
}

// A metadata change can request a sync while Close waits for the flush workers.
func TestSyncCanBeRequestedWhileWaitingForTheWorkers(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(1<<20), "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	mustAppend(t, l, newBatch(1, 10, 1))
	var wg sync.WaitGroup
	for _, step := range []func(){l.dir.flusher.wait, func() { l.requestSync(1) }} {
		wg.Go(func() {
			for range 2000 {
				step()
				runtime.Gosched()
			}
		})
	}
	wg.Wait()
}
