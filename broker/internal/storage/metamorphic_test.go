package storage

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// logModel compares a log with an in-memory slice of batches across restarts, crashes and transient I/O errors.
type logModel struct {
	fs     *memfs.FS
	faults *faultfs.FS // faults wraps fs and is the file system that the log uses.
	config *config.Topic
	m      *Manager
	log    *Log

	// batches holds the batches that the log is expected to contain. It may also hold deleted batches below the log
	// start offset.
	batches   []record.Batch
	undone    []record.Batch // undone holds the log's previous batches while a truncation is in progress.
	start     kafka.Offset
	flushed   kafka.Offset // All records below flushed must survive a power failure.
	epoch     kafka.LeaderEpoch
	clock     int64
	sequences map[kafka.ProducerID]int32
	seed      uint64
}

func (lm *logModel) end() kafka.Offset {
	if n := len(lm.batches); n > 0 {
		return lm.batches[n-1].NextOffset()
	}
	return lm.start
}

func (lm *logModel) open(t *rapid.T) {
	lm.faults, lm.undone = faultfs.New(lm.fs), nil
	m, err := Open(context.Background(), testOptions(lm.faults, lm.config, "/data"))
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	lm.m = m
	lm.log, _ = m.Log(testPartition)
	if lm.log == nil {
		if lm.log, err = m.Create(testPartition, kafka.UUID{1}, kafka.UUID{}); err != nil {
			t.Fatalf("create: %v", err)
		}
	}
}

// injectFault makes some of the next file operations fail with a transient error.
func (lm *logModel) injectFault(t *rapid.T) {
	cause := rapid.SampledFrom([]error{syscall.EMFILE, syscall.ENOSPC}).Draw(t, "cause")
	lm.faults.Inject(faultfs.Fault{
		Kinds: failingKinds(cause),
		Skip:  rapid.IntRange(0, 8).Draw(t, "skip"),
		Times: rapid.IntRange(1, 3).Draw(t, "times"),
		Err:   cause,
	})
}

// closeIdle closes all files, so that the next operations must open them again.
func (lm *logModel) closeIdle(*rapid.T) { lm.m.env.handles.CloseAll() }

// retry repeats an operation while it fails with a transient storage error.
func (lm *logModel) retry(t *rapid.T, operation func() error) error {
	var err error
	for range 30 {
		if err = operation(); !errors.Is(err, kerr.KafkaStorageError) || lm.m.Dirs()[0].Err != nil {
			break
		}
	}
	if offline := lm.m.Dirs()[0].Err; offline != nil {
		t.Fatalf("the directory is offline: %v", offline)
	}
	return err
}

// build returns a random batch, which may come from an idempotent producer.
func (lm *logModel) build(t *rapid.T) record.Batch {
	o := record.NewOptions(0)
	n := rapid.IntRange(1, 4).Draw(t, "records")
	id := kafka.ProducerID(rapid.IntRange(-3, 2).Draw(t, "producer"))
	if id >= 0 {
		o.ProducerID = id
		o.ProducerEpoch = 0
		o.BaseSequence = lm.sequences[id]
		lm.sequences[id] += int32(n)
	}
	b := record.NewBuilder(o)
	for range n {
		lm.clock += int64(rapid.IntRange(-3, 5).Draw(t, "time"))
		b.Append(lm.clock, nil, make([]byte, rapid.IntRange(0, 200).Draw(t, "size")))
	}
	return b.Build()
}

func (lm *logModel) appendAsLeader(t *rapid.T) {
	b := lm.build(t)
	var info AppendInfo
	err := lm.retry(t, func() (err error) {
		b.SetBaseOffset(0)
		info, err = lm.log.AppendAsLeader(b, lm.epoch, clientAppend)
		return err
	})
	if err != nil || info.Duplicate {
		t.Fatalf("append: %+v, %v", info, err)
	}
	if info.FirstOffset != lm.end() {
		t.Fatalf("appended at %d, want %d", info.FirstOffset, lm.end())
	}
	lm.batches = append(lm.batches, b.Clone())
	lm.log.SetHighWatermark(lm.end())
}

func (lm *logModel) appendAsFollower(t *rapid.T) {
	var all []byte
	for range rapid.IntRange(1, 3).Draw(t, "batches") {
		b := lm.build(t)
		b.SetBaseOffset(lm.end())
		b.SetLeaderEpoch(lm.epoch)
		all = append(all, b...)
		lm.batches = append(lm.batches, b)
	}
	// End the follower's input with a partial batch, because a real fetch response may end with one.
	cut := append(all, all[:min(len(all), 20)]...)
	if err := lm.retry(t, func() error {
		_, err := lm.log.AppendAsFollower(cut, lm.epoch)
		return err
	}); err != nil {
		t.Fatalf("append as follower: %v", err)
	}
	lm.log.SetHighWatermark(lm.end())
}

func (lm *logModel) newLeader(t *rapid.T) {
	lm.epoch++
	var start kafka.Offset
	err := lm.retry(t, func() (err error) {
		start, err = lm.log.Lead(lm.epoch)
		return err
	})
	if err != nil || start != lm.end() {
		t.Fatalf("epoch %d begins at %d, want %d: %v", lm.epoch, start, lm.end(), err)
	}
}

// sendAgain resends the latest batch of an idempotent producer and checks that it is detected as a duplicate.
func (lm *logModel) sendAgain(t *rapid.T) {
	for i := len(lm.batches) - 1; i >= 0; i-- {
		b := lm.batches[i]
		if !b.HasProducerID() || b.NextOffset() <= lm.start {
			// Skip batches without a producer ID and batches below the log start offset, because the log may not detect
			// them as duplicates.
			continue
		}
		again := b.Clone()
		var info AppendInfo
		err := lm.retry(t, func() (err error) {
			again.SetBaseOffset(0)
			info, err = lm.log.AppendAsLeader(again, lm.epoch, clientAppend)
			return err
		})
		if err != nil || !info.Duplicate || info.FirstOffset != b.BaseOffset() {
			t.Fatalf("duplicate of %v: %+v, %v", b, info, err)
		}
		return
	}
}

func (lm *logModel) flush(t *rapid.T) {
	if err := lm.log.Flush(context.Background(), lm.end()); err != nil {
		t.Fatalf("flush: %v", err)
	}
	lm.flushed = lm.end()
}

func (lm *logModel) roll(t *rapid.T) {
	if err := lm.retry(t, lm.log.Roll); err != nil {
		t.Fatal(err)
	}
}

func (lm *logModel) checkpointAll(*rapid.T) {
	lm.faults.Clear()
	lm.m.checkpointRecoveryPoints()
	lm.m.checkpointRecoveryPoints()
	lm.m.checkpointHighWatermarks()
	lm.flushed = lm.end()
}

func (lm *logModel) truncate(t *rapid.T) {
	to := kafka.Offset(rapid.Int64Range(int64(lm.start), int64(lm.end())).Draw(t, "to"))
	for _, b := range lm.batches {
		if b.BaseOffset() < lm.start && to < b.NextOffset() {
			t.Skip("the log start offset lies within the batch")
		}
	}
	if rapid.Bool().Draw(t, "inject fault") {
		lm.closeIdle(t)
		lm.injectFault(t)
	}
	before, end := slices.Clone(lm.batches), lm.log.LogEndOffset()
	attempt := func() error { return lm.log.TruncateTo(to) }
	err := attempt()
	if err != nil && !rapid.Bool().Draw(t, "give up") {
		err = lm.retry(t, attempt)
	}
	switch {
	case err == nil:
	case !errors.Is(err, kerr.KafkaStorageError) || lm.m.Dirs()[0].Err != nil:
		t.Fatalf("truncate to %d: %v, %v", to, err, lm.m.Dirs()[0].Err)
	case lm.log.LogEndOffset() == end:
		// The injected I/O error made the truncation fail before it changed the log, so the expected batches stay the
		// same.
		return
	default:
		lm.undone = before
	}
	for len(lm.batches) > 0 && lm.end() > to {
		lm.batches = lm.batches[:len(lm.batches)-1]
	}
	if len(lm.batches) == 0 {
		lm.start = min(lm.start, to)
		lm.start = lm.log.LogStartOffset()
	}
	if lm.log.LogEndOffset() != max(lm.end(), lm.start) {
		t.Fatalf("the log ends at %d after truncating to %d, want %d", lm.log.LogEndOffset(), to, lm.end())
	}
	lm.flushed = min(lm.flushed, lm.end())
	lm.resequence()
}

// resequence recomputes each producer's next sequence number from the batches that the log is expected to contain.
func (lm *logModel) resequence() {
	clear(lm.sequences)
	for _, b := range lm.batches {
		if b.HasProducerID() {
			lm.sequences[b.ProducerID()] = b.LastSequence() + 1
		}
	}
}

func (lm *logModel) deleteRecords(t *rapid.T) {
	to := kafka.Offset(rapid.Int64Range(int64(lm.start), int64(lm.end())).Draw(t, "to"))
	if err := lm.retry(t, func() error { return lm.log.IncrementLogStartOffset(to) }); err != nil {
		t.Fatal(err)
	}
	lm.start = to
	if err := lm.retry(t, func() error {
		_, err := lm.log.DeleteOldSegments(lm.m.opts.Now())
		return err
	}); err != nil {
		t.Fatal(err)
	}
	lm.faults.Clear()
	// Sync the partition directory to make the segment deletions durable. Otherwise the simulated crash could undo an
	// arbitrary subset of them, whereas real file systems persist the changes to one directory in order.
	if err := lm.fs.SyncDir(lm.log.Dir()); err != nil {
		t.Fatal(err)
	}
	lm.m.checkpointLogStarts()
	lm.m.removeAllDeleted()
}

func (lm *logModel) restart(t *rapid.T) {
	lm.faults.Clear()
	if err := lm.m.Close(context.Background(), checkpoint.NoBrokerEpoch); err != nil {
		t.Fatalf("close: %v", err)
	}
	lm.flushed = lm.end()
	lm.open(t)
	if lm.log.LogEndOffset() != lm.end() {
		t.Fatalf("the log ends at %d after a clean restart, want %d", lm.log.LogEndOffset(), lm.end())
	}
}

// crash simulates a crash and reopens the log. If a truncation was unfinished, some of the truncated batches may
// reappear.
func (lm *logModel) crash(t *rapid.T, o memfs.CrashOptions) {
	lm.m.dirs[0].flusher.wait()
	undone := lm.undone
	if !lm.log.isTruncating() {
		undone = nil
	}
	lm.fs = lm.fs.CrashClone(o)
	lm.open(t)
	if end := lm.log.LogEndOffset(); undone != nil && end > lm.end() {
		for lm.batches = undone; lm.end() > end; {
			lm.batches = lm.batches[:len(lm.batches)-1]
		}
		lm.resequence()
	}
}

// kill simulates a process crash, which loses no written data.
func (lm *logModel) kill(t *rapid.T) {
	lm.crash(t, memfs.CrashOptions{KeepPercent: 100})
	if lm.log.LogEndOffset() != lm.end() {
		t.Fatalf("the log ends at %d after a kill, want %d", lm.log.LogEndOffset(), lm.end())
	}
	// After the crash, the log start offset may be lower than before, because it is checkpointed only periodically.
	lm.start = lm.log.LogStartOffset()
	lm.log.SetHighWatermark(lm.end())
}

// powerFailure simulates a power failure, which may lose or tear unsynced data.
func (lm *logModel) powerFailure(t *rapid.T) {
	lm.seed++
	keep, tear := rapid.IntRange(0, 100).Draw(t, "keep"), rapid.SampledFrom([]int{20, 20, 20, 0}).Draw(t, "tear")
	lm.crash(t, memfs.CrashOptions{Seed: lm.seed, KeepPercent: keep, TearPercent: tear})
	end := lm.log.LogEndOffset()
	if end < lm.flushed || end > lm.end() {
		t.Fatalf("the log ends at %d after a power failure, not within %d and %d", end, lm.flushed, lm.end())
	}
	for len(lm.batches) > 0 && lm.end() > end {
		lm.batches = lm.batches[:len(lm.batches)-1]
	}
	lm.start = lm.log.LogStartOffset()
	if lm.start == end && lm.end() != end {
		// The power failure lost all records, so expect an empty log at the recovered log start offset.
		lm.batches = nil
	}
	if lm.end() != end {
		t.Fatalf("the log ends at %d after a power failure, within a batch", end)
	}
	lm.resequence()
	// Take each producer's next sequence number from the recovered producer state. It can differ from the model,
	// because recovery may not replay batches below the log start offset.
	for _, p := range lm.log.ActiveProducers() {
		lm.sequences[p.ProducerID] = p.LastSequence + 1
	}
	lm.log.SetHighWatermark(end)
	if tear > 0 {
		lm.repairTornIndexes(t)
	}
}

// repairTornIndexes repairs the time indexes in which recovery has kept a torn entry, because it is still in order.
func (lm *logModel) repairTornIndexes(t *rapid.T) {
	for _, s := range lm.log.Segments() {
		if _, err := lm.log.Scrub(context.Background(), s.BaseOffset, nil); err != nil {
			t.Fatalf("scrub: %v", err)
		}
	}
	for _, d := range lm.log.DamagedSegments() {
		if !strings.Contains(d.Err.Error(), segment.TimeIndexSuffix) {
			t.Fatalf("the scrub finds damage: %v", d.Err)
		}
		if err := lm.log.RepairSegment(context.Background(), d, nil); err != nil {
			t.Fatalf("repair: %v", err)
		}
	}
}

// check compares the log's offsets, a random read and a random timestamp lookup with the model.
func (lm *logModel) check(t *rapid.T) {
	if lm.log.LogStartOffset() != lm.start || lm.log.LogEndOffset() != lm.end() {
		t.Fatalf("log from %d to %d, want %d to %d", lm.log.LogStartOffset(), lm.log.LogEndOffset(), lm.start, lm.end())
	}
	if lm.start == lm.end() {
		return
	}
	from := kafka.Offset(rapid.Int64Range(int64(lm.start), int64(lm.end())-1).Draw(t, "from"))
	upTo := kafka.Offset(rapid.Int64Range(int64(from), int64(lm.end())).Draw(t, "up to"))
	lm.checkRead(t, from, upTo, rapid.IntRange(0, 2000).Draw(t, "max bytes"))
	lm.checkTimestamp(t, lm.clock-int64(rapid.IntRange(-5, 200).Draw(t, "ago")))
	lm.checkNoDamage(t, from, upTo)
	if _, err := lm.log.Read(lm.end()+1, 1, lm.end()+2, true); !errors.Is(err, kerr.OffsetOutOfRange) {
		t.Fatalf("read beyond the end: %v", err)
	}
}

// checkNoDamage checks that neither a scrub nor a verified read finds damage. An injected fault may interrupt them.
func (lm *logModel) checkNoDamage(t *rapid.T, from, upTo kafka.Offset) {
	_, _ = lm.log.Scrub(context.Background(), from, nil)
	if damaged := lm.log.DamagedSegments(); len(damaged) > 0 {
		t.Fatalf("the scrub finds damage: %v", damaged[0].Err)
	}
	s, err := lm.log.ReadVerified(from, 500, upTo, true)
	s.Release()
	if errors.Is(err, kerr.CorruptMessage) {
		t.Fatalf("a verified read of offset %d finds damage", from)
	}
}

func (lm *logModel) checkRead(t *rapid.T, from, upTo kafka.Offset, maxBytes int) {
	var s Slice
	err := lm.retry(t, func() (err error) {
		s, err = lm.log.Read(from, maxBytes, upTo, true)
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
	for _, b := range lm.batches {
		if b.NextOffset() > from && b.NextOffset() <= upTo {
			want = append(want, b...)
		}
	}
	if !bytes.HasPrefix(want, got) || len(want) > 0 && len(got) == 0 {
		t.Fatalf("read of %d to %d, %d bytes: got %d bytes, want %d", from, upTo, maxBytes, len(got), len(want))
	}
	if len(want) > 0 && len(got) < min(record.Batch(want).Size(), len(want)) {
		t.Fatalf("read of %d to %d returned %d bytes, less than the first batch", from, upTo, len(got))
	}
}

func (lm *logModel) checkTimestamp(t *rapid.T, timestamp int64) {
	want := notFound
	for _, b := range lm.batches {
		for r, err := range b.Records(1 << 20) {
			if err != nil {
				t.Fatal(err)
			}
			if o, ts := b.Offset(&r), b.Timestamp(&r); want == notFound && ts >= timestamp && o >= lm.start {
				want = Found{Offset: o, Timestamp: ts, LeaderEpoch: b.LeaderEpoch()}
			}
		}
	}
	var got Found
	err := lm.retry(t, func() (err error) {
		got, err = lm.log.OffsetForTimestamp(timestamp)
		return err
	})
	if err != nil || got != want {
		t.Fatalf("OffsetForTimestamp(%d) = %+v, %v, want %+v", timestamp, got, err, want)
	}
}

func TestLogMatchesInMemoryModel(t *testing.T) {
	checkProperty(t, 40, func(t *rapid.T) {
		c := topicConfig(rapid.SampledFrom([]int{900, 3000, 1 << 20}).Draw(t, "segment.bytes"))
		c.IndexIntervalBytes = rapid.SampledFrom([]int{0, 100, 500, 4096}).Draw(t, "index.interval.bytes")
		c.SegmentIndexBytes = rapid.SampledFrom([]int{48, 200, 1 << 20}).Draw(t, "segment.index.bytes")
		c.FileDeleteDelayMs = 0
		lm := &logModel{fs: memfs.New(), config: c, clock: 1_700_000_000_000, sequences: map[kafka.ProducerID]int32{}}
		lm.open(t)
		t.Repeat(map[string]func(*rapid.T){
			"append":         lm.appendAsLeader,
			"append more":    lm.appendAsLeader,
			"replicate":      lm.appendAsFollower,
			"flush":          lm.flush,
			"roll":           lm.roll,
			"checkpoint":     lm.checkpointAll,
			"truncate":       lm.truncate,
			"delete records": lm.deleteRecords,
			"restart":        lm.restart,
			"kill":           lm.kill,
			"power failure":  lm.powerFailure,
			"new leader":     lm.newLeader,
			"send again":     lm.sendAgain,
			"inject fault":   lm.injectFault,
			"close idle":     lm.closeIdle,
			"":               lm.check,
		})
		lm.m.dirs[0].flusher.wait()
	})
}
