package storage

import (
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// The number of open files and syncs must not grow with the number of partitions. The test checks this for appends,
// leader changes, flush.ms, checkpoints, retention and shutdown.
func TestSyncCountDoesNotGrowWithPartitionCount(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const partitions, open, few = 1000, 20, 40
		mem := memfs.New()
		fs := faultfs.New(mem)
		c := topicConfig(1 << 20)
		c.FlushMs, c.RetentionMs = 1000, 10_000
		clock := &testClock{time.UnixMilli(1_700_000_000_000)}
		o := testOptions(fs, c, "/data")
		o.Now, o.MaxOpenFiles = clock.now, open
		m := mustOpen(t, o)
		mem.SetMaxOpen(2 * open) // Allow a few extra open files for files other than segments, such as checkpoints.
		var logs []*Log
		for i := range int32(partitions) {
			logs = append(logs, mustCreate(t, m, kafka.TopicPartition{Topic: "t", Partition: i}))
		}
		syncs := func(step string, do func()) {
			t.Helper()
			before := fs.Count(faultfs.Sync, faultfs.SyncDir, faultfs.SyncVolume)
			do()
			m.dirs[0].flusher.wait()
			if n := fs.Count(faultfs.Sync, faultfs.SyncDir, faultfs.SyncVolume) - before; n > few {
				t.Errorf("%s: %d syncs for %d partitions", step, n, partitions)
			}
		}
		// Delay each sync in virtual time, so that all logs have queued their requests before the first sync completes.
		fs.Inject(faultfs.Fault{
			Kinds: []faultfs.Kind{faultfs.Sync, faultfs.SyncDir, faultfs.SyncVolume},
			Delay: time.Millisecond,
		})
		for epoch := kafka.LeaderEpoch(1); epoch <= 2; epoch++ {
			syncs("records of a new leader", func() {
				for _, l := range logs {
					if _, err := l.Lead(epoch); err != nil {
						t.Fatal(err)
					}
					_, err := l.AppendAsLeader(newBatch(1, 10, clock.t.UnixMilli()), epoch, clientAppend)
					if err != nil {
						t.Fatal(err)
					}
					commitAll(l)
				}
			})
			clock.t = clock.t.Add(2 * time.Second)
			syncs("flush.ms", func() {
				// Keep the worker busy with one log while the others are queued. Otherwise it could start to sync the
				// whole disk too early, and would sync the last few dozen logs one by one.
				logs[0].requestBackgroundSync(logs[0].LogEndOffset())
				synctest.Wait()
				m.dirs[0].flushDueLogs()
			})
			syncs("checkpoints", m.checkpointRecoveryPoints)
			for _, l := range logs {
				if l.RecoveryPoint() != l.LogEndOffset() {
					t.Fatalf("%v is not flushed", l)
				}
			}
		}
		clock.t = clock.t.Add(time.Minute)
		syncs("retention", func() { m.dirs[0].deleteOldSegments(m.Logs()) })
		for _, l := range logs {
			if l.LogStartOffset() != 2 {
				t.Fatalf("retention left %v", l)
			}
			if _, err := l.AppendAsLeader(newBatch(1, 10, clock.t.UnixMilli()), 2, clientAppend); err != nil {
				t.Fatal(err)
			}
		}
		syncs("stop", func() { mustClose(t, m) })
		if err := m.Dirs()[0].Err; err != nil {
			t.Error(err)
		}
		o.FS = mem.CrashClone(memfs.CrashOptions{})
		m = mustOpen(t, o)
		if !m.Dirs()[0].Clean {
			t.Error("the shutdown was not clean")
		}
		for _, l := range m.Logs() {
			if l.LogStartOffset() != 2 || l.LogEndOffset() != 3 {
				t.Fatalf("after a restart %v, want 2 to 3", l)
			}
		}
	})
}
