package tiering

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func (f *fixture) beginCut() *Cut {
	cut := must.Get(f.m.BeginCut())(f.t)
	f.ok(cut.FixEnds())
	return cut
}

func (f *fixture) uploadCut(cut *Cut) ([]CutPartition, error) {
	defer cut.Close()
	return cut.Upload(f.t.Context(), func(int, int) {})
}

func TestCutEndsExactlyAtTheHighWatermark(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.Create("readonly", map[string]string{"remote.storage.enable": "true", "remote.log.copy.disable": "true"}, 0)
		f.produce("a1 | b1 | c1")
		f.ok(f.log.IncrementLogStartOffset(1))
		cut := f.beginCut()
		_, err := f.m.BeginCut()
		f.wantError(err, "another backup")
		f.upload("d1 |")
		f.wantTier("")
		f.want("limit of deletions", f.log.Limit(storage.Deletion), 1)
		all := must.Get(f.uploadCut(cut))(f.t)
		f.want("partitions", len(all), 1)
		f.want("range", []kafka.Offset{all[0].LogStart, all[0].End}, "[1 3]")
		f.want("segments", ranges(all[0].Segments), "1-2 2-3")
		f.want("limit of deletions", f.log.Limit(storage.Deletion), storage.NoLimit)

		f.beginCut().Close()
		f.upload("")
		f.wantTier("1-2 2-3 3-4")
	})
}

func TestCutToleratesAFewFailedUploads(t *testing.T) {
	withTopic(t, func(f *fixture) {
		for failures, want := range []error{cutRetries: nil, cutRetries + 1: memstore.ErrInjected} {
			f.produce("a1")
			var attempts atomic.Int32
			f.store.SetFaults(memstore.Faults{Inject: func(op memstore.Op) memstore.Fault {
				if op.Kind == memstore.Open && int(attempts.Add(1)) <= failures {
					return memstore.FailBefore
				}
				return memstore.None
			}})
			_, err := f.uploadCut(f.beginCut())
			f.wantIs(err, want)
		}
	})
}

func TestCutFailsIfThePartitionChangesUnlessItsTopicIsDeleted(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.produce("a1 b1 c1")
		cut := f.beginCut()
		f.ok(f.log.IncrementLogStartOffset(2))
		_, err := f.uploadCut(cut)
		f.wantError(err, "the offsets 0 to 1 were deleted")

		cut = f.beginCut()
		f.produce("elect")
		f.wantIs(cut.FixEnds(), kerr.FencedLeaderEpoch)
		_, err = f.uploadCut(cut)
		f.wantError(err, "partition events-0")

		cut = must.Get(f.m.BeginCut())(f.t)
		f.Apply(&metadata.RemoveTopicRecord{TopicID: f.r.TopicID()})
		f.ok(cut.FixEnds())
		f.want("partitions", must.Get(f.uploadCut(cut))(f.t), "[]")
	})
}

func TestAwaitedPartitionIsUploadedFirst(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.configure(func(c *config.Broker) { c.Store.Copiers = 1 })
		other := f.Create("other", map[string]string{"remote.storage.enable": "true"}, 0)
		for _, awaited := range []*replica.Replica{f.r, other} {
			cut := f.beginCut()
			var isReleased atomic.Bool
			go func() {
				f.m.AwaitRelease(f.t.Context(), awaited)
				isReleased.Store(true)
			}()
			synctest.Wait()
			f.want("released before the upload", isReleased.Load(), false)
			all := must.Get(f.uploadCut(cut))(f.t)
			synctest.Wait()
			f.want("released", isReleased.Load(), true)
			f.want("first partition", all[0].Partition, idOf(awaited))
			f.want("first partition is repeated", all[1].Partition == idOf(awaited), false)
		}
	})
}

func TestImportCanBeRepeated(t *testing.T) {
	withTopic(t, func(f *fixture) {
		p := CutPartition{Partition: idOf(f.r), Segments: []*remotemeta.Segment{remote(2, 5, 1, 0)}}
		f.ok(f.m.Import(f.t.Context(), []CutPartition{p}))
		f.want("segments", ranges(f.segments()), "2-5")
		p.LogStart = 3
		f.ok(f.m.Import(f.t.Context(), []CutPartition{p, p}))
		f.want("segments", ranges(f.segments()), "0-3:started 2-5")
		f.want("log start offset", f.segments()[0].Extras().LogStart, 3)
	})
}
