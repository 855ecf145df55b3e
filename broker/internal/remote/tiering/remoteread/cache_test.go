package remoteread

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/remote/cache"
	"moldau.dev/moldau/broker/internal/remote/tiering/remotemeta"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/admission/admissiontest"
	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// batchBytes is the size of a batch of newFixture. The chunks of a long segment begin at the offsets 0, 14, 27 and 40.
const batchBytes = 10_072

// fetch waits for the result of a read, and releases its records.
func (f *fixture) fetch(q Query) (Result, error) {
	got, err := await(f.t.Context(), func() (Result, error) { return f.Read(f.log, q) })
	records := got.Records
	records.Release()
	return got, err
}

func (f *fixture) wantStats(bytes int64, loading int) {
	f.t.Helper()
	synctest.Wait()
	if gotBytes, gotLoading := f.Stats(); gotBytes != bytes || gotLoading != loading {
		f.t.Fatalf("got %d bytes and %d downloads, want %d and %d", gotBytes, gotLoading, bytes, loading)
	}
}

func TestReaderMayUseLessThanRemainsFree(t *testing.T) {
	var u usage
	u.add("a", 4)
	u.add("b", 2)
	if u.admits("a", 10) || !u.admits("a", 11) || !u.admits("b", 10) {
		t.Errorf("wrong admission with %+v", u)
	}
}

func TestChunkCountsFromItsDownloadUntilItsEviction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, 30)
		f.consume(14, 15)
		f.wantStats(13*batchBytes, 0)
		f.Read(f.log, Query{UpTo: 1})
		f.wantStats(27*batchBytes, 1)
		time.Sleep(latency)
		f.wantStats(27*batchBytes, 0)
		f.Clear()
		f.wantStats(0, 0)
	})
}

func TestSegmentHasOneChunkForEachBegunChunkSize(t *testing.T) {
	c := &Cache{chunkSize: 10}
	for size, want := range map[int32]int{0: 1, 10: 1, 11: 2, 20: 2} {
		if got := c.numChunks(&remotemeta.Segment{Size: size}); got != want {
			t.Errorf("%d bytes have %d chunks, want %d", size, got, want)
		}
	}
}

func TestLeastRecentlyUsedIndexIsEvicted(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, 0, 0)
		size := f.opts.Config().IndexCacheBytes/4 - entryOverhead
		var loaded string
		for _, name := range "abcdaeacdbfb" {
			load := func(context.Context) (bool, int64, error) {
				loaded += string(name)
				if name == 'f' {
					return true, 0, nil
				}
				return true, size, nil
			}
			cached(f.Cache, key{part: int(name)}, nil, load)
			synctest.Wait()
		}
		// Even the empty index f takes some memory, so it displaces a.
		if want := "abcdebf"; loaded != want || f.entries[key{part: 'a'}] != nil {
			t.Errorf("loaded %s, want %s, and %d entries are left", loaded, want, len(f.entries))
		}
	})
}

func TestFailureIsRememberedBrieflyAndDamageLonger(t *testing.T) {
	for _, c := range []struct {
		ttl time.Duration
		// damaged is the offset of the damaged batch, or -1 if the store fails.
		damaged kafka.Offset
	}{{cache.FailureTTL, -1}, {damageTTL, 0}, {damageTTL, 2}} {
		bubble.Test(t, func(t *testing.T) {
			f := newFixture(t, 1, 3)
			f.opts.OnDamage = func(remotemeta.Partition, *remotemeta.Segment, error) {}
			key := f.opts.Layout.Keys(f.log.Partition, f.log.View.Pieces[0].Segment)[0].Name
			intact, _ := f.store.Get(key)
			offset := max(c.damaged, 0)
			if c.damaged >= 0 {
				f.store.Damage(key, int64(offset)*batchBytes+100)
			} else {
				f.store.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.FailBefore)})
			}
			f.consume(0, offset)
			for _, pause := range []time.Duration{c.ttl - 1, 1} {
				if _, err := f.fetch(Query{From: offset, UpTo: 3}); err == nil || IsDamage(err) != (c.damaged >= 0) {
					t.Fatalf("%+v: got %v", c, err)
				}
				f.store.Put(key, intact)
				f.store.SetFaults(memstore.Faults{})
				time.Sleep(pause)
			}
			f.consume(offset, 3)
		})
	}
}

func TestReadAheadBeginsAtTheSecondChunkWithinItsLimits(t *testing.T) {
	for name, c := range map[string]struct {
		readers    int
		cacheBytes int64
		isBusy     bool
		want       int
	}{
		"window":          {10, cacheBytes, false, 4},
		"slots":           {3, cacheBytes, false, 3},
		"a reserved slot": {3, cacheBytes, true, 2},
		"the only slot":   {1, cacheBytes, true, 1},
		"half the cache":  {10, 2 * (2*minCost + batchBytes), false, 3},
		"less":            {10, 2 * (2*minCost + batchBytes - 1), false, 2},
	} {
		bubble.Test(t, func(t *testing.T) {
			f := newFixture(t, 8, 1)
			f.opts.Config().Readers = c.readers
			f.opts.Config().CacheBytes = c.cacheBytes
			if c.isBusy {
				f.opts.Admission = admissiontest.NewBusy(1)
			}
			for offset, want := range []int{0, c.want} {
				must.Get(f.fetch(Query{From: kafka.Offset(offset), UpTo: 8}))(t)
				if _, loading := f.Stats(); loading != want {
					t.Errorf("%s: %d chunks are loading after offset %d, want %d", name, loading, offset, want)
				}
			}
		})
	}
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, 30)
		f.consume(13, 15)
		if _, loading := f.Stats(); loading != 1 {
			t.Errorf("%d chunks of the same segment are loading, want 1", loading)
		}
	})
}

func TestFirstChunkIsReservedBeforeItsSizeIsKnown(t *testing.T) {
	for _, c := range []struct {
		perSegment, from kafka.Offset
		reserved, size   int64
	}{
		{30, 0, cacheBytes / minChunks, 14 * batchBytes},
		{10, 5, 10 * batchBytes, 10 * batchBytes},
	} {
		bubble.Test(t, func(t *testing.T) {
			f := newFixture(t, 1, c.perSegment)
			f.Read(f.log, Query{From: c.from, UpTo: f.log.End})
			f.wantStats(c.reserved, 1)
			f.loaders.Wait()
			f.wantStats(c.size, 0)
		})
	}
}

func TestIndexesCountWithTheirSize(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		txn := segment.AbortedTxn{LastOffset: 1, LastStableOffset: 2}
		f := newFixture(t, 1, 30, txn)
		must.Get(f.Aborted(t.Context(), f.log, 0, 1))(t)
		for _, part := range []int{tablePart, txnsPart} {
			if e := f.entries[key{segment: f.log.View.Pieces[0].ID, part: part}]; e.cost <= entryOverhead {
				t.Errorf("part %d counts %d bytes", part, e.cost)
			}
		}
	})
}

func TestChunkThatIsEvictedDuringAReadIsLookedUpAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFixture(t, 1, 20)
		f.consume(14, 15)
		var starts []kafka.Offset
		must.OK(t, f.eachChunk(f.log, f.log.View.Pieces[0], 14, 20, func(_ position, ch *chunk) (bool, error) {
			starts = append(starts, ch.start)
			if len(starts) == 1 {
				return false, segment.ErrRetired
			}
			return false, nil
		}))
		if !slices.Equal(starts, []kafka.Offset{14, 14}) {
			t.Errorf("the visited chunks begin at %v", starts)
		}
	})
}
