package storage

import (
	"errors"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
)

func TestTruncationLowersEveryCheckpoint(t *testing.T) {
	t.Parallel()
	names := []string{checkpoint.RecoveryPointFile, checkpoint.LogStartOffsetFile, checkpoint.CleanerOffsetFile}
	for _, isFull := range []bool{false, true} {
		fx := newLogFixture(t).fill(8)
		must.OK(t, fx.IncrementLogStartOffset(8))
		fx.cleaned.Store(8)
		fx.restart()
		if isFull {
			fx.fail(faultfs.Create, "*checkpoint.tmp", errNoSpace)
		}
		for _, offset := range []kafka.Offset{7, 5} {
			must.OK(t, fx.TruncateFullyAndStartAt(offset))
			wantEqual(t, "the recovery point", fx.RecoveryPoint(), offset)
			for _, name := range names {
				if got := fx.checkpointEntry(name); got > offset {
					t.Fatalf("%s has the offset %d after a restart at %d", name, got, offset)
				}
			}
			wantEqual(t, "the log start offset", fx.checkpointEntry(checkpoint.LogStartOffsetFile), offset)
		}
	}
}

// A write that fails after its rename leaves the new offsets in the file.
func TestTruncationLowersACheckpointWhoseWriteHasFailed(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(4)
	mustSync(t, fx.Log)
	must.OK(t, fx.IncrementLogStartOffset(3))
	fx.cleaned.Store(4)
	fault := fx.fail(faultfs.SyncDir, "/a", syscall.EMFILE)
	wantError(t, fx.dir.writeRecoveryPoints(), syscall.EMFILE)
	wantError(t, fx.dir.writeLogStarts(), syscall.EMFILE)
	wantError(t, fx.dir.writeCleanerOffsets(), syscall.EMFILE)
	fault.Remove()
	must.OK(t, fx.TruncateTo(2))
	wantEqual(t, "the cleaner offset", fx.checkpointEntry(checkpoint.CleanerOffsetFile), 0)
	fx.crash(powerFailure)
	wantRange(t, fx.Log, 2, 2)
}

func TestCheckpointsAreWrittenOnlyIfTheyHaveChanged(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(4)
	must.OK(t, fx.IncrementLogStartOffset(1))
	fx.restart()
	fx.fill(2)
	fault := fx.fail(faultfs.Create, "/a/*.tmp", errNoSpace)
	must.OK(t, errors.Join(fx.SyncLogStart(), fx.dir.raiseRecoveryPoint(fx.Log, 4), fx.dir.writeCleanerOffsets()))
	fx.m.checkpointLogStarts()
	must.OK(t, fx.TruncateTo(4))
	wantEqual(t, "writes", fault.Hits(), 0)

	fx.fill(1).m.checkpointHighWatermarks()
	fault.Remove()
	fx.m.checkpointHighWatermarks()
	wantEqual(t, "the high watermark after a failed write", fx.checkpointEntry(checkpoint.HighWatermarkFile), 5)
	fx.fail(faultfs.Create, "/a/*.tmp", syscall.EIO)
	fx.fill(1).m.checkpointHighWatermarks()
	wantError(t, fx.Failure(), syscall.EIO)
}

func TestLogStartOffsetIsNotCheckpointedDuringATruncation(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(4)
	must.OK(t, errors.Join(fx.IncrementLogStartOffset(3), fx.SyncLogStart()))
	fx.fail(faultfs.Remove, "*.log", syscall.EMFILE)
	wantError(t, fx.TruncateTo(1), kerr.KafkaStorageError)
	must.OK(t, fx.dir.writeLogStarts())
	wantEqual(t, "the checkpoint", fx.checkpointEntry(checkpoint.LogStartOffsetFile), 3)
}

// Recovery rebuilds leader epochs and aborted transactions only above the checkpointed recovery point.
func TestRecoveryPointIsCheckpointedOnlyWithTheDerivedFiles(t *testing.T) {
	t.Parallel()
	for _, pattern := range []string{"leader-epoch*", "*.txnindex"} {
		fx := newLogFixture(t)
		must.Get(fx.m.Create(kafka.TopicPartition{Topic: "other"}, otherTopic, dirIDs["/a"]))(t)
		fault := fx.fail(faultfs.Create, pattern, errNoSpace)
		mustAppend(t, fx.Log, producerBatch(7, 0, true))
		mustAbort(t, fx.Log, 7)
		mustSync(t, fx.fill(0, 1).Log)
		fx.awaitSyncs()
		wantError(t, fx.dir.writeRecoveryPoints(), errNoSpace)
		fault.Remove()
		must.OK(t, fx.dir.writeRecoveryPoints())
		fx.crash(powerFailure)
		wantEqual(t, "the recovery point", fx.RecoveryPoint(), 3)
		wantEqual(t, "the transaction is aborted", hasOneAborted(t, fx.Log), true)
		wantEqual(t, "the leader epochs are rebuilt", fx.hasLogged("Rebuilding"), false)
	}
}
