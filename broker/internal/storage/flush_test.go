package storage

import (
	"syscall"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka/config"
)

func TestSyncIsRepeatedAfterATransientError(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fx := newLogFixture(t)
		fx.fill(1, 1)
		path := fx.file(1, segment.SnapshotSuffix)
		fx.fs.Inject(faultfs.Fault{Path: path, Times: 1, Err: syscall.EMFILE})
		mustSync(t, fx.Log)
		durable := must.Get(vfs.ReadFile(fx.mem.CrashClone(powerFailure), path))(t)
		wantEqual(t, "the producer snapshot on disk", durable, fx.contents(path))
		mustClose(t, fx.m)
		must.OK(t, fx.Flush(t.Context(), 2)) // Synced records need no open log.
	})
}

func TestRollSyncsTheSealedSegmentButNotTheActiveOne(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.SegmentBytes = int(2 * batchBytes) })
	activeSyncs := fx.fail(faultfs.Sync, "*2.log", nil)
	fx.fill(3).awaitSyncs()
	wantEqual(t, "the recovery point", fx.RecoveryPoint(), 2)
	wantEqual(t, "syncs of the active segment", activeSyncs.Hits(), 0)

	// The segment is sealed after its records were synced.
	fx.syncAndCheckpoint()
	indexSyncs := fx.fail(faultfs.Sync, "*2.timeindex", nil)
	mustSync(t, fx.fill(0, 1).Log)
	wantEqual(t, "syncs of the sealed index", indexSyncs.Hits(), 1)
}

func TestSyncThatBeganBeforeATruncationAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(3)
	before := fx.syncPoint(3)
	must.OK(t, fx.TruncateTo(1))
	fx.fill(2).advanceRecoveryPoint(before)
	wantEqual(t, "the recovery point", fx.RecoveryPoint(), 0)
}
