package tiering

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// read reads an offloaded batch, and returns its size. It tries again once the downloads have ended.
func (f *fixture) read(from kafka.Offset, maxBytes int) (int, error) {
	q := replica.RemoteRead{From: from, UpTo: from + 1, MaxBytes: maxBytes, WithAborted: true}
	result, err := f.m.Read(f.r, q)
	if errors.Is(err, replica.ErrRemotePending) {
		synctest.Wait()
		result, err = f.m.Read(f.r, q)
	}
	defer result.Records.Release()
	return result.Records.Size, err
}

func (f *fixture) wantReadError(from kafka.Offset, want error) {
	f.t.Helper()
	_, err := f.read(from, 1000)
	f.wantIs(err, want)
}

func TestReadTellsTheClientWhetherToRetry(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 | b1 | c1 | d1 | e1 |")
		f.ok(f.log.Offload(f.t.Context(), 5))
		f.want("size", must.Get(f.read(0, 1000))(f.t), batchSize)
		f.want("size of a cached batch", must.Get(f.read(0, 1000))(f.t), batchSize)
		f.want("size of a probe", must.Get(f.read(0, 0))(f.t), 0)
		f.want("size below the first batch", must.Get(f.read(0, 1))(f.t), 0)
		f.want("reads", f.m.Load().Reads, 2)

		f.store.Damage(f.key(1, ".log"), batchSize-2)
		f.wantReadError(1, kerr.CorruptMessage)
		f.store.Remove(f.key(2, ".log"))
		f.wantReadError(2, kerr.KafkaStorageError)
		f.logged.Want(f.t, "Cannot read remote records", 0)
		f.failStore(memstore.Open, ".log")
		f.wantReadError(3, kerr.KafkaStorageError)
		f.logged.Want(f.t, "Cannot read remote records", 1)
		f.logged.Want(f.t, "A remote segment is damaged", 2)

		f.transition(remotemeta.DeleteStarted, f.segments()[4])
		f.wantReadError(4, replica.ErrRemotePending)
		f.ok(f.term().sync(f.t.Context()))
		f.wantReadError(4, kerr.KafkaStorageError)
		f.ok(f.log.IncrementLogStartOffset(5))
		f.wantReadError(4, kerr.OffsetOutOfRange)
	})
}

func TestReadOfACompactedTopicWaitsForTheMetadata(t *testing.T) {
	withTopic(t, func(f *fixture) {
		f.upload("a1 |")
		f.ok(f.log.Offload(f.t.Context(), 1))
		f.alter(onlyCompact)
		f.wantReadError(0, replica.ErrRemotePending)
		f.ok(f.term().sync(f.t.Context()))
		f.wantReadError(0, nil)
	})
}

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
