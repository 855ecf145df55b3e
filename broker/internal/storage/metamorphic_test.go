package storage

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// world compares a log with a slice of batches in memory, across restarts,
// crashes, and errors that heal.
type world struct {
	fs     *memfs.FS
	faults *faultfs.FS // What the log sees of fs.
	config *config.Topic
	m      *Manager
	log    *Log

	batches   []record.Batch // Of the log, those below start included as far as they are known.
	undone    []record.Batch // What an unfinished truncation has begun with.
	start     kafka.Offset
	flushed   kafka.Offset // Below, everything must survive a power failure.
	epoch     kafka.LeaderEpoch
	clock     int64
	sequences map[kafka.ProducerID]int32
	seed      uint64
}

func (w *world) end() kafka.Offset {
	if n := len(w.batches); n > 0 {
		return w.batches[n-1].NextOffset()
	}
	return w.start
}

func (w *world) open(t *rapid.T) {
	w.faults, w.undone = faultfs.New(w.fs), nil
	m, err := Open(context.Background(), testOptions(w.faults, w.config, "/data"))
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	w.m = m
	if w.log, _ = m.Log(testPartition); w.log == nil {
		if w.log, err = m.Create(testPartition, kafka.UUID{1}, kafka.UUID{}); err != nil {
			t.Fatalf("create: %v", err)
		}
	}
}

// trouble lets some of the next operations on the disk fail, which will work again.
func (w *world) trouble(t *rapid.T) {
	cause := rapid.SampledFrom([]error{syscall.EMFILE, syscall.ENOSPC}).Draw(t, "cause")
	w.faults.Inject(faultfs.Fault{
		Kinds: healing(cause), Skip: rapid.IntRange(0, 8).Draw(t, "skip"), Times: rapid.IntRange(1, 3).Draw(t, "times"), Err: cause,
	})
}

// closeIdle has the next operations open their files again.
func (w *world) closeIdle(*rapid.T) { w.m.env.handles.CloseAll() }

// insist tries an operation again as long as the disk is in trouble.
func (w *world) insist(t *rapid.T, operation func() error) error {
	var err error
	for range 30 {
		if err = operation(); !errors.Is(err, kerr.KafkaStorageError) || w.m.Dirs()[0].Err != nil {
			break
		}
	}
	if offline := w.m.Dirs()[0].Err; offline != nil {
		t.Fatalf("the directory is offline: %v", offline)
	}
	return err
}

// build makes a batch of some records, at times of an idempotent producer.
func (w *world) build(t *rapid.T) record.Batch {
	o := record.NewOptions(0)
	n := rapid.IntRange(1, 4).Draw(t, "records")
	id := kafka.ProducerID(rapid.IntRange(-3, 2).Draw(t, "producer"))
	if id >= 0 {
		o.ProducerID, o.ProducerEpoch, o.BaseSequence = id, 0, w.sequences[id]
		w.sequences[id] += int32(n)
	}
	b := record.NewBuilder(o)
	for range n {
		w.clock += int64(rapid.IntRange(-3, 5).Draw(t, "time"))
		b.Append(w.clock, nil, make([]byte, rapid.IntRange(0, 200).Draw(t, "size")))
	}
	return b.Build()
}

func (w *world) appendAsLeader(t *rapid.T) {
	b := w.build(t)
	var info AppendInfo
	err := w.insist(t, func() (err error) {
		b.SetBaseOffset(0)
		info, err = w.log.AppendAsLeader(b, w.epoch, client)
		return err
	})
	if err != nil || info.Duplicate {
		t.Fatalf("append: %+v, %v", info, err)
	}
	if info.FirstOffset != w.end() {
		t.Fatalf("appended at %d, want %d", info.FirstOffset, w.end())
	}
	w.batches = append(w.batches, b.Clone())
	w.log.SetHighWatermark(w.end())
}

func (w *world) appendAsFollower(t *rapid.T) {
	var all []byte
	for range rapid.IntRange(1, 3).Draw(t, "batches") {
		b := w.build(t)
		b.SetBaseOffset(w.end())
		b.SetLeaderEpoch(w.epoch)
		all = append(all, b...)
		w.batches = append(w.batches, b)
	}
	cut := append(all, all[:min(len(all), 20)]...) // With the start of another one.
	if err := w.insist(t, func() error {
		_, err := w.log.AppendAsFollower(cut, w.epoch)
		return err
	}); err != nil {
		t.Fatalf("append as follower: %v", err)
	}
	w.log.SetHighWatermark(w.end())
}

func (w *world) newLeader(t *rapid.T) {
	w.epoch++
	var start kafka.Offset
	err := w.insist(t, func() (err error) {
		start, err = w.log.Lead(w.epoch)
		return err
	})
	if err != nil || start != w.end() {
		t.Fatalf("epoch %d begins at %d, want %d: %v", w.epoch, start, w.end(), err)
	}
}

// sendAgain repeats the newest batch of a producer.
func (w *world) sendAgain(t *rapid.T) {
	for i := len(w.batches) - 1; i >= 0; i-- {
		b := w.batches[i]
		if !b.HasProducerID() || b.NextOffset() <= w.start {
			continue // What a producer wrote below the start may be forgotten.
		}
		again := b.Clone()
		var info AppendInfo
		err := w.insist(t, func() (err error) {
			again.SetBaseOffset(0)
			info, err = w.log.AppendAsLeader(again, w.epoch, client)
			return err
		})
		if err != nil || !info.Duplicate || info.FirstOffset != b.BaseOffset() {
			t.Fatalf("duplicate of %v: %+v, %v", b, info, err)
		}
		return
	}
}

func (w *world) flush(t *rapid.T) {
	if err := w.log.Flush(context.Background(), w.end()); err != nil {
		t.Fatalf("flush: %v", err)
	}
	w.flushed = w.end()
}

func (w *world) roll(t *rapid.T) {
	if err := w.insist(t, w.log.Roll); err != nil {
		t.Fatal(err)
	}
}

func (w *world) settle(*rapid.T) {
	w.faults.Clear()
	w.m.checkpointRecoveryPoints()
	w.m.checkpointRecoveryPoints()
	w.m.checkpointHighWatermarks()
	w.flushed = w.end()
}

func (w *world) truncate(t *rapid.T) {
	to := kafka.Offset(rapid.Int64Range(int64(w.start), int64(w.end())).Draw(t, "to"))
	for _, b := range w.batches {
		if b.BaseOffset() < w.start && to < b.NextOffset() {
			t.Skip("the log start offset lies within the batch")
		}
	}
	if rapid.Bool().Draw(t, "in trouble") {
		w.closeIdle(t)
		w.trouble(t)
	}
	before, end := slices.Clone(w.batches), w.log.LogEndOffset()
	attempt := func() error { return w.log.TruncateTo(to) }
	err := attempt()
	if err != nil && !rapid.Bool().Draw(t, "give up") {
		err = w.insist(t, attempt)
	}
	switch {
	case err == nil:
	case !errors.Is(err, kerr.KafkaStorageError) || w.m.Dirs()[0].Err != nil:
		t.Fatalf("truncate to %d: %v, %v", to, err, w.m.Dirs()[0].Err)
	case w.log.LogEndOffset() == end:
		return // It has not begun.
	default:
		w.undone = before
	}
	for len(w.batches) > 0 && w.end() > to {
		w.batches = w.batches[:len(w.batches)-1]
	}
	if len(w.batches) == 0 {
		w.start = min(w.start, to)
		w.start = w.log.LogStartOffset()
	}
	if w.log.LogEndOffset() != max(w.end(), w.start) {
		t.Fatalf("the log ends at %d after truncating to %d, want %d", w.log.LogEndOffset(), to, w.end())
	}
	w.flushed = min(w.flushed, w.end())
	w.resequence()
}

// resequence finds the sequences that the producers go on with.
func (w *world) resequence() {
	clear(w.sequences)
	for _, b := range w.batches {
		if b.HasProducerID() {
			w.sequences[b.ProducerID()] = b.LastSequence() + 1
		}
	}
}

func (w *world) deleteRecords(t *rapid.T) {
	to := kafka.Offset(rapid.Int64Range(int64(w.start), int64(w.end())).Draw(t, "to"))
	if err := w.insist(t, func() error { return w.log.IncrementLogStartOffset(to) }); err != nil {
		t.Fatal(err)
	}
	w.start = to
	if err := w.insist(t, func() error {
		_, err := w.log.DeleteOldSegments(w.m.opts.Now())
		return err
	}); err != nil {
		t.Fatal(err)
	}
	w.faults.Clear()
	// Real file systems make the names of one directory durable in order; this one
	// would bring back any.
	if err := w.fs.SyncDir(w.log.Dir()); err != nil {
		t.Fatal(err)
	}
	w.m.checkpointLogStarts()
	w.m.removeDoomed()
}

func (w *world) restart(t *rapid.T) {
	w.faults.Clear()
	if err := w.m.Close(context.Background(), checkpoint.NoBrokerEpoch); err != nil {
		t.Fatalf("close: %v", err)
	}
	w.flushed = w.end()
	w.open(t)
	if w.log.LogEndOffset() != w.end() {
		t.Fatalf("the log ends at %d after a clean restart, want %d", w.log.LogEndOffset(), w.end())
	}
}

// crash opens what a crash leaves. If a truncation was not finished some of what it was to
// drop may be there again.
func (w *world) crash(t *rapid.T, o memfs.CrashOptions) {
	w.m.dirs[0].flusher.wait()
	undone := w.undone
	if !w.log.truncating() {
		undone = nil
	}
	w.fs = w.fs.CrashClone(o)
	w.open(t)
	if end := w.log.LogEndOffset(); undone != nil && end > w.end() {
		for w.batches = undone; w.end() > end; {
			w.batches = w.batches[:len(w.batches)-1]
		}
		w.resequence()
	}
}

// kill loses nothing: the process ends, the kernel goes on.
func (w *world) kill(t *rapid.T) {
	w.crash(t, memfs.CrashOptions{KeepPercent: 100})
	if w.log.LogEndOffset() != w.end() {
		t.Fatalf("the log ends at %d after a kill, want %d", w.log.LogEndOffset(), w.end())
	}
	w.start = w.log.LogStartOffset() // Its checkpoint is written once a minute.
	w.log.SetHighWatermark(w.end())
}

// powerFailure may lose and tear what was not flushed.
func (w *world) powerFailure(t *rapid.T) {
	w.seed++
	w.crash(t, memfs.CrashOptions{Seed: w.seed, KeepPercent: rapid.IntRange(0, 100).Draw(t, "keep"), TearPercent: 20})
	end := w.log.LogEndOffset()
	if end < w.flushed || end > w.end() {
		t.Fatalf("the log ends at %d after a power failure, not within %d and %d", end, w.flushed, w.end())
	}
	for len(w.batches) > 0 && w.end() > end {
		w.batches = w.batches[:len(w.batches)-1]
	}
	w.start = w.log.LogStartOffset()
	if w.start == end && w.end() != end {
		w.batches = nil // Everything is gone but the log start offset.
	}
	if w.end() != end {
		t.Fatalf("the log ends at %d after a power failure, within a batch", end)
	}
	w.resequence()
	// Of producers whose records are all below the start, the log may know less.
	for _, p := range w.log.ActiveProducers() {
		w.sequences[p.ProducerID] = p.LastSequence + 1
	}
	w.log.SetHighWatermark(end)
}

// check compares everything.
func (w *world) check(t *rapid.T) {
	if w.log.LogStartOffset() != w.start || w.log.LogEndOffset() != w.end() {
		t.Fatalf("log from %d to %d, want %d to %d", w.log.LogStartOffset(), w.log.LogEndOffset(), w.start, w.end())
	}
	if w.start == w.end() {
		return
	}
	from := kafka.Offset(rapid.Int64Range(int64(w.start), int64(w.end())-1).Draw(t, "from"))
	upTo := kafka.Offset(rapid.Int64Range(int64(from), int64(w.end())).Draw(t, "up to"))
	w.checkRead(t, from, upTo, rapid.IntRange(0, 2000).Draw(t, "max bytes"))
	w.checkTimestamp(t, w.clock-int64(rapid.IntRange(-5, 200).Draw(t, "ago")))
	if _, err := w.log.Read(w.end()+1, 1, w.end()+2, true); !errors.Is(err, kerr.OffsetOutOfRange) {
		t.Fatalf("read beyond the end: %v", err)
	}
}

func (w *world) checkRead(t *rapid.T, from, upTo kafka.Offset, maxBytes int) {
	var s Slice
	err := w.insist(t, func() (err error) {
		s, err = w.log.Read(from, maxBytes, upTo, true)
		return err
	})
	if err != nil {
		t.Fatalf("read: %v", err)
	}
	got, err := s.ReadAll(nil)
	if err != nil {
		t.Fatalf("read: %v", err)
	}
	s.Release()
	var want []byte
	for _, b := range w.batches {
		if b.NextOffset() > from && b.NextOffset() <= upTo {
			want = append(want, b...)
		}
	}
	if !bytes.HasPrefix(want, got) || len(want) > 0 && len(got) == 0 {
		t.Fatalf("read of %d to %d, %d bytes: got %d bytes, want %d", from, upTo, maxBytes, len(got), len(want))
	}
	if len(want) > 0 && len(got) < min(record.Batch(want).Size(), len(want)) {
		t.Fatalf("read of %d to %d gives %d bytes, less than the first batch", from, upTo, len(got))
	}
}

func (w *world) checkTimestamp(t *rapid.T, timestamp int64) {
	want := notFound
	for _, b := range w.batches {
		for r, err := range b.Records(1 << 20) {
			if err != nil {
				t.Fatal(err)
			}
			if o, ts := b.Offset(&r), b.Timestamp(&r); want == notFound && ts >= timestamp && o >= w.start {
				want = Found{Offset: o, Timestamp: ts, LeaderEpoch: b.LeaderEpoch()}
			}
		}
	}
	var got Found
	err := w.insist(t, func() (err error) {
		got, err = w.log.OffsetForTimestamp(timestamp)
		return err
	})
	if err != nil || got != want {
		t.Fatalf("OffsetForTimestamp(%d) = %+v, %v, want %+v", timestamp, got, err, want)
	}
}

func TestLogBehavesAsASliceInMemory(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := topicConfig(rapid.SampledFrom([]int{900, 3000, 1 << 20}).Draw(t, "segment.bytes"))
		c.IndexIntervalBytes = rapid.SampledFrom([]int{0, 100, 500, 4096}).Draw(t, "index.interval.bytes")
		c.SegmentIndexBytes = rapid.SampledFrom([]int{48, 200, 1 << 20}).Draw(t, "segment.index.bytes")
		c.FileDeleteDelayMs = 0
		w := &world{fs: memfs.New(), config: c, clock: 1_700_000_000_000, sequences: map[kafka.ProducerID]int32{}}
		w.open(t)
		t.Repeat(map[string]func(*rapid.T){
			"append": w.appendAsLeader, "append more": w.appendAsLeader, "replicate": w.appendAsFollower,
			"flush": w.flush, "roll": w.roll, "settle": w.settle, "truncate": w.truncate, "delete records": w.deleteRecords,
			"restart": w.restart, "kill": w.kill, "power failure": w.powerFailure, "new leader": w.newLeader,
			"send again": w.sendAgain, "trouble": w.trouble, "close idle": w.closeIdle, "": w.check,
		})
		w.m.dirs[0].flusher.wait()
	})
}
