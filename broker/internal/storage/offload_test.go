package storage

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

func tieredConfig() *config.Topic {
	c := topicConfig(700)
	c.Tier.Enabled = true
	return c
}

// fillTiered appends one batch for each of the producers 0 to 19. Every five of them are in a new leader epoch.
func fillTiered(t *testing.T, l *Log) {
	t.Helper()
	for id := range 20 {
		o := record.NewOptions(0)
		o.ProducerID, o.ProducerEpoch, o.BaseSequence = kafka.ProducerID(id), 0, 0
		b := record.NewBuilder(o)
		b.Append(time.Now().UnixMilli(), nil, make([]byte, 100))
		if _, err := l.AppendAsLeader(b.Build(), kafka.LeaderEpoch(id/5), clientAppend); err != nil {
			t.Fatal(err)
		}
		// Recovery cannot notice the loss of a first segment that was never synced.
		if err := l.Flush(t.Context(), 1); err != nil {
			t.Fatal(err)
		}
	}
	l.SetHighWatermark(l.LogEndOffset())
}

// checkHistory returns an error unless a log that holds a prefix of the records of fillTiered knows all their producers
// and leader epochs.
func checkHistory(l *Log) error {
	if err := l.Offline(); err != nil {
		return err
	}
	end := l.LogEndOffset()
	if l.LogStartOffset() != 0 || l.NumProducers() != int(end) || l.HighWatermark() < l.LocalLogStartOffset() {
		return fmt.Errorf("%v has %d producers and begins on disk at %d", l, l.NumProducers(), l.LocalLogStartOffset())
	}
	for offset := range end {
		if epoch, _ := l.EpochForOffset(offset); epoch != kafka.LeaderEpoch(offset/5) {
			return fmt.Errorf("%v has leader epoch %d at offset %d", l, epoch, offset)
		}
	}
	if _, err := l.Read(0, 1, end, true); l.HasOffloaded() != errors.Is(err, ErrOffloaded) {
		return fmt.Errorf("a read of offset 0 of %v returns %w", l, err)
	}
	return nil
}

// crashDuring simulates power failures before every write of change, and after it. It checks the recovered logs.
func crashDuring(t *testing.T, prepare, change func(*Log)) {
	mem := memfs.New()
	fs := faultfs.New(mem)
	m := mustOpen(t, testOptions(fs, tieredConfig(), "/data"))
	l := mustCreate(t, m, testPartition)
	prepare(l)
	var mu sync.Mutex
	var crashes []*memfs.FS
	crash := func(op faultfs.Op) {
		mu.Lock()
		defer mu.Unlock()
		for _, keep := range []int{0, 50, 50, 100} {
			if op.Kind.IsMutation() {
				crashes = append(crashes,
					mem.CrashClone(memfs.CrashOptions{Seed: uint64(len(crashes)), KeepPercent: keep}))
			}
		}
	}
	fs.SetHook(crash)
	change(l)
	if err := checkHistory(l); err != nil {
		t.Fatal(err)
	}
	localStart := l.LocalLogStartOffset()
	last := mem.CrashClone(memfs.CrashOptions{})
	mustClose(t, m)
	for i, clone := range append(crashes, last, mem) {
		m := mustOpen(t, testOptions(clone, tieredConfig(), "/data"))
		if l, ok := m.Log(testPartition); ok {
			if err := checkHistory(l); err != nil || i >= len(crashes) && l.LocalLogStartOffset() != localStart {
				t.Fatalf("crash %d of %d: %v, on disk from %d", i, len(crashes), err, l.LocalLogStartOffset())
			}
		}
		if err := m.Close(t.Context(), checkpoint.NoBrokerEpoch); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOffloadSurvivesAPowerFailureAtAnyMoment(t *testing.T) {
	t.Parallel()
	crashDuring(t, func(l *Log) { fillTiered(t, l) }, func(l *Log) {
		if err := errors.Join(l.Offload(t.Context(), 9), l.Roll(), l.Offload(t.Context(), 20)); err != nil {
			t.Fatal(err)
		}
		if l.LocalLogStartOffset() != 20 {
			t.Fatalf("the log begins on disk at %d", l.LocalLogStartOffset())
		}
	})
}

func TestRestartAfterSurvivesAPowerFailureAtAnyMoment(t *testing.T) {
	t.Parallel()
	m := mustOpen(t, testOptions(memfs.New(), tieredConfig(), "/data"))
	defer mustClose(t, m)
	leader := mustCreate(t, m, testPartition)
	fillTiered(t, leader)
	producers, err := leader.ProducersAt(13, ProducerSnapshot{})
	if err != nil {
		t.Fatal(err)
	}
	crashDuring(t, func(*Log) {}, func(l *Log) {
		if err := l.RestartAfter(Offloaded{End: 13, Epochs: leader.Epochs(), Producers: producers.Data},
			4); err != nil {
			t.Fatal(err)
		}
		if l.LocalLogStartOffset() != 13 || l.LogEndOffset() != 13 {
			t.Fatalf("%v does not continue at offset 13", l)
		}
	})
}

func TestTruncationKeepsTheStateOfOffloadedRecords(t *testing.T) {
	t.Parallel()
	m := mustOpen(t, testOptions(memfs.New(), tieredConfig(), "/data"))
	defer mustClose(t, m)
	l := mustCreate(t, m, testPartition)
	fillTiered(t, l)
	if err := l.Offload(t.Context(), 9); err != nil {
		t.Fatal(err)
	}
	start := l.LocalLogStartOffset()
	for _, step := range []struct{ offset, wantEnd kafka.Offset }{{start, start}, {start - 1, 0}} {
		if err := errors.Join(l.TruncateTo(step.offset),
			checkHistory(l)); err != nil || l.LogEndOffset() != step.wantEnd {
			t.Errorf("truncation to %d results in %v: %v", step.offset, l, err)
		}
	}
}

func TestMoveKeepsTheStateOfOffloadedRecords(t *testing.T) {
	t.Parallel()
	options := testOptions(memfs.New(), tieredConfig(), "/a", "/b")
	m := mustOpen(t, options)
	l := mustCreate(t, m, testPartition)
	fillTiered(t, l)
	if err := l.Offload(t.Context(), 9); err != nil {
		t.Fatal(err)
	}
	f, err := m.Move(testPartition, options.Dirs[1-slices.Index(options.Dirs, l.LogDir())])
	if err == nil {
		err = f.Promote(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	mustClose(t, m)
	m = mustOpen(t, options)
	defer mustClose(t, m)
	moved, _ := m.Log(testPartition)
	if err := checkHistory(moved); err != nil || moved.LogDir() == l.LogDir() || moved.LogEndOffset() != 20 {
		t.Errorf("the moved log is %v: %v", moved, err)
	}
}

// A follower that copies the log must learn where an aborted transaction began, because the tier still has its records.
func TestCompactionKeepsTheStartOfAnAbortedTransactionThatTheTierHas(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	defer fx.close()
	c := *fx.l.Config()
	c.Tier.Enabled = true
	fx.l.UpdateConfig(&c)
	fx.put(0, "a")
	fx.put(2, "b")
	fx.put(2, "c")
	fx.endTxn(2, false)
	for _, step := range []struct {
		tierCleanedEnd kafka.Offset
		wantStart      bool
	}{{3, true}, {4, false}} {
		fx.put(0, "d")
		fx.roll()
		commitAll(fx.l)
		fx.l.Hold(Upload, fx.l.LogEndOffset())
		fx.l.Hold(TierCleaner, step.tierCleanedEnd)
		must.OK(fx.t, fx.clean(1000, nil))
		hasStart := slices.ContainsFunc(fx.read(), func(b record.Batch) bool { return b.BaseOffset() == 1 })
		if hasStart != step.wantStart {
			t.Errorf("the tier is compacted up to %d, and the first batch is kept: %t", step.tierCleanedEnd, hasStart)
		}
	}
}

func TestMoveKeepsAnAbortedTransactionThatBeganInOffloadedRecords(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	defer fx.close()
	c := *fx.l.Config()
	c.Tier.Enabled = true
	fx.l.UpdateConfig(&c)
	fx.put(2, "a")
	fx.roll()
	fx.put(0, "b")
	fx.roll()
	fx.endTxn(2, false)
	commitAll(fx.l)
	must.OK(t, fx.l.Offload(t.Context(), 1))
	fx.l.Hold(Upload, 2)
	_, err := fx.l.Clean(t.Context(), CleanOptions{Memory: make([]byte, 1<<16), LoadFactor: 0.9, BufferSize: 1 << 10})
	must.OK(t, err)
	want, err := fx.l.CollectAborted(1, 3)
	must.OK(t, err)

	destination := "/other"
	if fx.l.LogDir() == destination {
		destination = "/data"
	}
	f, err := fx.m.Move(testPartition, destination)
	must.OK(t, err)
	must.OK(t, f.Promote(t.Context()))
	if got, err := f.Log().CollectAborted(1, 3); err != nil || len(want) != 1 || !slices.Equal(got, want) {
		t.Errorf("the moved log has the aborted transactions %v (%v), want %v", got, err, want)
	}
}

// A broker without a store does not know the tier that other brokers have begun.
func TestCompactionThatKeepsDeletesKeepsTheStartOfAnAbortedTransaction(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	defer fx.close()
	fx.put(0, "a")
	fx.put(2, "b")
	fx.put(2, "c")
	fx.endTxn(2, false)
	fx.roll()
	commitAll(fx.l)
	_, err := fx.l.Clean(t.Context(),
		CleanOptions{Memory: make([]byte, 1<<16), LoadFactor: 0.9, BufferSize: 1 << 10, KeepDeletes: true})
	must.OK(t, err)
	if !slices.ContainsFunc(fx.read(), func(b record.Batch) bool { return b.BaseOffset() == 1 }) {
		t.Error("the first batch of the transaction is gone")
	}
}

func TestEachSegmentUsesTheTimeOfTheFileForTimestampsInTheFuture(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(2, 1, 0)
	fx.clock.t = time.UnixMilli(1000)
	written := must.Get(fx.mem.Stat(fx.file(2, segment.LogSuffix)))(t).ModTime().UnixMilli()
	var got [][]int64
	must.OK(t, fx.EachSegment(func(e SegmentExtent) {
		got = append(got, []int64{int64(e.Start), int64(e.End), e.Size, e.TimestampMs, e.LocalTimestampMs})
	}))
	want := [][]int64{{0, 2, 2 * batchBytes, 1000, 1000}, {2, 3, batchBytes, 2000, written}, {3, 3, 0, 0, 0}}
	wantEqual(t, "the segments", got, want)
}

func TestProducersAtReturnsTheSameStateFromAnyEarlierResult(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t, withTier)
	for id := range kafka.ProducerID(6) {
		mustAppend(t, fx.Log, producerBatch(id, 0, false))
		if id%2 == 1 {
			fx.fill(0, 0)
		}
	}
	known := []ProducerSnapshot{{}, {Offset: 3}}
	for offset := range kafka.Offset(7) {
		known = append(known, must.Get(fx.ProducersAt(offset, ProducerSnapshot{}))(t))
	}
	check := func(from kafka.Offset, known ...ProducerSnapshot) {
		t.Helper()
		for offset := from; offset <= 6; offset++ {
			for _, k := range known {
				data := must.Get(fx.ProducersAt(offset, k))(t).Data
				state := must.Get(producerstate.FromSnapshot(testPartition, nil, data, fx.m.env.nowMs()))(t)
				wantEqual(t, fmt.Sprintf("producers at %d from %d", offset, k.Offset), state.Len(), int(offset))
			}
		}
	}
	must.OK(t, fx.Offload(t.Context(), 2))
	check(2, known...)
	must.OK(t, fx.mem.Remove(fx.file(4, segment.SnapshotSuffix)))
	check(2, known...)
	must.OK(t, fx.mem.Remove(fx.file(2, segment.SnapshotSuffix)))
	check(2, known[2+2])

	// Neither the nearest file nor an earlier result for the same offset requires a read of the records.
	fx.m.env.handles.CloseAll()
	fx.fail(faultfs.Open, "*.log", syscall.EIO)
	must.Get(fx.ProducersAt(5, known[2+5]))(t)
	must.Get(fx.ProducersAt(6, known[2+2]))(t)
	fx.fail(faultfs.Open, "*.snapshot", syscall.EMFILE)
	wantError(t, errorOf(fx.ProducersAt(6, ProducerSnapshot{})), syscall.EMFILE)
}

func TestRestartAfterLeavesNoHistoryIfItFails(t *testing.T) {
	t.Parallel()
	source := newLogFixture(t, withTier).fill(2, 2, 1)
	must.OK(t, source.Offload(t.Context(), 4))
	part := must.Get(source.offloadedPart())(t)
	fx := newLogFixture(t, withTier).fill(1)
	fault := fx.fail(faultfs.Create, "*.snapshot*", errNoSpace)
	wantError(t, fx.RestartAfter(part, 1), kerr.KafkaStorageError)
	wantRange(t, fx.Log, 0, 0)
	wantEqual(t, "leader epochs", len(fx.Epochs()), 0)
	fault.Remove()

	must.OK(t, fx.RestartAfter(part, 1))
	wantEqual(t, "leader epochs", fx.Epochs(), source.Epochs())
	fx.crash(powerFailure)
	wantRange(t, fx.Log, 0, 4)
	must.OK(t, fx.RestartAfter(Offloaded{Start: 9, End: 9}, 1))
	wantRange(t, fx.Log, 9, 9)
}
