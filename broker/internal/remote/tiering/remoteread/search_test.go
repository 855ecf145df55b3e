package remoteread

import (
	"context"
	"slices"
	"testing"

	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestReadEndsAtItsBoundOrResumesOnDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, 1)
		for upTo, want := range map[kafka.Offset]kafka.Offset{1: 0, 2: 1} {
			if got := must.Get(f.Read(f.log, Query{From: 1, UpTo: upTo}))(t); got.Resume != want {
				t.Errorf("a read up to %d resumes at %d, want %d", upTo, got.Resume, want)
			}
		}
	})
}

func TestEvictedChunkIsDownloadedAgainIfTheReadNeedsIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixtureOf(t, placeholdersBelow(1), 3, 1)
		// The placeholder is the last batch of its read, and the record is not.
		for _, q := range []Query{{From: 0, UpTo: 1, MinOne: true}, {From: 1, UpTo: 3, MinOne: true}} {
			for range 2 {
				if got := must.Get(f.fetch(q))(t).Records; got.BaseOffset != q.From || got.Size == 0 {
					t.Errorf("%+v: got %d bytes at offset %d", q, got.Size, got.BaseOffset)
				}
				f.evict(0, -1, cacheBytes, 0)
			}
		}
	})
}

func TestAbortedListsEachOverlappingTransactionOnceAndStopsEarly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		txns := []segment.AbortedTxn{
			{FirstOffset: 0, LastOffset: 3, LastStableOffset: 1},
			{FirstOffset: 1, LastOffset: 4, LastStableOffset: 4},
			{FirstOffset: 5, LastOffset: 6, LastStableOffset: 4},
			{FirstOffset: 4, LastOffset: 9, LastStableOffset: 10},
			{FirstOffset: 10, LastOffset: 14, LastStableOffset: 15}, // Its marker is on disk.
		}
		overlapping := func(txns []segment.AbortedTxn, from, upTo kafka.Offset) []segment.AbortedTxn {
			return slices.DeleteFunc(slices.Clone(txns), func(t segment.AbortedTxn) bool {
				return t.LastOffset < from || t.FirstOffset >= upTo
			})
		}
		f := newFixture(t, 3, 4, txns...)
		// Two pieces of one segment share its transaction index.
		view := f.log.View
		view.Pieces = slices.Insert(view.Pieces, 1, view.Pieces[1])
		view.Pieces[1].To = 6
		view.Pieces[2].From = 6
		var hasReadDisk bool
		f.log.LocalAborted = func(from, upTo kafka.Offset) ([]segment.AbortedTxn, error) {
			hasReadDisk = true
			return overlapping(txns, from, upTo), nil
		}
		for from := range f.log.End {
			for upTo := from + 1; upTo <= f.log.End; upTo++ {
				hasReadDisk = false
				got := must.Get(f.Aborted(t.Context(), f.log, from, upTo))(t)
				if !slices.Equal(got, overlapping(txns, from, upTo)) || hasReadDisk != (upTo > 10) {
					t.Errorf("%d to %d: got %v, and the disk was read: %t", from, upTo, got, hasReadDisk)
				}
			}
		}
	})
}

func TestConsumerGetsAbortedTransactionsOnlyForTransactionalChunks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		txn := segment.AbortedTxn{ProducerID: 7, FirstOffset: 1, LastOffset: 5, LastStableOffset: 6}
		f := newFixtureOf(t, func(b *record.Builder, offset kafka.Offset) {
			options := record.NewOptions(offset)
			options.Transactional = offset == 1
			*b = *record.NewBuilder(options)
			b.Append(1, nil, nil)
		}, 2, 3, txn)
		for q, want := range map[Query]int{
			{From: 0, UpTo: 6, MaxBytes: 1000, WithAborted: true}: 1,
			{From: 0, UpTo: 6, MaxBytes: 1000}:                    0,
			{From: 3, UpTo: 6, MaxBytes: 1000, WithAborted: true}: 0,
			{From: 3, UpTo: 6, MinOne: true, WithAborted: true}:   0,
		} {
			if got := must.Get(f.fetch(q))(t); len(got.Aborted) != want {
				t.Errorf("%+v: got %v", q, got.Aborted)
			}
		}
	})
}

func TestTimestampIsFoundWithinThePieceWithFewDownloads(t *testing.T) {
	fill := func(b *record.Builder, offset kafka.Offset) { b.Append(10*int64(offset), nil, make([]byte, 10_000)) }
	bubble.Test(t, func(t *testing.T) {
		f := newFixtureOf(t, fill, 1, 40)
		piece := f.log.View.Pieces[0]
		piece.To = 35
		find := func(timestamp int64, from, want kafka.Offset) {
			t.Helper()
			match, found, err := f.FindTimestamp(t.Context(), f.log, piece, timestamp, from)
			isRight := !found || match.Offset == want
			if err != nil || found != (want >= 0) || !isRight {
				t.Errorf("%d from offset %d: got %+v, %t, %v, want offset %d", timestamp, from, match, found, err, want)
			}
		}
		find(335, 0, 34)
		f.wantStats(13*batchBytes, 0)
		find(341, 0, -1)
		find(1000, 0, -1)
		find(131, 0, 14)
		find(0, 20, 20)
	})
	bubble.Test(t, func(t *testing.T) {
		f := newFixtureOf(t, fill, 1, 3)
		_, found, err := f.FindTimestamp(t.Context(), f.log, f.log.View.Pieces[0], 15, 0)
		if err != nil || !found || f.IndexDownloads() > 0 {
			t.Errorf("a single chunk: got %t, %v with %d indexes", found, err, f.IndexDownloads())
		}
	})
}

func TestTimestampSearchPassesMoreChunksThanTheCacheHolds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		// The timestamp of the first record makes the time index useless.
		f := newFixtureOf(t, func(b *record.Builder, offset kafka.Offset) {
			b.Append(map[kafka.Offset]int64{0: 9, 39: 9}[offset], nil, make([]byte, 10_000))
		}, 1, 40)
		f.opts.Config().CacheBytes = 1
		ctx, cancel := context.WithTimeout(t.Context(), 20*latency)
		defer cancel()
		match, found, err := f.FindTimestamp(ctx, f.log, f.log.View.Pieces[0], 9, 1)
		if err != nil || !found || match.Offset != 39 {
			t.Errorf("got %+v, %t, %v", match, found, err)
		}
	})
}
