package storage

import (
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestReadErrorIsReportedForEachKindOfRead(t *testing.T) {
	t.Parallel()
	for name, read := range map[string]func(*Log) error{
		"records":           func(l *Log) error { return errorOf(l.Read(1, 1, 2, true)) },
		"timestamp":         func(l *Log) error { return errorOf(l.OffsetForTimestamp(0)) },
		"largest timestamp": func(l *Log) error { return errorOf(l.MaxTimestampOffset()) },
		"oldest segment": func(l *Log) error {
			_, _, err := l.OldestSegment()
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newLogFixture(t).fill(2, 1)
			fx.restart()
			fx.fail(faultfs.Open, "*", syscall.ENOENT)
			wantError(t, read(fx.Log), kerr.KafkaStorageError)
			wantError(t, fx.Failure(), syscall.ENOENT)
		})
	}
}

func TestAbortedInFailsIfTheSliceHasBeenDeleted(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t)
	mustAppend(t, fx.Log, producerBatch(7, 0, true))
	fx.fill(0, 0)
	mustAbort(t, fx.Log, 7)
	commitAll(fx.Log)
	slice := must.Get(fx.Read(0, 1<<20, 2, true))(t)
	defer slice.Release()
	wantEqual(t, "aborted transactions", len(must.Get(fx.AbortedIn(&slice, 0))(t)), 1)
	must.OK(t, fx.IncrementLogStartOffset(1))
	must.Get(fx.DeleteOldSegments(fx.clock.t))(t)
	wantError(t, errorOf(fx.AbortedIn(&slice, 0)), kerr.OffsetOutOfRange)
}

func TestTimestampAtReturnsTheTimeOfTheFirstRecord(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t)
	mustAppend(t, fx.Log, newBatch(2, 10, 500))
	changeConfig(fx.Log, func(c *config.Topic) { c.TimestampType = config.LogAppendTime })
	mustAppend(t, fx.Log, newBatch(1, 10, 600))
	for offset, want := range []int64{500, 500, fx.m.env.nowMs(), record.NoTimestamp} {
		wantEqual(t, "the timestamp", must.Get(fx.TimestampAt(kafka.Offset(offset)))(t), want)
	}
}
