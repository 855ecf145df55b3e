package storage

import (
	"context"
	"slices"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// mustCopy copies records until the future log has all of them.
func mustCopy(t *testing.T, f *Future) {
	t.Helper()
	for range 20 {
		_, caughtUp, err := f.Copy()
		must.OK(t, err)
		if caughtUp {
			return
		}
	}
	t.Fatalf("%v does not catch up", f.Log())
}

// resume opens the log as a broker does after a restart.
func (fx *logFixture) resume(topicID kafka.UUID) (err error) {
	fx.Log, err = fx.m.Resume(testPartition, topicID, kafka.UnassignedDirectory)
	return err
}

func TestMoveChecksItsDestination(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t)
	wantEqual(t, "the ID", must.Get(fx.m.Destination(testPartition, "/b"))(t), dirIDs["/b"])
	wantEqual(t, "the cordoned IDs", fx.m.Cordon([]string{"/c/"}), []kafka.UUID{dirIDs["/c"]})
	wantError(t, errorOf(fx.m.Move(testPartition, "/c")), kerr.InvalidReplicaAssignment)
	wantError(t, errorOf(fx.m.Move(testPartition, "/d")), kerr.LogDirNotFound)
	fx.m.dirs[2].fail(syscall.EIO)
	wantError(t, errorOf(fx.m.Destination(testPartition, "/c")), kerr.KafkaStorageError)

	wantEqual(t, "the first request starts a move", mustMove(t, fx.m, "/b") != nil, true)
	wantEqual(t, "the second request starts a move", mustMove(t, fx.m, "/b") != nil, false)
	wantEqual(t, "durable directories", partitionDirs(t, fx.mem.CrashClone(powerFailure)), "/a /b-future")
	wantEqual(t, "moving", fx.m.IsMoving(testPartition), true)
	wantEqual(t, "the way back starts a move", mustMove(t, fx.m, "/a") != nil, false)
	wantEqual(t, "durable directories", partitionDirs(t, fx.mem.CrashClone(powerFailure)), "/a")
	wantEqual(t, "moving", fx.m.IsMoving(testPartition), false)
}

func TestFutureLogFollowsChangesOfItsSource(t *testing.T) {
	t.Parallel()
	// The source has the segments [0, 4) and [4, 8). The records from offset 2 on have leader epoch 2.
	for name, test := range map[string]struct {
		change func(*logFixture) error
		// copied is the number of batches that are copied after the change.
		copied int
	}{
		"none":            {func(*logFixture) error { return nil }, 0},
		"deleted records": {func(fx *logFixture) error { return fx.IncrementLogStartOffset(3) }, 0},
		"shorter log":     {func(fx *logFixture) error { return fx.TruncateTo(2) }, 0},
		"restarted log":   {func(fx *logFixture) error { return fx.TruncateFullyAndStartAt(9) }, 0},
		"other records": {func(fx *logFixture) error {
			must.OK(fx.t, fx.TruncateTo(4))
			return errorOf(fx.AppendAsFollower(slices.Concat(fetched(4, 3), fetched(6, 4), fetched(8, 4)), 4))
		}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newLogFixture(t)
			fx.fetch(fetched(0, 1), fetched(2, 2))
			fx.fill(0, 0).fetch(fetched(4, 2), fetched(6, 2))
			f := mustMove(t, fx.fill().m, "/b")
			wantEqual(t, "the lag", f.Lag(), 8)
			mustCopy(t, f)
			wantEqual(t, "the lag", f.Lag(), 0)
			wantSegments(t, f.Log(), 0, 4)
			must.OK(t, test.change(fx))
			changeConfig(fx.Log, func(c *config.Topic) { c.RetentionMs = 1 })
			size, _, err := f.Copy()
			must.OK(t, err)
			wantEqual(t, "copied bytes", size, test.copied*len(fetched(0, 1)))
			wantEqual(t, "retention.ms", promote(t, f).Config().RetentionMs, 1)
			wantEqual(t, "segments", f.Log().NumSegments(), fx.NumSegments())
			start, end := fx.LogStartOffset(), fx.LogEndOffset()
			fx.crash(powerFailure)
			wantRange(t, fx.Log, start, end)
			wantEqual(t, "the directories", partitionDirs(t, fx.mem), "/b")
		})
	}
}

func TestMoveStartsAgainIfTheLogStartOffsetOfItsSourceFalls(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t)
	fx.fetch(fetched(0, 1), fetched(2, 1))
	must.OK(t, fx.fill().IncrementLogStartOffset(3))
	f := mustMove(t, fx.m, "/b")
	mustCopy(t, f)
	wantRange(t, f.Log(), 3, 4)
	must.OK(t, f.Sync(t.Context()))
	highWatermarks := must.Get(checkpoint.ReadOffsets(fx.mem, "/b/"+checkpoint.HighWatermarkFile))(t)
	wantEqual(t, "the high watermark", highWatermarks[testPartition], 4)
	fx.restart(func() { fx.writeCheckpoint(checkpoint.LogStartOffsetFile, 2) })
	must.OK(t, fx.resume(fixtureTopic))
	wantRange(t, promote(t, fx.m.Future(testPartition)), 2, 4)
}

func TestMoveIsRetriedCanceledOrStoppedAfterAnError(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		cause             func(*Future) error
		retries, isMoving bool
	}{
		"timeout":          {func(*Future) error { return context.DeadlineExceeded }, true, true},
		"corrupt records":  {func(*Future) error { return kerr.CorruptMessage }, false, false},
		"full destination": {func(f *Future) error { return f.log.dir.handleError(errNoSpace) }, false, false},
		"failed source":    {func(f *Future) error { return f.current.dir.handleError(syscall.EIO) }, false, true},
	} {
		fx := newLogFixture(t)
		f := mustMove(t, fx.m, "/b")
		got := []bool{f.HandleError(test.cause(f)), fx.m.IsMoving(testPartition)}
		wantEqual(t, name, got, []bool{test.retries, test.isMoving})
	}
}

func TestPromotionRetriesTransientErrorsForOneSecond(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for failures, want := range map[int]error{100: nil, 101: syscall.EMFILE} {
			fx := newLogFixture(t).fill(1)
			f := mustMove(t, fx.m, "/b")
			fx.fs.Inject(faultfs.Fault{Path: "/b/orders-3", Times: failures, Err: syscall.EMFILE})
			must.OK(t, f.Promote(t.Context()))
			wantError(t, f.Log().Failure(), want)
		}
	})
}

func TestFutureLogWithoutASourceBecomesTheLogOfItsTopic(t *testing.T) {
	t.Parallel()
	for topicID, end := range map[kafka.UUID]kafka.Offset{fixtureTopic: 2, otherTopic: 0} {
		fx := newLogFixture(t).fill(2)
		mustCopy(t, mustMove(t, fx.m, "/b"))
		fx.restart()
		wantEqual(t, "abandoned future logs", len(fx.m.AbandonedFutures()), 0)
		fx.restart(func() { must.OK(t, fx.mem.RemoveAll(fx.Dir())) })
		wantEqual(t, "abandoned future logs", len(fx.m.AbandonedFutures()), 1)
		must.OK(t, fx.resume(topicID))
		wantRange(t, fx.Log, 0, end)
		wantEqual(t, "moving", fx.m.IsMoving(testPartition), false)
	}
}

func TestDamagedFutureLogWithoutASourceStaysOffline(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(2, 2)
	f := mustMove(t, fx.m, "/b")
	mustCopy(t, f)
	must.OK(t, f.Sync(t.Context()))
	fx.restart(func() {
		must.OK(t, fx.mem.RemoveAll(fx.Dir()))
		path := f.Log().Segments()[1].Path
		fx.write(path, fx.contents(path)[:100])
	})
	for range 2 {
		wantError(t, fx.resume(fixtureTopic), kerr.KafkaStorageError)
		fx.restart()
	}
	path := fx.m.DamagedLogs()[0].Segments()[0].Path
	wantEqual(t, "the size of the intact segment", int64(len(fx.contents(path))), 2*batchBytes)
}
