package storage

import (
	"errors"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// flush.messages bounds how many acknowledged records are not on disk, however it is
// changed, and the sync that it asks for comes without anybody's doing.
func TestFlushMessagesBoundsWhatIsAcknowledged(t *testing.T) {
	mem := memfs.New()
	fs := faultfs.New(mem)
	c := topicConfig(1 << 20)
	c.FlushMessages = 3
	m := mustOpen(t, testOptions(fs, c, "/data"))
	l := mustCreate(t, m, testPartition)
	held, told := make(chan struct{}), make(chan struct{}, 10)
	hold := func() {
		fs.SetHook(func(op faultfs.Op) {
			if op.Kind == faultfs.Sync {
				<-held
			}
		})
	}
	l.OnDurableEnd(func() { told <- struct{}{} })
	check := func(what string, want kafka.Offset) {
		t.Helper()
		if got := l.DurableEnd(); got != want {
			t.Fatalf("%s: records below %d may be acknowledged, want %d", what, got, want)
		}
	}
	release := func(what string, want kafka.Offset) {
		t.Helper()
		close(held)
		<-told
		check(what, want)
		held = make(chan struct{})
		hold()
	}
	hold()
	mustAppend(t, l, newBatch(2, 10, 1))
	check("two of three", 2)
	mustAppend(t, l, newBatch(1, 10, 1))
	check("three of three", 0)
	release("synced", 3)
	mustAppend(t, l, newBatch(2, 10, 1))
	changed := *c
	changed.FlushMessages = 1
	l.UpdateConfig(&changed)
	check("the setting became smaller", 3)
	release("synced", 5)
	mustAppend(t, l, newBatch(1, 10, 1))
	check("one of one", 5)
	l.UpdateConfig(c)
	check("the setting became larger", 6)

	// What a kill leaves in the system's memory only is not on disk either.
	changed.FlushMessages = 1
	close(held)
	fs.SetHook(nil)
	m.dirs[0].flusher.wait()
	l.UpdateConfig(c)
	mustAppend(t, l, newBatch(1, 10, 1))
	m = mustOpen(t, testOptions(mem.CrashClone(memfs.CrashOptions{KeepPercent: 100}), &changed, "/data"))
	l, _ = m.Log(testPartition)
	if l.LogEndOffset() != 7 || l.DurableEnd() == 7 {
		t.Fatalf("records below %d of %d may be acknowledged after a kill", l.DurableEnd(), l.LogEndOffset())
	}
	synced := make(chan struct{}, 1)
	l.OnDurableEnd(func() { synced <- struct{}{} })
	if _, err := l.Lead(2); err != nil {
		t.Fatal(err)
	}
	<-synced
	check("synced by the new leader", 7)
	mustClose(t, m)
}

// Nobody appends for a leader that was followed by another one, on its own or on a
// follower's behalf.
func TestAppendsForAnOlderLeaderComeTooLate(t *testing.T) {
	m := mustOpen(t, testOptions(memfs.New(), topicConfig(1<<20), "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	lead := func(epoch kafka.LeaderEpoch, want error) {
		t.Helper()
		start, err := l.Lead(epoch)
		if !errors.Is(err, want) || err == nil && start != l.LogEndOffset() {
			t.Fatalf("epoch %d begins at %d, the log ends at %d: %v", epoch, start, l.LogEndOffset(), err)
		}
	}
	appendFor := func(epoch kafka.LeaderEpoch, want error) {
		t.Helper()
		if _, err := l.AppendAsLeader(newBatch(1, 10, 1), epoch, client); !errors.Is(err, want) {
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
	lead(7, nil) // Again, after what came next has failed.
	appendFor(6, kerr.NotLeaderForPartition)
	if epoch, end := l.EndOffsetForEpoch(6); epoch != 6 || end != 4 {
		t.Errorf("epoch %d ends at %d", epoch, end)
	}
}

// The append times of a log do not go back, though batches overtake one another while
// they are validated.
func TestLogAppendTimesRise(t *testing.T) {
	c := topicConfig(1 << 20)
	c.TimestampType = config.LogAppendTime
	o := testOptions(memfs.New(), c, "/data")
	clock := time.UnixMilli(1_700_000_000_000)
	asked, answered := make(chan struct{}), make(chan struct{})
	first := sync.OnceFunc(func() {
		close(asked)
		<-answered
	})
	o.Now = func() time.Time { return clock }
	m := mustOpen(t, o)
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	m.env.now = func() time.Time {
		now := clock
		first() // Before the lock: this batch is overtaken.
		return now
	}
	var overtaken sync.WaitGroup
	overtaken.Go(func() { mustAppend(t, l, newBatch(1, 10, 1)) })
	<-asked
	clock = clock.Add(time.Second)
	m.env.now = func() time.Time { return clock }
	mustAppend(t, l, newBatch(1, 10, 1))
	close(answered)
	overtaken.Wait()
	last := int64(math.MinInt64)
	for _, b := range readAll(t, l, 0) {
		if b.MaxTimestamp() < last || b.Check() != nil {
			t.Errorf("%v: %v after %d", b, b.Check(), last)
		}
		last = b.MaxTimestamp()
	}
}

// A marker that cannot be read is refused before anything is written.
func TestUnreadableMarkerLeavesTheFollowerAsItWas(t *testing.T) {
	mem := memfs.New()
	m := mustOpen(t, testOptions(mem, topicConfig(1<<20), "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	o := record.NewOptions(0)
	o.ProducerID, o.ProducerEpoch, o.Transactional, o.Control = 7, 0, true, true
	b := record.NewBuilder(o)
	b.Append(1, []byte{0, 0, 0, 0}, nil)
	size := l.Size()
	if _, err := l.AppendAsFollower(b.Build(), 1); !errors.Is(err, kerr.CorruptMessage) {
		t.Errorf("a marker without value: %v", err)
	}
	if l.Size() != size || l.LogEndOffset() != 0 {
		t.Errorf("%v of %d bytes", l, l.Size())
	}
}

// Offsets in a segment are relative to its first, in 31 bits: a follower's append
// that spans more ends before.
func TestFollowerAppendEndsWhereRelativeOffsetsDo(t *testing.T) {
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
			t.Fatalf("%+v, %v, want last offset %d", info, err, want)
		}
		both = both[len(first):]
	}
	if n := len(l.Segments()); n != 2 {
		t.Errorf("%d segments", n)
	}
}
