package storage

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestBackgroundTasksVisitEachLogThatIsDue(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.FlushMs = 100 })
	logs := []*Log{fx.Log}
	for partition := range int32(3) {
		tp := kafka.TopicPartition{Topic: "other", Partition: partition}
		logs = append(logs, must.Get(fx.m.Create(tp, otherTopic, dirIDs["/a"]))(t))
	}
	wantEach := func(what string, offset func(*Log) kafka.Offset, want ...kafka.Offset) {
		t.Helper()
		fx.awaitSyncs()
		for i, l := range logs {
			wantEqual(t, fmt.Sprint(what, " of ", l), offset(l), want[i])
		}
	}
	appendToEach := func() {
		for _, l := range logs[1:] {
			mustAppend(t, l, newBatch(1, 10, 0))
			commitAll(l)
		}
	}
	appendToEach()
	fx.clock.t = fx.clock.t.Add(99 * time.Millisecond)
	fx.dir.flushDueLogs()
	wantEach("the recovery point", (*Log).RecoveryPoint, 0, 0, 0, 0)
	fx.clock.t = fx.clock.t.Add(time.Millisecond)
	fx.dir.flushDueLogs()
	wantEach("the recovery point", (*Log).RecoveryPoint, 0, 1, 1, 1)
	appendToEach()
	fx.dir.syncIdleLogs()
	fx.dir.syncIdleLogs()
	wantEach("the recovery point", (*Log).RecoveryPoint, 0, 2, 2, 2)

	for _, l := range logs {
		changeConfig(l, func(c *config.Topic) { c.RetentionMs = 0 })
	}
	logs[3].retentionRequested.Store(false)
	fx.dir.reclaimSpace()
	wantEach("the start", (*Log).LogStartOffset, 0, 2, 2, 0)
	wantEach("the checkpointed start", func(l *Log) kafka.Offset { return l.checkpointedStart }, 0, 2, 2, 0)
	wantEqual(t, "the removal waits", fx.exists(logs[1].path.Join(segment.FileName(0, ".log.deleted"))), true)
	fx.reportFullDisk()
	fx.dir.reclaimSpace()
	wantEach("the start", (*Log).LogStartOffset, 0, 2, 2, 2)
	wantEqual(t, "a warning", fx.hasLogged("Could not"), false)
}

func TestBackgroundTasksRunAtKafkasDefaultIntervals(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := topicConfig(1 << 20)
		c.RetentionBytes = 0
		r := startManager(t, c)
		defer r.stop()
		l := mustCreate(t, r.Manager, testPartition)
		mustAppend(t, l, newBatch(1, 10, 0))
		commitAll(l)
		began := time.Now()
		wantChangeAt := func(at time.Duration, hasChanged func() bool) {
			t.Helper()
			for _, early := range []time.Duration{time.Millisecond, 0} {
				time.Sleep(at - early - time.Since(began))
				synctest.Wait()
				wantEqual(t, fmt.Sprint("the change at ", at-early), hasChanged(), early == 0)
			}
		}
		wantChangeAt(5*time.Second, func() bool { return !l.dir.highWatermarksChanged.Load() })
		changeConfig(l, func(c *config.Topic) { c.FlushMs = 6000 })
		l.dir.wakeUp()
		wantChangeAt(6*time.Second, func() bool { return l.RecoveryPoint() == 1 })
		changeConfig(l, func(c *config.Topic) { c.FlushMs = math.MaxInt64 })
		wantEqual(t, "logs with flush.ms", r.env.timedFlushes.Load(), 0)
		wantChangeAt(5*time.Minute, func() bool { return l.LogStartOffset() == 1 })
	})
}
