package storage

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestRetentionLimitsAreExact(t *testing.T) {
	t.Parallel()
	byTime := func(ms int64) func(*config.Topic) { return func(c *config.Topic) { c.RetentionMs = ms } }
	bySize := func(size int64) func(*config.Topic) { return func(c *config.Topic) { c.RetentionBytes = size } }
	mirrored := func(c *config.Topic) {
		c.IsMirrored = true
		c.RetentionMs = 0
	}
	// The largest timestamps of the segments are 0, 2000 and 3000.
	for name, test := range map[string]struct {
		change func(*config.Topic)
		nowMs  int64
		start  kafka.Offset
		isFull bool
		want   offsetList
	}{
		"at retention.ms":                 {change: byTime(500), nowMs: 2500, want: offsetList{1, 3}},
		"after retention.ms":              {change: byTime(500), nowMs: 2501, want: offsetList{3}},
		"retention.ms=0":                  {change: byTime(0), nowMs: 3001, want: offsetList{4}},
		"at retention.bytes":              {change: bySize(batchBytes), want: offsetList{3}},
		"below retention.bytes":           {change: bySize(batchBytes + 1), want: offsetList{1, 3}},
		"deleted records":                 {change: byTime(-1), start: 4, want: offsetList{3}},
		"deleted records on a full disk":  {change: byTime(-1), start: 4, isFull: true, want: offsetList{4}},
		"compacted log on a full disk":    {change: withCompaction, start: 4, isFull: true, want: offsetList{3}},
		"mirror with expired records":     {change: mirrored, nowMs: 9000, want: offsetList{0, 1, 3}},
		"mirror with all records deleted": {change: mirrored, start: 4, want: offsetList{4}},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newLogFixture(t, test.change).fill(1, 2, 1)
			must.OK(t, fx.IncrementLogStartOffset(test.start))
			if test.isFull {
				fx.reportFullDisk()
			}
			must.Get(fx.DeleteOldSegments(time.UnixMilli(test.nowMs)))(t)
			wantSegments(t, fx.Log, test.want...)
			fx.crash(keepAll)
			wantRange(t, fx.Log, max(test.start, test.want[0]), 4)
		})
	}
}

func TestRecordsWithoutTimestampsExpireByTheTimeOfTheirFile(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.RetentionMs = 1000 })
	fx.fetch(newBatch(1, 10, record.NoTimestamp))
	fx.fill(0, 0)
	written := must.Get(fx.mem.Stat(fx.file(0, segment.LogSuffix)))(t).ModTime()
	for deleted, age := range []time.Duration{time.Second, time.Second + time.Millisecond} {
		wantEqual(t, "deleted segments", must.Get(fx.DeleteOldSegments(written.Add(age)))(t), deleted)
	}
}

func TestDeletedSegmentsAreRemovedAfterTheDelay(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.RetentionMs = 0 }).fill(1, 1, 1, 1)
	changes := 0
	fx.OnChange(func() { changes++ })
	for _, want := range []int{2, 0} {
		wantEqual(t, "deleted segments", must.Get(fx.DeleteOldSegments(time.UnixMilli(1001)))(t), want)
		wantEqual(t, "notifications", changes, 1)
	}
	fx.wantFiles(segment.SnapshotSuffix, 2, 3)
	fx.clock.t = fx.clock.t.Add(time.Minute - time.Millisecond)
	fx.RemoveDeleted()
	fx.wantFiles(segment.LogSuffix+segment.DeletedSuffix, 0, 1)
	fx.clock.t = fx.clock.t.Add(time.Millisecond)
	wantEqual(t, "a deletion is due", fx.dir.pendingDeletions.hasDue(fx.m.env.nowMs()), true)
	fx.RemoveDeleted()
	fx.wantFiles(segment.LogSuffix + segment.DeletedSuffix)
	wantEqual(t, "no deletion is pending", fx.dir.hasNoDeletionSoon(), true)
}

func TestFailedRemovalIsRepeatedOnlyAfterATransientError(t *testing.T) {
	t.Parallel()
	for cause, want := range map[error]int{syscall.EMFILE: 2, syscall.ENOENT: 1, syscall.EIO: 1} {
		fx := newLogFixture(t)
		calls := 0
		fx.dir.scheduleDeletion(0, func() error {
			calls++
			return cause
		})
		fx.RemoveDeleted()
		fx.RemoveDeleted()
		wantEqual(t, "attempts", calls, want)
		wantEqual(t, "offline", fx.Offline() != nil, errors.Is(cause, syscall.EIO))
	}
}

// The name of the active segment is the only record of the log end offset once all records are deleted.
func TestRetentionSyncsTheActiveSegmentBeforeItDeletesAllRecords(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.RetentionBytes = 0 }).fill(1, 1)
	fx.syncAndCheckpoint()
	must.Get(fx.DeleteOldSegments(fx.clock.t))(t)
	fx.mem = fx.mem.CrashClone(powerFailure)
	wantEqual(t, "the active segment exists", fx.exists(fx.file(2, segment.LogSuffix)), true)
}

func TestRetentionRespectsAHoldThatBeginsDuringItsSync(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.RetentionBytes = 0 }).fill(1, 1)
	fx.syncAndCheckpoint()
	wantEqual(t, "rolled", must.Get(fx.rollExpired(fx.clock.t))(t), true)
	fx.awaitSyncs()
	fx.before(faultfs.SyncDir, func() { fx.Hold(Backup, 1) })
	must.Get(fx.DeleteOldSegments(fx.clock.t))(t)
	wantRange(t, fx.Log, 1, 2)
}

// Expired records can be appended between the roll and the next step of retention.
func TestRetentionSkipsALogWhoseActiveSegmentHasExpired(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.RetentionBytes = 0 }).fill(1, 1)
	must.Get(fx.advanceStartForRetention(fx.clock.t))(t)
	wantRange(t, fx.Log, 0, 2)
}

func TestRetentionDeletesNothingIfItCannotCheckpointTheLogStart(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.RetentionBytes = batchBytes }).fill(1, 1)
	fx.fail(faultfs.Rename, checkpoint.LogStartOffsetFile, syscall.EIO)
	wantError(t, errorOf(fx.DeleteOldSegments(fx.clock.t)), kerr.KafkaStorageError)
	fx.wantFiles(segment.LogSuffix, 0, 1)
}
