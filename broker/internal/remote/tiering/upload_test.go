package tiering

import (
	"bytes"
	"context"
	"io"
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore/memstore"
)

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
			{Kind: memstore.Create, Key: ".log"}, {Kind: memstore.Create, Key: ".index"},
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
