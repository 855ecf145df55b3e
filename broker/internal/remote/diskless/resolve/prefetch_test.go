package resolve

import (
	"fmt"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"moldau.dev/moldau/broker/internal/remote/cache"
	"moldau.dev/moldau/broker/internal/remote/diskless/objects"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

func TestLeaderPrefetchesTheRecordsThatItWillUpload(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		backlog, recent := f.create("backlog"), f.create("recent")
		others := []*topic{f.create("follower"), f.create("untiered"), f.create("paused")}
		others[0].resign()
		others[1].setTier(false, false)
		others[2].setTier(true, true)
		for _, p := range others {
			p.append("rrr")
		}
		f.tierEnd = 2
		backlog.uncommitted = 1
		backlog.appendReferences(12)
		f.sequence = time.Now().UnixMicro()
		recent.append("rrr")
		stop := f.start()
		time.Sleep(prefetchInterval)
		backlog.wantRuns("[2,6) [6,10) [10,11)")
		recent.wantRuns("[2,3)")

		// Recent records are prefetched more often than a backlog.
		backlog.Log().SetHighWatermark(12)
		recent.append("r")
		time.Sleep(prefetchInterval)
		recent.wantRuns("[2,4)")
		backlog.wantRuns("[2,6) [6,10) [10,11)")
		time.Sleep(scanInterval)
		backlog.wantRuns("[2,6) [6,10) [10,12)")
		for _, p := range others {
			p.wantRuns("")
		}

		// An evicted run is not prefetched again.
		f.partitionOf(backlog.Replica).remove(func(*run) bool { return true })
		time.Sleep(scanInterval)
		backlog.wantRuns("")

		stop()
		recent.wantRuns("")
		_, err := f.disk.Stat("/" + cacheDir)
		wantError(t, err, fs.ErrNotExist)
	})
}

func TestPrefetchStopsBeforeTheCacheIsFull(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.create("t").appendReferences(cacheBytes / batchSize)
		defer f.start()()
		time.Sleep(2 * scanInterval)
		synctest.Wait()
		size, limit, _ := f.Stats()
		downloaded := f.store.Stats().BytesRead
		if size < limit/4*3 || size > limit || downloaded > size {
			t.Errorf("the cache has %d of %d bytes, and has downloaded %d", size, limit, downloaded)
		}
	})
}

func TestPrefetchReportsWhetherItHasMadeProgress(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		p.append("o")
		p.append("r")
		f.store.Remove(objects.Key(p.append("r")))
		cached := f.partitionOf(p.Replica)
		led := []*partition{cached}
		wantNext := func(want kafka.Offset, wantOK bool) {
			t.Helper()
			if from, ok := cached.nextPrefetch(); ok != wantOK || from != want {
				t.Fatalf("the next prefetch is %d, %t", from, ok)
			}
		}
		wantNext(1, true)
		wantEqual(t, "progress with recent records", f.prefetch(led, true), false)
		cached.filling = []kafka.Offset{1}
		wantEqual(t, "progress during a reader's fill", f.prefetch(led, false), false)
		cached.filling = nil
		wantEqual(t, "progress", f.prefetch(led, false), true)
		wantEqual(t, "progress at a missing object", f.prefetch(led, false), false)
		p.wantRuns("[1,2)")
		wantNext(2, false)
		time.Sleep(cache.FailureTTL)
		wantNext(2, true)
		cached.close()
		wantNext(2, false)

		p = f.create("cached")
		p.uncommitted = 1
		p.append("rr")
		p.load(0)
		cached = f.partitionOf(p.Replica)
		wantNext(0, false)
	})
}

func TestBacklogIsReadInStepsOfTheOldestObjects(t *testing.T) {
	target := newBatch(0)
	for _, c := range []struct {
		// first holds the first object of each partition. Each of them uses sweepObjects consecutive objects.
		first    []int64
		want     []int
		isShared bool
	}{
		{[]int64{1, 1, 1}, []int{sweepObjects, sweepObjects, sweepObjects}, true},
		{[]int64{1, 1, 2}, []int{sweepObjects, sweepObjects, sweepObjects - 1}, false},
		{[]int64{1, sweepObjects, sweepObjects + 1}, []int{sweepObjects, 1, 0}, false},
	} {
		chunks := map[*partition]chunk{}
		partitions := make([]partition, len(c.first))
		for i, first := range c.first {
			var ch chunk
			for n := range int64(sweepObjects) {
				ch.batches = append(ch.batches, record.NewReference(target, record.ObjectID{Sequence: first + n}, 0))
			}
			chunks[&partitions[i]] = ch
		}
		limitToOldestObjects(chunks)
		for i, want := range c.want {
			if ch := chunks[&partitions[i]]; len(ch.batches) != want || ch.isShared != c.isShared {
				t.Errorf("%+v: partition %d has %d batches, shared: %t", c, i, len(ch.batches), ch.isShared)
			}
		}
	}
}

func TestLargestSegmentsAreRolledWhileTheyWouldFillTheCache(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		const smallest = minRolledBytes / batchSize
		var led []*partition
		for i := range 4 {
			p := f.create(fmt.Sprint(i))
			p.appendReferences(smallest - 1 + i)
			led = append(led, f.partitionOf(p.Replica))
		}
		const total = (4*smallest + 2) * batchSize
		for _, c := range []struct {
			limit int64
			want  string
		}{{total / 2 * 3, "1111"}, {total, "1122"}, {0, "1222"}} {
			f.limit.Store(c.limit)
			f.rollLargest(led)
			var segments string
			for _, p := range led {
				segments += fmt.Sprint(p.replica.Log().NumSegments())
			}
			wantEqual(t, "the numbers of segments", segments, c.want)
		}
	})
}
