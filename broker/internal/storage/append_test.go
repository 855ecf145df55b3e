package storage

import (
	"errors"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// flush.messages limits the number of acknowledged records that are not on disk, even if the setting changes at run
// time. The log starts the required sync without an explicit call of Flush.
func TestFlushMessagesLimitsUnsyncedAcknowledgedRecords(t *testing.T) {
	mem := memfs.New()
	fs := faultfs.New(mem)
	c := topicConfig(1 << 20)
	c.FlushMessages = 3
	m := mustOpen(t, testOptions(fs, c, "/data"))
	l := mustCreate(t, m, testPartition)
	held, notified := make(chan struct{}), make(chan struct{}, 10)
	hold := func() {
		fs.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Sync {
				<-held
			}
		})
	}
	l.OnChange(func() { notified <- struct{}{} })
	check := func(step string, want kafka.Offset) {
		t.Helper()
		if got := l.DurableEnd(); got != want {
			t.Fatalf("%s: got durable end %d, want %d", step, got, want)
		}
	}
	release := func(step string, want kafka.Offset) {
		t.Helper()
		close(held)
		<-notified
		check(step, want)
		held = make(chan struct{})
		hold()
	}
	hold()
	mustAppend(t, l, newBatch(2, 10, 1))
	check("two unsynced records with flush.messages=3", 2)
	mustAppend(t, l, newBatch(1, 10, 1))
	check("three unsynced records with flush.messages=3", 0)
	release("synced", 3)
	mustAppend(t, l, newBatch(2, 10, 1))
	changed := *c
	changed.FlushMessages = 1
	l.UpdateConfig(&changed)
	check("after lowering flush.messages", 3)
	release("synced", 5)
	mustAppend(t, l, newBatch(1, 10, 1))
	check("one unsynced record with flush.messages=1", 5)
	l.UpdateConfig(c)
	check("after raising flush.messages", 6)

	// Records that survive a process kill only in the page cache do not count as durable.
	changed.FlushMessages = 1
	close(held)
	fs.SetHook(nil)
	m.dirs[0].flusher.wait()
	l.UpdateConfig(c)
	mustAppend(t, l, newBatch(1, 10, 1))
	m = mustOpen(t, testOptions(mem.CrashClone(memfs.CrashOptions{KeepPercent: 100}), &changed, "/data"))
	l, _ = m.Log(testPartition)
	if l.LogEndOffset() != 7 || l.DurableEnd() == 7 {
		t.Fatalf("after a kill, got durable end %d and log end %d, want a durable end below log end 7",
			l.DurableEnd(), l.LogEndOffset())
	}
	synced := make(chan struct{}, 1)
	l.OnChange(func() { synced <- struct{}{} })
	if _, err := l.Lead(2); err != nil {
		t.Fatal(err)
	}
	<-synced
	check("synced by the new leader", 7)
	mustClose(t, m)
}

// Appends for a stale leader epoch are rejected, both as leader and as follower.
func TestAppendsForStaleLeaderEpochAreRejected(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(1<<20), "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	lead := func(epoch kafka.LeaderEpoch, want error) {
		t.Helper()
		start, err := l.Lead(epoch)
		if !errors.Is(err, want) || err == nil && start != l.LogEndOffset() {
			t.Fatalf("Lead(%d) = %d with log end offset %d, error %v", epoch, start, l.LogEndOffset(), err)
		}
	}
	appendFor := func(epoch kafka.LeaderEpoch, want error) {
		t.Helper()
		if _, err := l.AppendAsLeader(newBatch(1, 10, 1), epoch, clientAppend); !errors.Is(err, want) {
			t.Errorf("append as leader of epoch %d: %v", epoch, err)
		}
		b := newBatch(1, 10, 1)
		b.SetBaseOffset(l.LogEndOffset())
		b.SetLeaderEpoch(epoch)
		if _, err := l.AppendAsFollower(b, epoch); !errors.Is(err, want) {
			t.Errorf("append as follower in epoch %d: %v", epoch, err)
		}
	}
	lead(5, nil)
	appendFor(4, kerr.NotLeaderForPartition)
	appendFor(5, nil)
	l.Follow(6)
	appendFor(5, kerr.NotLeaderForPartition)
	appendFor(6, nil)
	lead(5, kerr.NotLeaderForPartition)
	lead(7, nil)
	lead(7, nil) // Becoming the leader of the same epoch twice succeeds, so that a caller can retry after a failure.
	appendFor(6, kerr.NotLeaderForPartition)
	if epoch, end := l.EndOffsetForEpoch(6); epoch != 6 || end != 4 {
		t.Errorf("got epoch %d with end offset %d, want epoch 6 with end offset 4", epoch, end)
	}
}

// LogAppendTime timestamps never decrease, even if two concurrent appends are written in the opposite order to that in
// which they read the clock.
func TestLogAppendTimeIsMonotonic(t *testing.T) {
	c := topicConfig(1 << 20)
	c.TimestampType = config.LogAppendTime
	o := testOptions(memfs.New(), c, "/data")
	clock := time.UnixMilli(1_700_000_000_000)
	blocked, resume := make(chan struct{}), make(chan struct{})
	first := sync.OnceFunc(func() {
		close(blocked)
		<-resume
	})
	o.Now = func() time.Time { return clock }
	m := mustOpen(t, o)
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	m.env.now = func() time.Time {
		now := clock
		first() // Block the first append before it locks the log, so that the second append is written first.
		return now
	}
	var overtaken sync.WaitGroup
	overtaken.Go(func() { mustAppend(t, l, newBatch(1, 10, 1)) })
	<-blocked
	clock = clock.Add(time.Second)
	m.env.now = func() time.Time { return clock }
	mustAppend(t, l, newBatch(1, 10, 1))
	close(resume)
	overtaken.Wait()
	last := int64(math.MinInt64)
	for _, b := range readAll(t, l, 0) {
		if b.MaxTimestamp() < last || b.Check() != nil {
			t.Errorf("batch %v (check: %v) follows timestamp %d, want a valid batch with no earlier timestamp",
				b, b.Check(), last)
		}
		last = b.MaxTimestamp()
	}
}

// A malformed transaction marker is rejected before anything is written.
func TestFollowerRejectsMalformedTransactionMarker(t *testing.T) {
	mem := memfs.New()
	m := mustOpen(t, testOptions(mem, topicConfig(1<<20), "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	o := record.NewOptions(0)
	o.ProducerID = 7
	o.ProducerEpoch = 0
	o.Transactional = true
	o.Control = true
	b := record.NewBuilder(o)
	b.Append(1, []byte{0, 0, 0, 0}, nil)
	size := l.Size()
	if _, err := l.AppendAsFollower(b.Build(), 1); !errors.Is(err, kerr.CorruptMessage) {
		t.Errorf("appending a marker without a value: got %v, want CORRUPT_MESSAGE", err)
	}
	if l.Size() != size || l.LogEndOffset() != 0 {
		t.Errorf("got %v with %d bytes, want an unchanged log", l, l.Size())
	}
}

// Offsets in a segment are stored as 31-bit differences from its base offset. A follower append stops before the first
// batch that exceeds this range.
func TestFollowerAppendStopsAtRelativeOffsetOverflow(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(1<<20), "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	first, second := newBatch(1, 10, 1), newBatch(1, 10, 1)
	first.SetLeaderEpoch(1)
	second.SetLeaderEpoch(1)
	second.SetBaseOffset(1 << 32)
	both := append(append(record.Batch{}, first...), second...)
	for _, want := range []kafka.Offset{0, 1 << 32} {
		info, err := l.AppendAsFollower(both, 1)
		if err != nil || info.LastOffset != want {
			t.Fatalf("got %+v, %v, want last offset %d", info, err, want)
		}
		both = both[len(first):]
	}
	if n := len(l.Segments()); n != 2 {
		t.Errorf("got %d segments, want 2", n)
	}
}

func TestFollowerAppendsTheValidPrefixOfAFetch(t *testing.T) {
	t.Parallel()
	corrupt := fetched(4, 1)
	corrupt[len(corrupt)-1]++
	// The log ends at offset 2, and each batch has two records.
	for name, test := range map[string]struct {
		batches []record.Batch
		end     kafka.Offset
		err     error
	}{
		"consecutive batches":   {[]record.Batch{fetched(2, 1), fetched(4, 2)}, 6, nil},
		"partial batch":         {[]record.Batch{fetched(2, 1), fetched(4, 1)[:70]}, 4, nil},
		"newer epoch":           {[]record.Batch{fetched(2, 2), fetched(4, 3), fetched(6, 2)}, 4, nil},
		"largest offset range":  {[]record.Batch{fetched(2, 1), fetched(math.MaxInt32+1, 1)}, math.MaxInt32 + 3, nil},
		"offset range exceeded": {[]record.Batch{fetched(2, 1), fetched(math.MaxInt32+2, 1)}, 4, nil},
		"overlap with the log":  {[]record.Batch{fetched(1, 1)}, 2, kerr.OffsetOutOfRange},
		"overlapping batches":   {[]record.Batch{fetched(2, 1), fetched(3, 1)}, 2, kerr.OffsetOutOfRange},
		"corrupt batch":         {[]record.Batch{fetched(2, 1), corrupt}, 2, kerr.CorruptMessage},
		"no batch":              {nil, 2, nil},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newLogFixture(t).fill(2)
			info, err := fx.AppendAsFollower(slices.Concat(test.batches...), 2)
			wantError(t, err, test.err)
			wantRange(t, fx.Log, 0, test.end)
			want := offsetList{2, test.end - 1}
			if test.end == 2 {
				want = offsetList{-1, -1}
			}
			wantEqual(t, "the appended offsets", offsetList{info.FirstOffset, info.LastOffset}, want)
		})
	}
}

func TestBatchMustFitInASegment(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, func(c *config.Topic) { c.SegmentBytes = int(batchBytes) })
	mustAppend(t, fx.Log, newBatch(1, 10, 0))
	wantError(t, errorOf(fx.AppendAsLeader(newBatch(1, 11, 0), 1, clientAppend)), kerr.RecordListTooLarge)
}

func TestLastStableOffsetWaitsForTheReplicationOfTheMarker(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(1)
	mustAppend(t, fx.Log, producerBatch(7, 0, true))
	commitAll(fx.Log)
	wantEqual(t, "with an open transaction", fx.LastStableOffset(), 1)
	mustAbort(t, fx.Log, 7)
	wantEqual(t, "with an unreplicated marker", fx.LastStableOffset(), 1)
	fx.restart()
	wantEqual(t, "after a restart", fx.LastStableOffset(), 1)
	commitAll(fx.Log)
	wantEqual(t, "with a replicated marker", fx.LastStableOffset(), 3)
	must.OK(t, fx.TruncateTo(2))
	wantEqual(t, "after a truncation of the marker", fx.fill(2).LastStableOffset(), 1)
}
