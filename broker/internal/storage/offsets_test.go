package storage

import (
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestLogStartOffsetRisesUpToTheHighWatermark(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(2, 2)
	mustAppend(t, fx.Log, newBatch(1, 10, 0))
	for _, step := range []struct {
		offset, want    kafka.Offset
		err             error
		startsRetention bool
	}{
		{offset: 5, want: 0, err: kerr.OffsetOutOfRange},
		{offset: 1, want: 1},
		{offset: 2, want: 2, startsRetention: true},
		{offset: 2, want: 2},
		{offset: 1, want: 2},
		{offset: 4, want: 4, startsRetention: true},
	} {
		wantError(t, fx.IncrementLogStartOffset(step.offset), step.err)
		wantRange(t, fx.Log, step.want, 5)
		wantEqual(t, "retention is requested", fx.retentionRequested.Swap(false), step.startsRetention)
	}
}

func TestDurableEndAllowsFewerUnsyncedRecordsThanFlushMessages(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.FlushMessages = 3 }).fill(3)
	fx.awaitSyncs()
	fx.fill(2).awaitSyncs()
	wantEqual(t, "synced and durable", offsetList{fx.RecoveryPoint(), fx.DurableEnd()}, offsetList{3, 5})
	var duringSync kafka.Offset
	fx.before(faultfs.Sync, func() { duringSync = fx.DurableEnd() })
	fx.fill(1).awaitSyncs()
	wantEqual(t, "during and after the sync", offsetList{duringSync, fx.DurableEnd()}, offsetList{3, 6})
	fx.fill(1).dir.fail(syscall.EIO)
	wantEqual(t, "after a disk failure", fx.DurableEnd(), 6)
}

func TestLosslessLogSyncsEveryRecordUntilItIsUnmarked(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(1)
	must.OK(t, fx.MarkLossless(t.Context()))
	fx.crash(powerFailure)
	wantEqual(t, "lossless", fx.IsLossless(), true)
	fx.fill(1).crash(powerFailure)
	wantRange(t, fx.Log, 0, 2)
	must.OK(t, fx.UnmarkLossless())
	wantEqual(t, "lossless", fx.IsLossless(), false)
	fx.fill(1).crash(powerFailure)
	wantRange(t, fx.Log, 0, 2)
	wantEqual(t, "lossless", fx.IsLossless(), false)

	fx.fill(1).fail(faultfs.Sync, "*.log", syscall.EIO)
	wantError(t, fx.MarkLossless(t.Context()), kerr.KafkaStorageError)
	wantEqual(t, "lossless", fx.IsLossless(), false)
}
