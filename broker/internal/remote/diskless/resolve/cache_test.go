package resolve

import (
	"io/fs"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica/replicatest"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
)

func TestTruncationDiscardsTheRuns(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		p.append("rrr")
		p.load(0)
		must.OK(t, p.Log().TruncateTo(1))
		p.append("r")
		p.load(0)
		must.OK(t, p.read(1))
		p.wantRuns("[0,2)")
	})
}

func TestOverlappingFillAddsOnlyTheMissingBatches(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p := f.create("t")
		p.append("rrrrr")
		cached := f.partitionOf(p.Replica)
		must.OK(t, cached.add(p.Log().Generation(), p.batches[1:2]))
		must.OK(t, cached.add(p.Log().Generation(), p.batches[4:]))
		must.OK(t, cached.add(p.Log().Generation(), p.batches))
		p.wantRuns("[0,1) [1,4) [4,5)")
	})
}

func TestFollowerKeepsRunsOnlyWhileTheyAreRead(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		leader, follower := f.create("leader"), f.create("follower")
		follower.resign()
		for _, pause := range []time.Duration{0, followerTTL - 1, 1} {
			time.Sleep(pause)
			for _, p := range []*topic{leader, follower} {
				p.append("r")
				p.load(p.Log().LogEndOffset() - 1)
			}
		}
		time.Sleep(followerTTL - 1)
		f.scan()
		follower.wantRuns("[0,2) [2,3)")
		must.OK(t, follower.read(2))
		time.Sleep(2 * time.Nanosecond)
		f.scan()
		follower.wantRuns("[2,3)")
		leader.wantRuns("[0,3)")
	})
}

func TestScanRemovesTheRunsOfDeletedRecords(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		p, ordinary := f.create("t"), f.create("ordinary")
		p.appendReferences(8)
		p.load(0, 4)
		ordinary.append("o")
		ordinary.load(0)
		must.OK(t, p.Log().IncrementLogStartOffset(3))
		f.scan()
		ordinary.wantRuns("")
		p.wantRuns("[0,4) [4,8)")
		must.OK(t, p.Log().IncrementLogStartOffset(4))
		f.scan()
		p.wantRuns("[4,8)")
		f.broker.Apply(&metadata.RemoveTopicRecord{TopicID: replicatest.TopicID("t")})
		f.scan()
		p.wantRuns("")
	})
}

func TestCacheMovesToMemoryForAMinuteIfTheDiskFails(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		for _, kind := range []faultfs.Kind{faultfs.MkdirAll, faultfs.Write} {
			p := f.create(kind.String())
			p.append("r")
			p.load(0)
			p.append("rr")
			fault := f.faults.Inject(faultfs.Fault{Kinds: []faultfs.Kind{kind}, Err: fs.ErrPermission})
			p.load(2, 1)
			p.wantRuns("[0,1) [1,2) [2,3)")
			wantEqual(t, "failed operations", fault.Hits(), 1)
			wantEqual(t, "the limit in memory", f.limit.Load(), f.settings.BufferBytes)

			fault.Remove()
			time.Sleep(time.Minute)
			f.scan()
			wantEqual(t, "the limit on disk", f.limit.Load(), cacheBytes)
			p.append("r")
			p.load(3)
			p.wantRuns("[0,1) [1,2) [2,3) [3,4)")
		}
	})
}

func TestCacheUsesAQuarterOfTheSpaceThatTheLogsLeave(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		f.settings.CacheBytes = 100 << 20
		for _, c := range []struct{ free, used, want int64 }{
			{1 << 30, 0, 100 << 20},
			{40 << 20, 8 << 20, 12 << 20},
			{0, 8 << 20, 2 << 20},
			{0, 0, minLimit},
		} {
			f.disk.SetCapacity(c.free)
			f.size.Store(c.used)
			f.updateLimit()
			wantEqual(t, "the limit", f.limit.Load(), c.want)
		}
		f.faults.Inject(faultfs.Fault{Err: fs.ErrPermission})
		f.updateLimit()
		wantEqual(t, "the limit if the free space is unknown", f.limit.Load(), 100<<20)
		_, err := New(f.opts)
		wantError(t, err, fs.ErrPermission)
	})
}

func TestEvictionBeginsWithTheIdleRunsOfFollowers(t *testing.T) {
	withFixture(t, func(t *testing.T, f *fixture) {
		const runSize = 4*batchSize + runOverhead
		leader, follower := f.create("leader"), f.create("follower")
		follower.resign()
		leader.appendReferences(20)
		follower.appendReferences(12)
		leader.load(0, 4, 8, 12, 16)
		time.Sleep(time.Second)
		follower.load(4)
		time.Sleep(time.Second)
		follower.load(0)
		time.Sleep(2 * time.Second)
		follower.load(8)

		f.limit.Store(8 * runSize)
		f.evict()
		follower.wantRuns("[0,4) [4,8) [8,12)")
		// The cache frees more than it must, so that it does not evict for each fill.
		f.limit.Store(8*runSize - 1)
		f.evict()
		follower.wantRuns("[8,12)")
		leader.wantRuns("[0,4) [4,8) [8,12) [12,16) [16,20)")
		f.limit.Store(0)
		f.evict()
		wantEqual(t, "the size", f.size.Load(), 0)
	})
}
