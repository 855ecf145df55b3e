package remoteread

import (
	"bytes"
	"cmp"
	"context"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/remote/tiering/layout"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/admission/admissiontest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/objstore/memstore"
)

const (
	cacheBytes = 2 << 20 // The chunks then have 128 KiB.
	latency    = 50 * time.Millisecond
)

// fixture is a Cache in front of a log with one batch of about 10 KB per offset.
type fixture struct {
	*Cache
	t     *testing.T
	store *memstore.Store
	log   *Log
	size  int64
}

func newFixture(t *testing.T, segments, perSegment kafka.Offset, aborted ...segment.AbortedTxn) *fixture {
	return newFixtureOf(t, placeholdersBelow(0), segments, perSegment, aborted...)
}

// batchFunc adds the records of the batch that begins at an offset.
type batchFunc func(b *record.Builder, offset kafka.Offset)

func placeholdersBelow(firstRecord kafka.Offset) batchFunc {
	return func(b *record.Builder, offset kafka.Offset) {
		if offset < firstRecord {
			b.SetLastOffset(offset)
		} else {
			b.Append(1, nil, make([]byte, 10_000))
		}
	}
}

// newFixtureOf is like newFixture for other batches.
func newFixtureOf(
	t *testing.T, fill batchFunc, segments, perSegment kafka.Offset, aborted ...segment.AbortedTxn,
) *fixture {
	f := &fixture{t: t, store: memstore.New(), log: &Log{End: segments * perSegment}}
	f.log.Partition = remotemeta.Partition{Topic: "events", TopicID: kafka.NewUUID()}
	settings := &config.StoreSettings{
		URL: "s3://bucket", Timeout: time.Minute, CacheBytes: cacheBytes, IndexCacheBytes: 1 << 20, Readers: 10,
		MaxPendingReads: 100, FetchBytesPerSecond: 1 << 60,
	}
	objects, _, err := layout.Open(*settings, memfs.New(), f.store.Opener())
	if err != nil {
		t.Fatal(err)
	}
	var all []*remotemeta.Segment
	for start := kafka.Offset(0); start < f.log.End; start += perSegment {
		var data []byte
		for offset := start; offset < start+perSegment; {
			b := record.NewBuilder(record.NewOptions(offset))
			fill(b, offset)
			batch := b.Build()
			data, offset = append(data, batch...), batch.NextOffset()
		}
		s := &remotemeta.Segment{
			ID: kafka.NewUUID(), Start: start, End: start + perSegment, Size: int32(len(data)),
			State: remotemeta.CopyFinished, UploaderEpoch: kafka.NoLeaderEpoch,
		}
		err := objects.Write(t.Context(), f.log.Partition, s, bytes.NewReader(data), func() (indexes layout.Indexes) {
			index := segment.IndexBuilder{Base: start}
			index.Add(data)
			for _, txn := range aborted {
				if s.Start <= txn.LastOffset && txn.LastOffset < s.End {
					indexes[layout.TxnIndex] = txn.AppendTo(indexes[layout.TxnIndex])
				}
			}
			indexes[layout.OffsetIndex], indexes[layout.TimeIndex] = index.Finish()
			return indexes
		})
		if err != nil {
			t.Fatal(err)
		}
		all, f.size = append(all, s), f.size+int64(len(data))
	}
	f.log.View = remotemeta.NewView(all, nil)
	f.store.SetFaults(memstore.Faults{Latency: latency})
	f.Cache, err = New(Options{
		Layout: objects, FS: memfs.New(), Dir: "/cache", Config: func() *config.StoreSettings { return settings },
		OnDownload: func(remotemeta.Partition, int64, error) {},
		OnDamage:   func(_ remotemeta.Partition, _ *remotemeta.Segment, err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f
}

// consume reads the offsets in [from, to) one by one.
func (f *fixture) consume(from, to kafka.Offset) {
	for offset := from; offset < to; offset++ {
		got, err := await(f.t.Context(), func() (Result, error) {
			f.Trim()
			return f.Read(f.log, Query{From: offset, UpTo: to, MinOne: true})
		})
		got.Records.Release()
		if used, _ := f.Stats(); err != nil || got.Records.BaseOffset != offset || used > cacheBytes*5/4 {
			f.t.Errorf("offset %d: got %d with %d cached bytes: %v", offset, got.Records.BaseOffset, used, err)
			return
		}
	}
}

func TestReadAheadCrossesSegments(t *testing.T) {
	for name, perSegment := range map[string]kafka.Offset{"large segments": 200, "small segments": 10} {
		bubble.Test(t, func(t *testing.T) {
			f := newFixture(t, 1000/perSegment, perSegment)
			began := time.Now()
			f.consume(0, 1000)
			// The time is virtual, so this counts the round trips that the consumer has waited for.
			if trips, requests := int(time.Since(began)/latency),
				f.store.Stats().Requests[memstore.Open]; trips > requests/3 {
				t.Errorf("%s: %d requests took %d round trips", name, requests, trips)
			}
		})
	}
}

func TestReadAheadPausesUnlessItsReaderFallsBehind(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, 5, 200)
		f.opts.Admission = admissiontest.NewBusy(1e-6)
		f.log.HighWatermark = f.log.End
		// read returns the time for the given offsets, during which the producers append twice as many.
		read := func(from, to kafka.Offset) time.Duration {
			began := time.Now()
			for offset := from; offset < to; offset++ {
				query := Query{From: offset, UpTo: to, MinOne: true}
				got := must.Get(await(t.Context(), func() (Result, error) { return f.Read(f.log, query) }))(t)
				got.Records.Release()
				f.log.HighWatermark += 2
			}
			return time.Since(began)
		}
		first, paced := read(0, 20), read(20, 300)
		for offset := kafka.Offset(300); offset < 600; offset++ {
			read(offset, offset+1)
			time.Sleep(time.Minute / 300)
		}
		if urgent := read(600, 880); first >= time.Second || urgent >= time.Second || paced < time.Second {
			t.Errorf("the first reads took %v, the paced ones %v, and the urgent ones %v", first, paced, urgent)
		}
	})
}

func TestConsumersShareDownloads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, 2, 50)
		var consumers sync.WaitGroup
		for range 20 {
			consumers.Go(func() { f.consume(0, 100) })
		}
		consumers.Wait()
		if read := f.store.Stats().BytesRead; read > f.size*101/100 {
			t.Errorf("%d bytes were downloaded for a log of %d", read, f.size)
		}
	})
}

func TestMoreConsumersThanChunksAllMakeProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, 40, 40)
		var consumers sync.WaitGroup
		for i := range kafka.Offset(40) {
			consumers.Go(func() { f.consume(40*i, 40*i+40) })
		}
		consumers.Wait()
	})
}

// A fetch starts again at its offset after each download, so it must not need the chunks or tables it has passed.
func TestReadPassesMoreEmptiedSegmentsThanTheCacheHolds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const emptied = 3 * max(cacheBytes/minCost, minIndexBytes/entryOverhead) / 2
		f := newFixtureOf(t, placeholdersBelow(emptied), emptied+1, 1)
		f.opts.Config().IndexCacheBytes = 1
		ctx, cancel := context.WithTimeout(t.Context(), emptied*10*latency)
		defer cancel()
		// A read that ends before the first record gets the last placeholder, so that the consumer can advance.
		for _, upTo := range []kafka.Offset{emptied + 1, emptied} {
			got := must.Get(await(ctx, func() (segment.Slice, error) {
				return segment.SkipPlaceholders(0, upTo, func(from kafka.Offset) (segment.Slice, error) {
					result, err := f.Read(f.log, Query{From: from, UpTo: upTo, MinOne: true})
					return result.Records, err
				})
			}))(t)
			got.Release()
			if got.BaseOffset != upTo-1 || got.Size == 0 {
				t.Errorf("a read up to %d returns %d bytes at offset %d", upTo, got.Size, got.BaseOffset)
			}
		}
	})
}

func TestBatchesLargerThanTheCacheAreReadWithoutDelay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		// Each group of five offsets has two large batches of two records, and then a placeholder.
		f := newFixtureOf(t, func(b *record.Builder, offset kafka.Offset) {
			if offset%5 == 4 {
				b.SetLastOffset(offset)
				return
			}
			b.Append(1, nil, make([]byte, cacheBytes))
			b.Append(1, nil, nil)
		}, 2, 10)
		for _, step := range [][2]kafka.Offset{{0, 0}, {2, 2}, {4, 5}, {7, 7}, {9, 10}, {12, 12}, {17, 17}} {
			ctx, cancel := context.WithTimeout(t.Context(), unreadTTL/2)
			fetch := func() (segment.Slice, error) {
				return segment.SkipPlaceholders(step[0], f.log.End, func(from kafka.Offset) (segment.Slice, error) {
					f.Trim()
					result, err := f.Read(f.log, Query{From: from, UpTo: f.log.End, MinOne: true})
					return result.Records, err
				})
			}
			// A waiting fetch first probes for records, and then reads them.
			probed, probeErr := await(ctx, fetch)
			probed.Release()
			got, err := fetch()
			got.Release()
			cancel()
			if err = cmp.Or(probeErr, err); err != nil || got.BaseOffset != step[1] {
				t.Fatalf("a fetch at offset %d returns the offset %d and the error %v", step[0], got.BaseOffset, err)
			}
		}
	})
}

func TestSegmentSetKeepsASegmentAsLongAsItsMetadata(t *testing.T) {
	set := &segmentSet{ids: map[kafka.UUID]bool{}}
	kept, deleted := &remotemeta.Segment{ID: kafka.NewUUID()}, kafka.NewUUID()
	set.add(kept)
	set.add(&remotemeta.Segment{ID: deleted})
	must.Eventually(t, "the deleted segment has left the set", func() bool {
		runtime.GC()
		return !set.has(deleted)
	})
	if !set.has(kept.ID) {
		t.Error("a segment that still exists has left the set")
	}
	runtime.KeepAlive(kept)
}

// A replica that has copied a compacted log may not know a transaction whose marker it has on disk.
func TestAbortedTransactionsAreTakenFromTheTierWhereItOverlapsTheDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		txn := segment.AbortedTxn{ProducerID: 7, FirstOffset: 5, LastOffset: 15, LastStableOffset: 16}
		f := newFixture(t, 2, 10, txn)
		f.log.End = 10
		f.log.LocalAborted = func(_, _ kafka.Offset) ([]segment.AbortedTxn, error) { return nil, nil }
		if got, err := f.Aborted(t.Context(), f.log, 0, 10); err != nil || !slices.Contains(got, txn) {
			t.Errorf("got %v and the error %v", got, err)
		}
	})
}

// A failback reads one header to learn which aborted transactions span an offset. If the list lacked one, the failback
// would take its records for committed ones, and would discard the only committed copy without saving it.
func TestReadOfAHeaderListsEveryAbortedTransactionThatSpansIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		txn := segment.AbortedTxn{ProducerID: 7, FirstOffset: 5, LastOffset: 25, LastStableOffset: 26}
		f := newFixture(t, 3, 10, txn) // No batch is transactional.
		f.log.LocalAborted = func(_, _ kafka.Offset) ([]segment.AbortedTxn, error) { return nil, nil }
		for offset, want := range map[kafka.Offset]bool{4: false, 5: true, 15: true, 25: true, 26: false} {
			for _, isFirstPartition := range []bool{true, false} {
				q := Query{From: offset, UpTo: 30, MaxBytes: record.HeaderSize, WithAborted: true}
				q.MinOne = isFirstPartition
				got, err := await(t.Context(), func() (Result, error) { return f.Read(f.log, q) })
				got.Records.Release()
				// A reader repeats a read that has returned nothing.
				hasHeader := got.Records.Size >= record.HeaderSize || isFirstPartition
				if err != nil || hasHeader && slices.Contains(got.Aborted, txn) != want {
					t.Errorf("%+v: got %v and the error %v, want the transaction: %t", q, got.Aborted, err, want)
				}
			}
		}
	})
}

func TestRepairedObjectIsDownloadedAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, 10)
		f.opts.OnDamage = func(remotemeta.Partition, *remotemeta.Segment, error) {}
		keys := f.store.Keys()
		key := keys[slices.IndexFunc(keys, func(key string) bool { return strings.HasSuffix(key, ".log") })]
		intact, _ := f.store.Get(key)
		intact = slices.Clone(intact)
		f.store.Damage(key, 95_000)
		read := func() error {
			got, err := await(t.Context(), func() (Result, error) {
				return f.Read(f.log, Query{From: 9, UpTo: 10, MinOne: true})
			})
			got.Records.Release()
			return err
		}
		if err := read(); !IsDamage(err) {
			t.Fatalf("a read of the damaged batch returns %v", err)
		}
		f.store.Put(key, intact)
		time.Sleep(damageTTL)
		if err := read(); err != nil {
			t.Error(err)
		}
	})
}

func TestVerifyComparesTheIndexesWithTheRecords(t *testing.T) {
	for uploader, epoch := range map[string]kafka.LeaderEpoch{"Kafka": kafka.NoLeaderEpoch, "Moldau": 0} {
		bubble.Test(t, func(t *testing.T) {
			f := newFixture(t, 1, 50)
			f.opts.OnDamage = func(remotemeta.Partition, *remotemeta.Segment, error) {}
			piece, _ := f.log.View.At(0)
			piece.UploaderEpoch, piece.FirstEpoch = epoch, record.NewOptions(0).LeaderEpoch
			s, err := f.Open(t.Context(), f.log.Partition, piece.Segment)
			if err == nil {
				err = s.verifyRecords(t.Context())
			}
			if err != nil {
				t.Fatal(err)
			}
			key := f.opts.Layout.Keys(f.log.Partition, piece.Segment)[1].Name
			intact, _ := f.store.Get(key)
			// The object ends with the time index.
			for index, position := range map[string]int{"offset index": 7, "time index": len(intact) - 5} {
				damaged := bytes.Clone(intact)
				damaged[position] ^= 2
				f.store.Put(key, damaged)
				if err := s.verifyRecords(t.Context()); !IsDamage(err) {
					t.Errorf("%s by %s: got %v, want damage", index, uploader, err)
				}
			}
		})
	}
}
