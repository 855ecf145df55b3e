package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// newReplicaFixture returns a log that has never been compacted, with two sealed segments and an active one. It has
// several leader epochs, and transactions that span segments.
func newReplicaFixture(t *testing.T) *compactionFixture {
	t.Helper()
	fx := newCompactionFixture(t)
	for round := range 3 {
		fx.put(0, "ab")
		fx.endTxn(3, false)
		fx.put(2, "c")
		fx.epoch += 2
		fx.put(1, "de")
		fx.endTxn(2, round == 0)
		fx.put(3, "f")
		if round < 2 {
			fx.roll()
		}
	}
	commitAll(fx.l)
	return fx
}

// replica returns a second fixture with the same files.
func (fx *compactionFixture) replica() *compactionFixture {
	must.OK(fx.t, fx.l.Flush(context.Background(), fx.l.LogEndOffset()))
	fx.l.dir.flusher.wait()
	other := fx.startOn(fx.mem.CrashClone(memfs.CrashOptions{KeepPercent: 100}))
	commitAll(other.l)
	return other
}

// source reads the fixture's log in small pieces, as a broker serves a repair.
func (fx *compactionFixture) source(_ context.Context, from kafka.Offset) ([]byte, error) {
	slice, err := fx.l.ReadVerified(from, 200, math.MaxInt64, true)
	if err != nil {
		return nil, err
	}
	defer slice.Release()
	return slice.ReadAll(nil)
}

func (fx *compactionFixture) flip(path string, position int64, bit int) {
	fx.t.Helper()
	f, err := fx.mem.OpenFile(path, os.O_RDWR, 0)
	must.OK(fx.t, err)
	b := []byte{0}
	_, err = f.ReadAt(b, position)
	must.OK(fx.t, err)
	b[0] ^= 1 << bit
	_, err = f.WriteAt(b, position)
	must.OK(fx.t, errors.Join(err, f.Sync(), f.Close()))
}

// flipBatch flips a bit in the last byte of the batch that contains offset.
func (fx *compactionFixture) flipBatch(offset kafka.Offset) {
	fx.t.Helper()
	slice, err := fx.l.Read(offset, 1, math.MaxInt64, true)
	must.OK(fx.t, err)
	defer slice.Release()
	fx.flip(fx.l.floorSegment(slice.SegmentBase).Path(), slice.Position+int64(slice.Size)-1, 0)
}

func (fx *compactionFixture) scrub() []DamagedSegment {
	fx.t.Helper()
	for _, s := range fx.l.Segments() {
		_, err := fx.l.Scrub(context.Background(), s.BaseOffset, nil)
		must.OK(fx.t, err)
	}
	return fx.l.DamagedSegments()
}

// scrubOne returns the only damaged segment.
func (fx *compactionFixture) scrubOne() DamagedSegment {
	fx.t.Helper()
	damaged := fx.scrub()
	if len(damaged) != 1 {
		fx.t.Fatalf("the scrub found %d damaged segments, want 1", len(damaged))
	}
	return damaged[0]
}

func (fx *compactionFixture) repairFrom(others ...*compactionFixture) error {
	var sources []Source
	for _, other := range others {
		sources = append(sources, other.source)
	}
	return fx.l.RepairSegment(context.Background(), fx.scrubOne(), sources)
}

// checkServesAllBut checks that reads fail in the damaged ranges, and that all other reads return the original batches.
func (fx *compactionFixture) checkServesAllBut(damaged []segment.DamagedRange) {
	fx.t.Helper()
	for _, b := range fx.all {
		unreadable := false
		for _, r := range damaged {
			unreadable = unreadable || r.Start <= b.BaseOffset() && b.BaseOffset() < r.End
		}
		slice, err := fx.l.Read(b.BaseOffset(), 1<<20, math.MaxInt64, true)
		if unreadable {
			if !errors.Is(err, ErrDamaged) {
				fx.t.Fatalf("a read of the damaged offset %d returned %v", b.BaseOffset(), err)
			}
			continue
		}
		must.OK(fx.t, err)
		data, err := slice.ReadAll(nil)
		slice.Release()
		must.OK(fx.t, err)
		if len(data) == 0 || !bytes.HasPrefix(fx.originalFrom(b.BaseOffset()), data) {
			fx.t.Fatalf("a read of offset %d returned other bytes than were written", b.BaseOffset())
		}
	}
}

func (fx *compactionFixture) originalFrom(offset kafka.Offset) (data []byte) {
	for _, b := range fx.all {
		if b.BaseOffset() >= offset {
			data = append(data, b...)
		}
	}
	return data
}

// The test flips one bit of each byte of a sealed and of the active segment, which includes the fields that no checksum
// covers.
func TestEveryFlippedBitIsFoundAndRepaired(t *testing.T) {
	t.Parallel()
	healthy := newReplicaFixture(t)
	defer healthy.close()
	for _, s := range healthy.l.Segments()[1:] {
		for position := int64(0); position < s.Size; position += int64(faultStride(5)) {
			fx := healthy.replica()
			fx.t = labeledTB{t, fmt.Sprintf("byte %d of %s", position, s.Path)}
			fx.flip(s.Path, position, int(position%3))
			for _, b := range fx.all {
				data, err := fx.source(t.Context(), b.BaseOffset())
				if err == nil && !bytes.HasPrefix(fx.originalFrom(b.BaseOffset()), data) {
					fx.t.Fatalf("a verified read of offset %d returned damage", b.BaseOffset())
				}
			}
			d := fx.scrubOne()
			if len(d.Unreadable) != 1 || d.Unreadable[0].End-d.Unreadable[0].Start > 2 {
				fx.t.Fatalf("the damaged ranges are %v, want one batch", d.Unreadable)
			}
			fx.checkServesAllBut(d.Unreadable)
			must.OK(fx.t, fx.repairFrom(healthy))
			fx.checkServesAllBut(nil)
			fx.check()
			fx.checkNoLeftovers()
		}
	}
}

// labeledTB adds a label to the failures of a test.
type labeledTB struct {
	*testing.T
	label string
}

func (t labeledTB) Fatal(args ...any) {
	t.Helper()
	t.T.Fatal(t.label+":", fmt.Sprint(args...))
}

func (t labeledTB) Fatalf(format string, args ...any) {
	t.Helper()
	t.Fatal(fmt.Sprintf(format, args...))
}

func TestDamagedIndexIsRebuiltWithoutAnotherReplica(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name, suffix string
		position     int64
	}{
		{"offset", segment.IndexSuffix, 1},
		{"position", segment.IndexSuffix, 7},
		{"timestamp", segment.TimeIndexSuffix, 6},
		{"offset of a timestamp", segment.TimeIndexSuffix, 9},
		{"version of a transaction", segment.TxnIndexSuffix, 1},
		{"producer of a transaction from an earlier segment", segment.TxnIndexSuffix, 9},
		{"offset of an abort marker", segment.TxnIndexSuffix, 24},
	} {
		t.Run(test.name, func(t *testing.T) {
			fx := newReplicaFixture(t)
			path := strings.TrimSuffix(fx.l.Segments()[1].Path, segment.LogSuffix) + test.suffix
			fx.close()
			want, err := vfs.ReadFile(fx.mem, path)
			must.OK(fx.t, err)
			fx.flip(path, test.position, 0)
			fx = fx.startOn(fx.mem)
			if d := fx.scrubOne(); len(d.Unreadable) > 0 {
				t.Errorf("the records %v count as damaged", d.Unreadable)
			}
			must.OK(fx.t, fx.repairFrom())
			if got, err := vfs.ReadFile(fx.mem, path); err != nil || !bytes.Equal(got, want) {
				t.Errorf("the rebuilt index is %x (error %v), want %x", got, err, want)
			}
			fx.check()
			fx.checkNoLeftovers()
		})
	}
}

func TestReplicasWithDifferentDamageRepairEachOther(t *testing.T) {
	t.Parallel()
	a := newReplicaFixture(t)
	b, c := a.replica(), a.replica()
	a.flipBatch(8)
	a.flipBatch(12)
	b.flipBatch(8)
	c.flipBatch(12)
	for _, other := range []*compactionFixture{b, c} {
		if err := a.repairFrom(other); !errors.Is(err, kerr.CorruptMessage) {
			t.Fatalf("a repair from a replica with the same damage returned %v", err)
		}
		a.checkServesAllBut(a.scrubOne().Unreadable)
	}
	must.OK(a.t, a.repairFrom(b, c))
	must.OK(b.t, b.repairFrom(c))
	must.OK(c.t, c.repairFrom(b))
	for _, fx := range []*compactionFixture{a, b, c} {
		fx.check()
		fx.checkNoLeftovers()
	}
}

func TestRepairRejectsRecordsOfAnotherLeaderEpoch(t *testing.T) {
	t.Parallel()
	fx := newReplicaFixture(t)
	diverged, end := fx.replica(), fx.l.LogEndOffset()
	defer diverged.close()
	fx.put(0, "x")
	diverged.epoch++
	diverged.put(0, "y")
	fx.flipBatch(end)
	if err := fx.repairFrom(diverged); !errors.Is(err, ErrNoCopy) {
		t.Errorf("the repair returned %v, want ErrNoCopy", err)
	}
	// The truncation to the new leader's log removes the damage.
	must.OK(fx.t, fx.l.TruncateTo(end))
	fx.truncateModel()
	fx.check()
	fx.checkNoLeftovers()
}

func TestDamageInDeletedRecordsNeedsNoOtherReplica(t *testing.T) {
	t.Parallel()
	fx := newReplicaFixture(t)
	fx.flipBatch(0)
	d := fx.scrubOne()
	if _, err := fx.l.Read(0, 1, math.MaxInt64, true); !errors.Is(err, kerr.KafkaStorageError) {
		t.Errorf("a read during the repair returned %v, want KAFKA_STORAGE_ERROR", err)
	}
	fx.l.SetUnrepairable(d, true)
	if _, err := fx.l.Read(0, 1, math.MaxInt64, true); !errors.Is(err, kerr.CorruptMessage) {
		t.Errorf("a read of unrepairable records returned %v, want CORRUPT_MESSAGE", err)
	}
	must.OK(fx.t, fx.l.IncrementLogStartOffset(d.Unreadable[0].End))
	must.OK(fx.t, fx.repairFrom())
	fx.all = fx.all[1:]
	fx.checkServesAllBut(nil)
	if damaged := fx.scrub(); len(damaged) > 0 {
		t.Errorf("damage remains: %v", damaged[0].Err)
	}
	fx.checkNoLeftovers()
}

func TestSegmentThatLostItsEndIsRepaired(t *testing.T) {
	t.Parallel()
	healthy := newReplicaFixture(t)
	defer healthy.close()
	fx := healthy.replica()
	last, err := fx.l.Read(fx.l.Segments()[1].BaseOffset-4, 1, math.MaxInt64, true)
	must.OK(fx.t, err)
	last.Release()
	f, err := fx.mem.OpenFile(fx.l.Segments()[0].Path, os.O_RDWR, 0)
	must.OK(fx.t, err)
	fx.close()
	must.OK(fx.t, errors.Join(f.Truncate(last.Position), f.Close()))
	fx = fx.startOn(fx.mem)
	withoutThem := func(ctx context.Context, _ kafka.Offset) ([]byte, error) {
		return healthy.source(ctx, healthy.l.Segments()[1].BaseOffset)
	}
	err = fx.l.RepairSegment(t.Context(), fx.scrubOne(), []Source{withoutThem})
	if !errors.Is(err, ErrReplicasDiffer) {
		t.Fatalf("a repair from a replica with a gap at the lost offsets returned %v", err)
	}
	changeConfig(fx.l, func(c *config.Topic) { c.Cleanup = config.Cleanup{Delete: true} })
	must.OK(fx.t, fx.repairFrom(healthy))
	fx.check()
	fx.checkNoLeftovers()
}

func TestUnreadableSectorIsRepairedAndKeepsTheDirectoryOnline(t *testing.T) {
	t.Parallel()
	healthy := newReplicaFixture(t)
	defer healthy.close()
	fx := healthy.replica()
	s := fx.l.Segments()[0]
	fault := fx.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Read}, Path: s.Path, Err: syscall.EIO})
	must.OK(fx.t, fx.repairFrom(healthy))
	fault.Remove()
	fx.check()
	fx.checkNoLeftovers()
}

// The first reads fail, as if the disk were damaged below an intact page cache.
func TestDamageOnDiskOnlyIsRepairedFromThePageCache(t *testing.T) {
	t.Parallel()
	fx := newReplicaFixture(t)
	path := fx.l.Segments()[0].Path
	fx.fs.Inject(faultfs.Fault{Kinds: []faultfs.Kind{faultfs.Read}, Path: path, Times: 2, Err: syscall.EIO})
	d := fx.scrubOne()
	fx.checkServesAllBut(nil)
	must.OK(fx.t, fx.l.RepairSegment(t.Context(), d, nil))
	fx.check()
	fx.checkNoLeftovers()
}

// differentlyCompacted returns two replicas. Only the first one has removed a value, its tombstone, and an aborted
// transaction. Its first batch, which held that value, is damaged.
func differentlyCompacted(t *testing.T) (damaged, healthy *compactionFixture) {
	t.Helper()
	fx := newCompactionFixture(t)
	fx.put(0, "ak")
	fx.put(2, "b")
	fx.roll()
	fx.endTxn(2, false)
	for _, keys := range []string{"A", "c", "d", "e", "f", "g", "h", "i", "j", "c", "d", "e", "f", "g", "h", "i", "j"} {
		fx.put(0, keys)
	}
	fx.put(3, "l")
	commitAll(fx.l)
	healthy = fx.replica()
	t.Cleanup(healthy.close)
	for range 3 {
		fx.roll()
		must.OK(fx.t, fx.clean(1000, nil))
	}
	fx.l.dir.checkpointCleaned()
	fx.flipBatch(0)
	return fx, healthy
}

func TestDifferentlyCompactedReplicaIsReplacedAsAWhole(t *testing.T) {
	t.Parallel()
	fx, healthy := differentlyCompacted(t)
	if err := fx.repairFrom(healthy); !errors.Is(err, ErrReplicasDiffer) {
		t.Fatalf("a repair that would restore a deleted value returned %v", err)
	}
	if err := fx.clean(1000, nil); !errors.Is(err, ErrCleaningAborted) {
		t.Errorf("the compaction of a damaged log returned %v", err)
	}
	must.OK(fx.t, fx.m.ReplaceRecords(t.Context(), fx.l, healthy.source))
	fx.check()
	fx.endTxn(3, false)
	fx.roll()
	commitAll(fx.l)
	must.OK(fx.t, fx.clean(1000, nil))
	fx.check()
	fx.checkNoLeftovers()
}

func TestReplacementKeepsTheRecordsIfItCannotFinish(t *testing.T) {
	t.Parallel()
	for name, breakSource := range map[string]func(fx, source *compactionFixture){
		"the source is damaged elsewhere": func(_, source *compactionFixture) { source.flipBatch(18) },
		"the source lags": func(_,
			source *compactionFixture,
		) {
			must.OK(source.t, source.l.TruncateTo(18))
		},
		"the copy outlasts delete.retention.ms": func(fx, _ *compactionFixture) {
			now := fx.m.env.now()
			fx.m.env.now = func() time.Time {
				now = now.Add(time.Second)
				return now
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			fx, source := differentlyCompacted(t)
			breakSource(fx, source)
			size := fx.l.Size()
			if err := fx.m.ReplaceRecords(t.Context(), fx.l, source.source); err == nil || fx.l.Size() != size {
				t.Errorf("the replacement returned %v and left %d of %d bytes", err, fx.l.Size(), size)
			}
			fx.checkNoLeftovers()
		})
	}
}

// After a power failure at any step of a repair or of the recovery from it, the log has either its old or its new
// segments, and the repair can be repeated.
func TestPowerFailureDuringRepairIsSafe(t *testing.T) {
	t.Parallel()
	type repairFunc func(fx, healthy *compactionFixture) error
	run := func(t *testing.T, fx, healthy *compactionFixture, repair repairFunc) {
		t.Helper()
		must.OK(fx.t, fx.l.Flush(t.Context(), fx.l.LogEndOffset()))
		fx.m.checkpointRecoveryPoints()
		tried := 0
		crashes := collectCrashStates(fx.mem, fx.fs, []int{50, 100}, func() { must.OK(fx.t, repair(fx, healthy)) })
		for _, first := range crashes {
			fs := faultfs.New(first)
			for _, second := range collectCrashStates(first, fs, []int{60}, func() {
				must.OK(fx.t, finishSwaps(&logDir{disk: vfs.NewDisk(fs)}, fx.l.Dir()))
			}) {
				tried++
				if tried%faultStride(19) != 0 {
					continue
				}
				after := fx.startOn(second)
				if len(after.scrub()) > 0 {
					must.OK(after.t, repair(after, healthy))
				}
				after.check()
				after.checkNoLeftovers()
			}
		}
		fx.checkNoLeftovers()
	}
	t.Run("one segment", func(t *testing.T) {
		healthy := newReplicaFixture(t)
		defer healthy.close()
		fx := healthy.replica()
		fx.flipBatch(8)
		run(t, fx, healthy, func(fx, healthy *compactionFixture) error { return fx.repairFrom(healthy) })
	})
	t.Run("all segments", func(t *testing.T) {
		fx, healthy := differentlyCompacted(t)
		run(t, fx, healthy, func(fx, healthy *compactionFixture) error {
			return fx.m.ReplaceRecords(t.Context(), fx.l, healthy.source)
		})
	})
}

func TestRepairSurvivesAFullDiskAtAnyStep(t *testing.T) {
	t.Parallel()
	for n, hit := 0, true; hit; n += faultStride(7) {
		fx, healthy := differentlyCompacted(t)
		injected := fx.fs.Inject(faultfs.Fault{Skip: n, Err: syscall.ENOSPC, Kinds: failingKinds(syscall.ENOSPC)})
		err := fx.m.ReplaceRecords(t.Context(), fx.l, healthy.source)
		hit = injected.Hits() > 0
		injected.Remove()
		if err != nil {
			must.OK(fx.t, fx.m.ReplaceRecords(t.Context(), fx.l, healthy.source))
		}
		fx.check()
		fx.checkNoLeftovers()
	}
}

func TestScrubAndRepairStopWhenTheLogChanges(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*compactionFixture){
		"truncation": func(fx *compactionFixture) { must.OK(fx.t, fx.l.TruncateTo(3)) },
		"retention": func(fx *compactionFixture) {
			must.OK(fx.t, fx.l.IncrementLogStartOffset(fx.l.Segments()[1].BaseOffset))
			_, err := fx.l.DeleteOldSegments(fx.m.env.now())
			must.OK(fx.t, err)
		},
		"deletion": func(fx *compactionFixture) { must.OK(fx.t, fx.m.Delete(testPartition)) },
	} {
		t.Run(name, func(t *testing.T) {
			healthy := newReplicaFixture(t)
			scrubbed, repaired := healthy.replica(), healthy.replica()
			_, err := scrubbed.l.Scrub(t.Context(), 0, func(int) { change(scrubbed) })
			if !errors.Is(err, ErrLogChanged) {
				t.Errorf("the scrub returned %v", err)
			}
			repaired.flipBatch(4)
			source := func(ctx context.Context, from kafka.Offset) ([]byte, error) {
				change(repaired)
				return healthy.source(ctx, from)
			}
			err = repaired.l.RepairSegment(t.Context(), repaired.scrubOne(), []Source{source})
			if !errors.Is(err, ErrLogChanged) {
				t.Errorf("the repair returned %v", err)
			}
			for _, fx := range []*compactionFixture{healthy, scrubbed, repaired} {
				must.OK(fx.t, fx.l.Offline())
				fx.close()
			}
		})
	}
}

func TestDamagedLengthDoesNotAllocateItsValue(t *testing.T) {
	fx := newCompactionFixture(t)
	changeConfig(fx.l, func(c *config.Topic) { *c = *topicConfig(1 << 30) })
	for range 12 {
		fx.append(newBatch(1, 400<<10, 1))
	}
	fx.flip(fx.l.Segments()[0].Path, record.LogOverhead-3, 6) // This adds 4 MiB to the length of the first batch.
	_, err := fx.l.Scrub(t.Context(), 0, func(size int) {
		if size > 1<<20 {
			t.Errorf("the scrub read %d bytes at once", size)
		}
	})
	must.OK(fx.t, err)
	if r := fx.scrubOne().Unreadable; len(r) != 1 || r[0].End != 1 {
		t.Errorf("the damaged ranges are %v, want only the first batch", r)
	}
	fx.close()
}

// Apache Kafka's compaction leaves gaps between segments, so a read can begin before the damaged segment.
func TestReadFromAGapDoesNotSkipADamagedSegment(t *testing.T) {
	t.Parallel()
	mem := memfs.New()
	writeWithGaps(t, mem, "/data/"+testPartition.String(), kafka.NewUUID())
	recoveryPoints := map[kafka.TopicPartition]kafka.Offset{testPartition: 22}
	must.OK(t, checkpoint.WriteOffsets(mem, "/data/"+checkpoint.RecoveryPointFile, recoveryPoints))
	fx := (&compactionFixture{t: t}).startOn(mem)
	defer fx.close()
	fx.flipBatch(10)
	fx.scrubOne()
	slice, err := fx.l.Read(2, 1, math.MaxInt64, true)
	defer slice.Release()
	if !errors.Is(err, ErrDamaged) {
		t.Errorf("the read returned offset %d and error %v, want ErrDamaged", slice.BaseOffset, err)
	}
}

// A damaged leader that resigns becomes a follower, and may have to truncate its log before the repair is complete.
func TestTruncationAboveDamageWaitsForTheRepair(t *testing.T) {
	t.Parallel()
	const magicAt, producerIDAt = 16, 50
	for name, position := range map[string]int64{"magic byte": magicAt, "producer ID": producerIDAt} {
		t.Run(name, func(t *testing.T) {
			healthy := newReplicaFixture(t)
			defer healthy.close()
			fx := healthy.replica()
			end := fx.l.LogEndOffset()
			fx.put(0, "x")
			slice, err := fx.l.Read(fx.l.activeSegment().BaseOffset()+3, 1, math.MaxInt64, true)
			must.OK(fx.t, err)
			slice.Release()
			fx.flip(fx.l.activeSegment().Path(), slice.Position+position, 2)
			d := fx.scrubOne()
			if err := fx.l.TruncateTo(end); !errors.Is(err, ErrDamaged) {
				t.Errorf("the truncation returned %v, want ErrDamaged", err)
			}
			if position == magicAt {
				fx.l.SetUnrepairable(d, true)
				if err := fx.l.TruncateTo(end); !errors.Is(err, kerr.CorruptMessage) {
					t.Errorf("the truncation without a repair returned %v, want CORRUPT_MESSAGE", err)
				}
			}
			must.OK(fx.t, fx.l.Offline())
			must.OK(fx.t, fx.repairFrom(healthy))
			must.OK(fx.t, fx.l.TruncateTo(end))
			fx.truncateModel()
			fx.check()
			fx.checkNoLeftovers()
		})
	}
}

func TestTruncationWithinTheBatchAfterUnrepairableDamage(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	defer fx.close()
	for _, keys := range []string{"a", "b", "cd"} {
		fx.put(0, keys)
	}
	fx.flipBatch(1)
	fx.l.SetUnrepairable(fx.scrubOne(), true)
	must.OK(fx.t, fx.l.TruncateTo(3))
	if end := fx.l.LogEndOffset(); end != 2 {
		t.Errorf("the log ends at offset %d, want 2", end)
	}
}

// Compaction may leave a gap before every batch. A verified read needs only one further batch to confirm its offsets.
func TestVerifiedReadDoesNotScanTheRestOfTheSegment(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	defer fx.close()
	for offset := kafka.Offset(10); offset <= 50; offset += 10 {
		_, err := fx.l.AppendAsFollower(fetched(offset, 0), 0)
		must.OK(fx.t, err)
	}
	fx.flipBatch(50)
	slice, err := fx.l.ReadVerified(0, 1, math.MaxInt64, true)
	defer slice.Release()
	if err != nil {
		t.Errorf("a read of the first batch has verified the last one: %v", err)
	}
}

// The move has copied a value. Its tombstone is damaged, and the other replica has removed both.
func TestMoveDoesNotMixRecordsFromBeforeAndAfterAReplacement(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	for _, keys := range []string{"ab", "Ac", "d"} {
		fx.put(0, keys)
	}
	fx.roll()
	commitAll(fx.l)
	healthy := fx.replica()
	defer healthy.close()
	for _, keys := range []string{"e", "f", "g"} {
		for _, replica := range []*compactionFixture{fx, healthy} {
			replica.put(0, keys)
			replica.roll()
			commitAll(replica.l)
		}
		must.OK(healthy.t, healthy.clean(1000, nil))
	}
	fx.flipBatch(2)
	fx.scrubOne()
	f := mustMove(t, fx.m, "/other")
	_, _, err := f.Copy()
	must.OK(fx.t, err)
	must.OK(fx.t, fx.m.ReplaceRecords(t.Context(), fx.l, healthy.source))
	must.OK(fx.t, f.Promote(t.Context()))
	fx.l = f.Log()
	if value, ok := viewOf(fx.read()).latest["a"]; ok {
		t.Errorf("the deleted key has the value %q again", value)
	}
	fx.close()
}

// A partition's leader epoch is lower than that of its records if the metadata was restored from an older backup.
func TestDecreasingLeaderEpochsAreNotDamage(t *testing.T) {
	t.Parallel()
	fx := newReplicaFixture(t).replica()
	defer fx.close()
	fx.epoch = 1
	_, err := fx.l.Lead(fx.epoch)
	must.OK(fx.t, err)
	fx.put(0, "x")
	for _, b := range fx.all {
		_, err := fx.source(t.Context(), b.BaseOffset())
		must.OK(fx.t, err)
	}
	if damaged := fx.scrub(); len(damaged) > 0 {
		t.Errorf("the scrub finds damage: %v", damaged[0].Err)
	}
}

func TestTransactionThatBeganInDeletedRecordsIsNotDamage(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	fx.put(2, "a")
	fx.put(2, "b")
	fx.endTxn(2, false)
	commitAll(fx.l)
	must.OK(fx.t, fx.l.IncrementLogStartOffset(1))
	fx.m.checkpointLogStarts()
	recovered := fx.replica()
	defer fx.close()
	defer recovered.close()
	if damaged := recovered.scrub(); len(damaged) > 0 {
		t.Errorf("the scrub finds damage after a crash: %v", damaged[0].Err)
	}
}

// A power failure can leave zeros in place of the first entry of a time index, and recovery keeps that entry.
func TestZeroEntryAtTheStartOfATimeIndexIsNotDamage(t *testing.T) {
	t.Parallel()
	fx := newReplicaFixture(t)
	path := strings.TrimSuffix(fx.l.Segments()[1].Path, segment.LogSuffix) + segment.TimeIndexSuffix
	fx.close()
	entries, err := vfs.ReadFile(fx.mem, path)
	must.OK(fx.t, err)
	const entrySize = 12
	must.OK(fx.t, vfs.WriteFile(fx.mem, path, append(make([]byte, entrySize), entries...)))
	fx = fx.startOn(fx.mem)
	fx.check()
	fx.close()
}

// sourceOf returns a replica that responds to every request with the given batches.
func sourceOf(batches ...record.Batch) Source {
	return func(context.Context, kafka.Offset) ([]byte, error) { return slices.Concat(batches...), nil }
}

// damageBatch changes the last byte of a batch in the first segment. All batches must have the given size.
func (fx *logFixture) damageBatch(index, size int) {
	f := must.Get(fx.mem.OpenFile(fx.Segments()[0].Path, os.O_RDWR, 0))(fx.t)
	must.Get(f.WriteAt([]byte{0xff}, int64((index+1)*size-1)))(fx.t)
	must.OK(fx.t, errors.Join(f.Sync(), f.Close()))
}

func TestRepairAcceptsOnlyBatchesThatFillTheDamagedRange(t *testing.T) {
	t.Parallel()
	at := func(offset kafka.Offset, records, size int) record.Batch {
		b := newBatch(records, size, 1000)
		b.SetBaseOffset(offset)
		b.SetLeaderEpoch(1)
		return b
	}
	corrupt := fetched(2, 1)
	corrupt[len(corrupt)-1]++
	fx := newLogFixture(t)
	fx.fetch(fetched(0, 1), fetched(2, 1), fetched(4, 1))
	fx.damageBatch(1, len(corrupt))
	must.OK(t, fx.Recheck(t.Context(), 0))
	damaged := fx.DamagedSegments()[0]
	for name, test := range map[string]struct {
		source Source
		want   error
	}{
		"the same batch":          {sourceOf(fetched(2, 1)), nil},
		"a record at each offset": {sourceOf(at(2, 1, 5), at(3, 1, 5)), nil},
		"a missing record":        {sourceOf(at(3, 1, 5)), ErrReplicasDiffer},
		"a corrupt batch":         {sourceOf(corrupt), ErrNoCopy},
		"an earlier start":        {sourceOf(fetched(1, 1)), ErrNoCopy},
		"a later end":             {sourceOf(fetched(3, 1)), ErrNoCopy},
		"another leader epoch":    {sourceOf(fetched(2, 2)), ErrNoCopy},
	} {
		if err := fx.CheckSources(t.Context(), damaged, []Source{test.source}); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
	}
	must.OK(t, fx.IncrementLogStartOffset(fx.SetHighWatermark(3)))
	wantError(t, fx.CheckSources(t.Context(), damaged, []Source{sourceOf(at(2, 1, 5), at(3, 1, 5))}), ErrNoCopy)
	wantError(t, fx.CheckSources(t.Context(), damaged, []Source{sourceOf(at(3, 1, 5))}), nil)
	must.OK(t, fx.IncrementLogStartOffset(fx.SetHighWatermark(4)))
	wantEqual(t, "unreadable ranges", len(fx.DamagedSegments()[0].Unreadable), 0)
	must.OK(t, fx.RepairSegment(t.Context(), damaged, nil))
	wantSegments(t, fx.Log, 0, 6)
}

func TestReplacementDividesTheRecordsIntoSegments(t *testing.T) {
	t.Parallel()
	const far = math.MaxInt32
	size := len(fetched(0, 1))
	for name, test := range map[string]struct {
		segmentBytes  int
		batches, want offsetList
	}{
		"two batches fit":         {2 * size, offsetList{0, 2, 4, 6, 8}, offsetList{0, 4, 8, 10}},
		"no batch fits":           {size - 1, offsetList{0, 2}, offsetList{0, 2, 4}},
		"last offset that fits":   {1 << 20, offsetList{0, far + 1}, offsetList{0, 2, far + 3}},
		"first that does not fit": {1 << 20, offsetList{0, far + 2}, offsetList{0, far + 2, far + 4}},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newLogFixture(t, withCompaction)
			var batches []record.Batch
			for _, offset := range test.batches {
				batches = append(batches, fetched(offset, 1))
				fx.fetch(fetched(offset, 1))
			}
			changeConfig(fx.Log, func(c *config.Topic) { c.SegmentBytes = test.segmentBytes })
			fx.cleaned.Store(2)
			must.OK(t, fx.dir.writeCleanerOffsets())
			f := mustMove(t, fx.m, "/b")
			mustCopy(t, f)
			// The last batch of the source is beyond the end of the log.
			lacksLast := sourceOf(append(batches[:len(batches)-1:len(batches)-1], fetched(2*far, 1))...)
			wantError(t, fx.m.ReplaceRecords(t.Context(), fx.Log, lacksLast), ErrLogChanged)
			must.OK(t, fx.m.ReplaceRecords(t.Context(), fx.Log, sourceOf(batches...)))
			wantSegments(t, fx.Log, test.want...)
			wantEqual(t, "the batches", readAll(t, fx.Log, 0), batches)
			wantEqual(t, "the cleaner offset", fx.checkpointEntry(checkpoint.CleanerOffsetFile), 0)
			wantRange(t, f.Log(), 0, 0)
		})
	}
}

func TestScrubKeepsTheVerdictOnUnchangedDamageAndForgetsDamageThatIsGone(t *testing.T) {
	t.Parallel()
	fx := newLogFixture(t).fill(3, 0)
	path := fx.file(0, segment.LogSuffix)
	intact := fx.contents(path)
	must.OK(t, fx.Recheck(t.Context(), 0))
	fx.damageBatch(0, int(batchBytes))
	must.OK(t, fx.Recheck(t.Context(), 0))
	fx.SetUnrepairable(fx.DamagedSegments()[0], true)
	must.Get(fx.Scrub(t.Context(), 0, nil))(t)
	wantError(t, errorOf(fx.Read(0, 1, 3, true)), kerr.CorruptMessage)
	fx.write(path, intact)
	must.OK(t, fx.Recheck(t.Context(), 0))
	wantEqual(t, "damage after a recheck", fx.AwaitsRepair(), true)
	must.Get(fx.Scrub(t.Context(), 0, nil))(t)
	wantEqual(t, "damage after a scrub", fx.AwaitsRepair(), false)
}

// No checksum covers the leader epoch of a batch.
func TestVerifiedReadRejectsAWrongLeaderEpoch(t *testing.T) {
	t.Parallel()
	for from, index := range map[kafka.Offset]int{0: 0, 2: 1} {
		fx := newLogFixture(t)
		fx.fetch(fetched(0, 1))
		fx.fetch(fetched(math.MaxInt32+2, 1))
		s := fx.Segments()[index]
		fx.write(s.Path, fetched(s.BaseOffset, 2))
		wantError(t, errorOf(fx.ReadVerified(from, 1000, math.MaxInt64, true)), kerr.CorruptMessage)
	}
}
