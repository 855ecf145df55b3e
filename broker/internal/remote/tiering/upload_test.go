package tiering

import (
	"bytes"
	"context"
	"io"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestUploadDescribesEachClosedSegment(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 T:b1 | abort elect c1 | elect d1")
		f.wantTier("0-2 2-4")
		first, second := f.segments()[0], f.segments()[1]
		f.want("size", first.Size, 2*batchSize)
		f.want("dense", first.Dense, true)
		f.want("no abort marker in the first segment", first.NoTxnIndex, true)
		f.want("no abort marker in the second segment", second.NoTxnIndex, false)
		f.want("epochs", second.Epochs(), "[{0 2} {1 3}]")
		f.want("history", must.Get(f.term().historyOf(f.t.Context(), first))(f.t), "[{0 0}]")
		f.want("longer history", must.Get(f.term().historyOf(f.t.Context(), second))(f.t), "[{0 0} {1 3}]")
		f.want("copied bytes", f.r.Stats().RemoteCopy.Bytes.Load(), first.Size+second.Size)
		f.want("known producer state", f.term().producers.Offset, 4)
	})
}

func TestFailedUploadIsCleanedUpAndRepeated(t *testing.T) {
	withTopic(t, func(f *fixture) {
		upload := f.term().uploadDue
		f.produce("a1 |")
		f.m.opts.Journal = fakeJournal{err: errInjected}
		f.wantIs(upload(f.t.Context()), errInjected)
		f.m.opts.Journal = fakeJournal{}
		f.wantError(f.whileRefused(kmsg.Produce, upload), "write to")
		f.wantTier("")
		for _, op := range []memstore.Op{
			{Kind: memstore.Create, Key: ".log"},
			{Kind: memstore.Create, Key: ".index"},
			{Kind: memstore.Open, Key: ownerKey(1)},
		} {
			f.failStore(op.Kind, op.Key)
			f.wantIs(upload(f.t.Context()), memstore.ErrInjected)
			f.wantTier("0-1:started")
		}
		f.failStore(memstore.Delete, "")
		f.wantError(upload(f.t.Context()), "clean up after a failed upload")
		f.repairStore()
		f.wantError(f.whileRefused(kmsg.Produce, upload), "clean up after a failed upload")
		f.wantTier("0-1:started")
		f.upload("")
		f.wantTier("0-1")
		f.want("failed copies", f.r.Stats().RemoteCopy.Errors.Load(), 3)
	})
}

func TestUploadIsNotCommittedAfterALeaderChange(t *testing.T) {
	withTopic(t, func(f *fixture) {
		former := f.term()
		f.produce("a1 |")
		f.before(memstore.Open, ownerKey(1), func() { f.produce("elect") })
		f.wantIs(former.uploadDue(f.t.Context()), errSuperseded)
		f.wantTier("")
		created := f.store.Stats().Requests[memstore.Create]
		f.wantIs(former.uploadDue(f.t.Context()), errSuperseded)
		f.want("created objects", f.store.Stats().Requests[memstore.Create], created)
	})
}

func TestUploadThatAnotherLeaderHasAbortedLeavesNoObjects(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.produce("a1 |")
		f.before(memstore.Open, ownerKey(1), func() { f.transition(remotemeta.DeleteFinished, f.segments()[0]) })
		f.wantIs(f.term().uploadDue(f.t.Context()), errSuperseded)
		f.wantTier("")
	})
}

func TestSlowUploadIsNotAbortedByItsOwnLeader(t *testing.T) {
	withTopic(t, func(f *fixture) {
		deletionsLater := func() string {
			s := must.Get(f.term().state())(f.t)
			s.nowMs += staleUploadMs
			return ranges(f.term().deletions(s))
		}
		for _, script := range []string{"a1 |", "b1 |"} {
			f.before(memstore.Open, ownerKey(1), func() { f.want("deletions", deletionsLater(), "") })
			f.upload(script)
		}
		f.produce("c1 |")
		f.failStore(memstore.Create, "")
		f.wantIs(f.term().uploadDue(f.t.Context()), memstore.ErrInjected)
		f.want("deletions right after a failure", ranges(f.term().deletions(must.Get(f.term().state())(f.t))), "")
		f.want("deletions after a failure", deletionsLater(), "2-3:started")
	})
}

func TestNewSegmentTakesPrecedenceExceptOverALaterLeader(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.produce("a1 | b1 |")
		fromTheFuture := remote(0, 1, 0, 0)
		fromTheFuture.CreatedMs = time.Now().Add(time.Hour).UnixMilli()
		f.add(idOf(f.r), fromTheFuture)
		f.add(idOf(f.r), remote(1, 2, 1, 0))
		f.ok(f.term().uploadRange(f.t.Context(), uploadPlan{from: 0, to: 1}, false))
		f.want("creation time", f.term().view().Pieces[0].CreatedMs, fromTheFuture.CreatedMs+1)
		f.wantIs(f.term().uploadRange(f.t.Context(), uploadPlan{from: 1, to: 2}, false), errSuperseded)
	})
}

func TestUploadOfRecordsThatAreGoneIsSuperseded(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.produce("a1 | b1 |")
		f.ok(f.log.IncrementLogStartOffset(1))
		for _, plan := range []uploadPlan{{from: 0, to: 1}, {from: 2, to: 3}} {
			f.wantIs(f.term().uploadRange(f.t.Context(), plan, false), errSuperseded)
		}
		f.wantTier("")
	})
}

func TestReferencesAreResolvedForTheUpload(t *testing.T) {
	withTopic(t, func(f *fixture) {
		resolveTo := func(size int64, err error) {
			batch := batchOf("a1", 0)
			batch.SetLeaderEpoch(0)
			f.m.opts.Resolve = func(
				context.Context, *replica.Replica, kafka.Offset, kafka.Offset,
			) (io.Reader, int64, error) {
				return bytes.NewReader(batch), size, err
			}
		}
		f.produce("R:a1 |")
		f.want("size", f.term().status().SizeBytes, batchSize)
		resolveTo(math.MaxInt32+1, nil)
		f.wantError(f.term().uploadDue(f.t.Context()), "would exceed 2 GiB")
		resolveTo(math.MaxInt32, errInjected)
		f.wantIs(f.term().uploadDue(f.t.Context()), errInjected)
		resolveTo(batchSize, nil)
		f.upload("")
		f.want("records", f.remoteRecords(), "0:a1")
		f.maintain()
		f.wantLog(0, 1, 1)
	})
}
