package tiering

import (
	"context"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
)

func TestAbortedTransactionsOnDiskAreNotUsedAfterAnOffload(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.produce("T:a1 | abort |")
		log := f.term().remoteLog()
		f.want("aborted transactions", len(must.Get(log.LocalAborted(0, 2))(f.t)), 1)
		f.ok(f.log.Offload(f.t.Context(), 1))
		_, err := log.LocalAborted(0, 2)
		f.wantIs(err, errSuperseded)
	})
}

func TestEndOfTheTierOutlastsItsSegments(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.want("an empty tier", fmt.Sprint(f.m.End(f.r)), "0 false")
		f.upload("a1 | b1 | c1")
		f.want("two segments", fmt.Sprint(f.m.End(f.r)), "2 true")
		f.ok(f.m.transition(f.t.Context(), idOf(f.r), remotemeta.DeleteFinished, f.segments()...))
		f.want("lost segments", fmt.Sprint(f.m.End(f.r)), "2 false")
		f.ok(f.log.IncrementLogStartOffset(2))
		f.want("expired segments", fmt.Sprint(f.m.End(f.r)), "2 true")
	})
}

func TestTimestampLookupSkipsDeletedRecords(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1@90 b1@10 | c1@5 | d1@30 e1@40 | f1@50")
		f.ok(f.log.Offload(f.t.Context(), 5))
		f.ok(f.log.IncrementLogStartOffset(1))
		offset := func(found storage.Found, ok bool, err error) kafka.Offset {
			f.ok(err)
			if !ok {
				return kafka.UnknownOffset
			}
			return found.Offset
		}
		f.wantIs(f.whileRefused(kmsg.ListOffsets, func(ctx context.Context) error {
			_, _, err := f.m.FindTimestamp(ctx, f.r, 0)
			return err
		}), kerr.KafkaStorageError)
		for timestamp, want := range map[int64]kafka.Offset{0: 1, 11: 3, 40: 4, 41: -1} {
			f.want(fmt.Sprint("at ", timestamp), offset(f.m.FindTimestamp(f.t.Context(), f.r, timestamp)), want)
		}
		for atLeast, want := range map[int64]kafka.Offset{-1: 4, 40: 4, 41: -1} {
			f.want(fmt.Sprint("largest from ", atLeast), offset(f.m.FindLargest(f.t.Context(), f.r, atLeast)), want)
		}
	})
}
