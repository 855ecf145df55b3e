package storage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/broker/internal/storage/compaction"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// compactionFixture is a compacted log together with its model, which is the list of all batches ever appended.
type compactionFixture struct {
	t     rapid.TB
	mem   *memfs.FS
	fs    *faultfs.FS
	m     *Manager
	l     *Log
	all   []record.Batch
	epoch kafka.LeaderEpoch
	codec compress.Codec
	// cleanable is the highest offset up to which any compaction pass was allowed to clean. Records at and above it
	// must be unchanged.
	cleanable kafka.Offset
}

func newCompactionFixture(t rapid.TB) *compactionFixture {
	return (&compactionFixture{t: t}).startOn(memfs.New())
}

// startOn opens the log on the given file system and returns a copy of the fixture that expects the same batches.
func (fx compactionFixture) startOn(mem *memfs.FS) *compactionFixture {
	c := topicConfig(700)
	c.Cleanup = config.Cleanup{Compact: true}
	c.IndexIntervalBytes = 100
	c.MaxCompactionLagMs = math.MaxInt64
	fx.mem, fx.fs = mem, faultfs.New(mem)
	fx.fs.SetHook(yieldRandomly)
	var err error
	fx.m, err = Open(context.Background(), testOptions(fx.fs, c, "/data", "/other"))
	must.OK(fx.t, err)
	fx.l, _ = fx.m.Log(testPartition)
	if fx.l == nil {
		fx.l, err = fx.m.Create(testPartition, kafka.NewUUID(), kafka.UUID{})
		must.OK(fx.t, err)
	}
	must.OK(fx.t, fx.l.Offline())
	return &fx
}

// yieldRandomly is a file system hook that varies how the background sync goroutines and the test interleave.
func yieldRandomly(faultfs.Op) {
	for range rand.IntN(2) * rand.IntN(16) {
		runtime.Gosched()
	}
}

func (fx *compactionFixture) close() { must.OK(fx.t, fx.m.Close(context.Background(), 1)) }

// put appends a batch with one record per letter of keys. An uppercase letter is a tombstone. Producers with an ID of 2
// or more are transactional.
func (fx *compactionFixture) put(id kafka.ProducerID, keys string) {
	o := record.NewOptions(0)
	o.Codec = fx.codec
	if id > 0 {
		o.ProducerID = id
		o.ProducerEpoch = 0
		o.BaseSequence = int32(fx.l.LogEndOffset())
		o.Transactional = id >= 2
	}
	b := record.NewBuilder(o)
	for i, key := range []byte(keys) {
		value := fmt.Append(nil, len(fx.all))
		if key < 'a' {
			value = nil
		}
		b.Append(fx.m.env.nowMs()+int64(i), bytes.ToLower([]byte{key}), value, record.Header{Key: "h", Value: value})
	}
	fx.append(b.Build())
}

func (fx *compactionFixture) endTxn(id kafka.ProducerID, commit bool) {
	fx.append(record.NewEndTxnBatch(record.EndTxnMarker{Commit: commit}, fx.m.env.nowMs(), id, 0))
}

func (fx *compactionFixture) append(b record.Batch) {
	b.SetBaseOffset(fx.l.LogEndOffset())
	b.SetLeaderEpoch(fx.epoch)
	_, err := fx.l.AppendAsFollower(b, fx.epoch)
	must.OK(fx.t, err)
	fx.all = append(slices.Clip(fx.all), b)
}

func (fx *compactionFixture) roll() {
	must.OK(fx.t, fx.l.Roll())
	fx.l.dir.flusher.wait()
}

func (fx *compactionFixture) clean(memory int, meanwhile func(int)) error {
	fx.cleanable = max(fx.cleanable, min(fx.l.LastStableOffset(), fx.l.activeSegment().BaseOffset()))
	_, err := fx.l.Clean(context.Background(), CleanOptions{
		Memory:     make([]byte, memory),
		LoadFactor: 0.9,
		BufferSize: 150,
		Throttle:   meanwhile,
	})
	return err
}

// fillWithDirtyData fills the log with segments that need compaction. They contain expired tombstones and transactions
// that span segment boundaries.
func (fx *compactionFixture) fillWithDirtyData() *compactionFixture {
	for round := range 3 {
		fx.put(0, "abcd"[round:])
		fx.put(2, "ax")
		fx.roll()
		fx.put(3, "by")
		fx.put(1, "Cz")
		fx.endTxn(2, false)
		fx.roll()
		fx.endTxn(3, true)
		fx.epoch++
		commitAll(fx.l)
		if round == 0 {
			must.OK(fx.t, fx.clean(1000, nil))
		}
	}
	must.OK(fx.t, fx.l.Flush(context.Background(), fx.l.LogEndOffset()))
	fx.l.dir.flusher.wait()
	return fx
}

func (fx *compactionFixture) read() (all []record.Batch) {
	for next, end := fx.l.LogStartOffset(), fx.l.LogEndOffset(); next < end; next = all[len(all)-1].NextOffset() {
		slice, err := fx.l.Read(next, 1, math.MaxInt64, true)
		must.OK(fx.t, err)
		b, err := slice.ReadAll(nil)
		slice.Release()
		must.OK(fx.t, errors.Join(err, record.Batch(b).Check()))
		all = append(all, b)
	}
	return all
}

// view is the state that a consumer or a new replica derives from a list of batches.
type view struct {
	records map[kafka.Offset]string
	// latest is the latest committed value of each key. aborted holds the base offsets of aborted batches.
	latest    map[string]string
	aborted   map[kafka.Offset]bool
	open      map[kafka.ProducerID]kafka.Offset
	sequences map[kafka.ProducerID]int32
	epochs    map[kafka.LeaderEpoch]kafka.Offset
}

func viewOf(batches []record.Batch) view {
	v := view{
		map[kafka.Offset]string{},
		map[string]string{},
		map[kafka.Offset]bool{},
		map[kafka.ProducerID]kafka.Offset{},
		map[kafka.ProducerID]int32{},
		map[kafka.LeaderEpoch]kafka.Offset{},
	}
	commits := map[kafka.ProducerID]bool{}
	for _, b := range slices.Backward(batches) {
		id, values := b.ProducerID(), map[string]string{}
		v.epochs[b.LeaderEpoch()] = b.BaseOffset()
		for r := range b.Records(1 << 20) {
			v.records[b.Offset(&r)] = fmt.Sprintf("%d %q %q %v %d", b.Timestamp(&r), r.Key, r.Value, r.Headers, id)
			values[string(r.Key)] = string(r.Value)
		}
		if b.IsControl() {
			_, commits[id] = values[string(record.ControlCommit.Key())]
			continue
		}
		if b.HasProducerID() {
			v.sequences[id] = max(v.sequences[id], b.LastSequence())
		}
		switch committed, decided := commits[id]; {
		case committed, !b.IsTransactional():
			maps.Copy(values, v.latest)
			v.latest = values
		case decided:
			v.aborted[b.BaseOffset()] = true
		default:
			v.open[id] = b.BaseOffset()
		}
	}
	maps.DeleteFunc(v.latest, func(_, value string) bool { return value == "" })
	return v
}

func (fx *compactionFixture) check() {
	fx.t.Helper()
	if damaged := fx.scrub(); len(damaged) > 0 {
		fx.t.Fatalf("the scrub finds damage: %v", damaged[0].Err)
	}
	batches := fx.read()
	want, got := viewOf(fx.all), viewOf(batches)
	if want, got := fmt.Sprint(want.latest, want.open, want.sequences,
		want.epochs), fmt.Sprint(got.latest, got.open, got.sequences, got.epochs); got != want {
		fx.t.Fatalf("values, open transactions, sequences and leader epochs are\n%s, want\n%s", got, want)
	}
	var index []segment.AbortedTxn
	for _, s := range fx.l.segmentList() {
		var err error
		index, _, err = s.CollectAborted(index, 0, math.MaxInt64)
		must.OK(fx.t, err)
	}
	seen := map[string]bool{}
	for _, b := range batches {
		if want.aborted[b.BaseOffset()] != slices.ContainsFunc(index, func(t segment.AbortedTxn) bool {
			return t.ProducerID == b.ProducerID() && t.FirstOffset <= b.BaseOffset() && b.BaseOffset() < t.LastOffset
		}) && b.Count() > 0 {
			fx.t.Fatalf("the transaction index %v has the wrong abort status for batch %v", index, b)
		}
		for r := range b.Records(1 << 20) {
			offset := b.Offset(&r)
			if got.records[offset] != want.records[offset] || offset < fx.l.FirstDirtyOffset() && seen[string(r.Key)] {
				fx.t.Fatalf("the record at offset %d has changed, or its key occurs twice below offset %d",
					offset, fx.l.FirstDirtyOffset())
			}
			seen[string(r.Key)] = !b.IsControl()
		}
	}
	for i := 1; i <= len(fx.all) && fx.all[len(fx.all)-i].BaseOffset() >= fx.cleanable; i++ {
		if b := fx.all[len(fx.all)-i]; !bytes.Equal(b, batches[len(batches)-i]) {
			fx.t.Fatalf("batch %v is in the uncleanable range but has changed", b)
		}
	}
	for _, p := range fx.l.producers.ActiveProducers() {
		first, open := want.open[p.ProducerID]
		if open != (p.CurrentTxnFirstOffset >= 0) || open && first != p.CurrentTxnFirstOffset ||
			max(p.LastSequence, 0) != want.sequences[p.ProducerID] {
			fx.t.Fatalf("producer state %+v does not match the model", p)
		}
	}
}

// checkNoLeftovers checks that no .cleaned or .swap file is left, closes the Manager, and checks that no file is left
// open.
func (fx *compactionFixture) checkNoLeftovers() {
	fx.t.Helper()
	if _, unfinished, err := listPartitionDir(fx.m.env, fx.l.Dir()); unfinished || err != nil {
		fx.t.Fatalf("temporary compaction files are left (error %v)", err)
	}
	fx.close()
	if fx.m.OpenFiles() > 0 {
		fx.t.Fatalf("%d files are left open", fx.m.OpenFiles())
	}
}

// truncateModel removes the batches at or above the log end offset from the test's list of expected batches.
func (fx *compactionFixture) truncateModel() {
	fx.all = slices.DeleteFunc(slices.Clone(fx.all), func(b record.Batch) bool {
		return b.BaseOffset() >= fx.l.LogEndOffset()
	})
}

func TestCompactionMatchesReferenceModel(t *testing.T) {
	checkProperty(t, 15, func(t *rapid.T) {
		fx := newCompactionFixture(t)
		defer func() { fx.close() }()
		t.Repeat(map[string]func(*rapid.T){
			"": func(*rapid.T) { fx.check() },
			"put": func(t *rapid.T) {
				fx.codec = rapid.SampledFrom([]compress.Codec{compress.None, compress.Snappy}).Draw(t, "codec")
				for range 4 {
					fx.put(kafka.ProducerID(rapid.IntRange(0, 3).Draw(t, "producer")),
						rapid.StringMatching("[a-fA-C]{1,5}").Draw(t, "keys"))
				}
			},
			"end": func(t *rapid.T) {
				fx.endTxn(2, rapid.Bool().Draw(t, "commit"))
				fx.endTxn(3, rapid.Bool().Draw(t, "commit"))
			},
			"roll": func(*rapid.T) { fx.roll() },
			"clean": func(t *rapid.T) {
				if i := len(fx.all) - rapid.IntRange(1, 3).Draw(t, "uncommitted"); i >= 0 {
					fx.l.SetHighWatermark(fx.all[i].NextOffset())
				}
				for range 2 {
					must.OK(fx.t, fx.clean(rapid.IntRange(compaction.MinMemory, 200).Draw(t, "memory"), nil))
				}
			},
			"new leader": func(*rapid.T) {
				fx.epoch++
				must.OK(fx.t, fx.l.TruncateTo(fx.l.HighWatermark()))
				fx.truncateModel()
			},
			"power failure": func(t *rapid.T) {
				fx.l.dir.flusher.wait()
				if rapid.Bool().Draw(t, "checkpoint") {
					fx.l.dir.checkpointCleaned()
				}
				high := fx.l.HighWatermark()
				fx = fx.startOn(fx.mem.CrashClone(memfs.CrashOptions{
					Seed:        rapid.Uint64().Draw(t, "seed"),
					KeepPercent: 50,
				}))
				fx.l.SetHighWatermark(high)
				fx.truncateModel()
			},
		})
	})
}

func TestDeletedLogLeavesCleanerCheckpoint(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	fx.put(0, "aa")
	fx.roll()
	commitAll(fx.l)
	must.OK(t, fx.clean(1000, nil))
	entries := func() int {
		fx.l.dir.checkpointCleaned()
		found, err := fx.l.dir.readCheckpoints()
		must.OK(t, err)
		return len(found.cleaned)
	}
	before := entries()
	must.OK(t, fx.m.Delete(fx.l.tp))
	if after := entries(); before != 1 || after != 0 {
		t.Errorf("the checkpoint has %d entries before the deletion and %d after it, want 1 and 0", before, after)
	}
}

// collectCrashStates runs do and returns the disk states that a power failure before each write operation could leave.
func collectCrashStates(mem *memfs.FS, fs *faultfs.FS, keep []int, do func()) (left []*memfs.FS) {
	var mu sync.Mutex
	fs.SetHook(func(op faultfs.Op) {
		mu.Lock()
		defer mu.Unlock()
		for i := 0; op.Kind.IsMutation() && i < len(keep); i++ {
			left = append(left, mem.CrashClone(memfs.CrashOptions{
				Seed:        uint64(len(left)),
				KeepPercent: keep[i],
				TearPercent: 100 - keep[i],
			}))
		}
	})
	defer fs.SetHook(nil)
	do()
	return left
}

func TestPowerFailureDuringCompactionOrRecoveryIsSafe(t *testing.T) {
	fx := newCompactionFixture(t).fillWithDirtyData()
	before, tried := fx.l.Size(), 0
	for _, first := range collectCrashStates(fx.mem, fx.fs, []int{50, 100},
		func() { must.OK(fx.t, fx.clean(1000, nil)) }) {
		fs := faultfs.New(first)
		for _, second := range collectCrashStates(first, fs, []int{60}, func() {
			must.OK(fx.t, finishSwaps(&logDir{disk: vfs.NewDisk(fs)}, fx.l.Dir()))
		}) {
			tried++
			if tried%faultStride(7) != 0 {
				continue
			}
			after := fx.startOn(second)
			after.check()
			after.checkNoLeftovers()
		}
	}
	fx.check()
	if fx.l.Size() >= before || tried < 500 {
		t.Errorf(
			"got %d of %d bytes after cleaning and %d simulated crashes, want a smaller log and at least 500 crashes",
			fx.l.Size(), before, tried)
	}
	t.Log(tried, "crashes")
	fx.checkNoLeftovers()
}

func TestCompactionSurvivesAnyIOError(t *testing.T) {
	for _, cause := range []error{syscall.ENOSPC, syscall.EMFILE, syscall.EIO} {
		for n, hit := 0, true; hit; n += faultStride(7) {
			fx := newCompactionFixture(t).fillWithDirtyData()
			fault := faultfs.Fault{Skip: n, Err: cause, Times: 1}
			if vfs.IsTransient(cause) {
				fault.Kinds, fault.Times = failingKinds(cause), 0
			}
			injected := fx.fs.Inject(fault)
			err := fx.clean(1000, nil)
			hit = injected.Hits() > 0
			injected.Remove()
			crashed := fx.startOn(fx.mem.CrashClone(memfs.CrashOptions{Seed: uint64(n), KeepPercent: 70}))
			crashed.check()
			crashed.checkNoLeftovers()
			if !vfs.IsTransient(cause) {
				fx.m.Close(t.Context(), 1)
				continue
			}
			if err != nil && !vfs.IsTransient(err) {
				t.Fatalf("%v at operation %d: %v", cause, n, err)
			}
			fx.check()
			must.OK(fx.t, fx.clean(1000, nil))
			fx.check()
			fx.checkNoLeftovers()
		}
	}
}

// The test interrupts a compaction pass with a conflicting operation, such as a truncation. It repeats this at every
// step of the pass at which the cleaner holds no lock.
func TestCompactionIsAbortedByConflictingLogOperation(t *testing.T) {
	for name, conflict := range map[string]func(*compactionFixture){
		"truncation": func(fx *compactionFixture) { must.OK(fx.t, fx.l.TruncateTo(4)) },
		"full truncation": func(fx *compactionFixture) {
			must.OK(fx.t, fx.l.TruncateFullyAndStartAt(0))
			fx.put(0, "n")
		},
		"policy": func(fx *compactionFixture) {
			changeConfig(fx.l, func(c *config.Topic) { c.Cleanup.Compact = false })
		},
		"retention": func(fx *compactionFixture) {
			must.OK(fx.t, fx.l.IncrementLogStartOffset(fx.l.activeSegment().BaseOffset()))
			_, err := fx.l.DeleteOldSegments(time.Now())
			must.OK(fx.t, err)
		},
		"deletion": func(fx *compactionFixture) {
			must.OK(fx.t, fx.m.Delete(testPartition))
			fx.m.removeAllDeleted()
			fx.l = mustCreate(t, fx.m, testPartition)
			fx.put(0, "n")
		},
		"move": func(fx *compactionFixture) {
			f := mustMove(t, fx.m, map[string]string{"/data": "/other", "/other": "/data"}[fx.l.LogDir()])
			must.OK(fx.t, f.Promote(t.Context()))
			fx.l = f.Log()
			fx.check()
		},
	} {
		for n := 1; ; n += faultStride(3) {
			fx, steps := newCompactionFixture(t).fillWithDirtyData(), 0
			var want []record.Batch
			err := fx.clean(1000, func(int) {
				steps++
				if steps == n {
					conflict(fx)
					want = fx.read()
				}
			})
			fx.checkNoLeftovers()
			if steps < n {
				break
			}
			fx = fx.startOn(fx.mem)
			got := fx.read()
			if !errors.Is(err, ErrCleaningAborted) || !bytes.Equal(slices.Concat(got...), slices.Concat(want...)) {
				t.Fatalf("%s at step %d: %v; the log has\n%v, want\n%v", name, n, err, got, want)
			}
			fx.close()
		}
	}
}

func TestReadsContinueDuringSegmentSwap(t *testing.T) {
	fx := newCompactionFixture(t).fillWithDirtyData()
	held, err := fx.l.Read(0, 1<<20, fx.l.LogEndOffset(), true)
	must.OK(fx.t, err)
	before, _ := held.ReadAll(nil)
	ctx, stop := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	readers.Go(func() {
		for ctx.Err() == nil {
			fx.m.env.handles.CloseAll()
			fx.read()
			_, err := fx.l.OffsetForTimestamp(1)
			must.OK(fx.t, err)
		}
	})
	for range 100 {
		fx.put(0, "abC")
		fx.roll()
		commitAll(fx.l)
		must.OK(fx.t, fx.clean(1000, nil))
	}
	stop()
	readers.Wait()
	if after, err := held.ReadAll(nil); err != nil || !bytes.Equal(after, before) {
		t.Errorf("the content of a retained slice has changed (error %v)", err)
	}
	held.Release()
	fx.check()
	fx.checkNoLeftovers()
}

// After a truncation or deletion, the cleaner checkpoint must not mark new records at the same offsets as cleaned.
func TestTruncationAndDeletionLowerCleanerCheckpoint(t *testing.T) {
	for offset := kafka.Offset(-1); offset < 25; offset++ {
		fx := newCompactionFixture(t).fillWithDirtyData()
		must.OK(fx.t, fx.clean(1000, nil))
		fx.close()
		fx = fx.startOn(fx.mem)
		if fx.l.FirstDirtyOffset() != fx.l.activeSegment().BaseOffset() {
			t.Fatalf("the first dirty offset is %d after a restart", fx.l.FirstDirtyOffset())
		}
		if offset < 0 {
			must.OK(fx.t, fx.m.Delete(testPartition))
			fx.l = mustCreate(t, fx.m, testPartition)
		} else {
			must.OK(fx.t, fx.l.TruncateTo(offset))
			// If the truncated log ends in an offset gap left by compaction, recovery must not report that as damage.
			fx.startOn(fx.mem.CrashClone(memfs.CrashOptions{})).close()
		}
		fx.put(0, strings.Repeat("n", 40))
		mustSync(t, fx.l)
		fx = fx.startOn(fx.mem.CrashClone(memfs.CrashOptions{KeepPercent: 100}))
		if fx.l.FirstDirtyOffset() > max(offset, 0) {
			t.Errorf("the first dirty offset is %d after a truncation to %d", fx.l.FirstDirtyOffset(), offset)
		}
		fx.close()
	}
}

// A former leader may abort a transaction that it considers hanging, while the new leader has committed it. The abort
// marker must therefore not advance the last stable offset until it is below the high watermark.
func TestUnreplicatedAbortMarkerDoesNotAdvanceLastStableOffset(t *testing.T) {
	for name, forget := range map[string]func(*compactionFixture) *compactionFixture{
		"restart": func(fx *compactionFixture) *compactionFixture {
			fx.close()
			return fx.startOn(fx.mem)
		},
		"truncation": func(fx *compactionFixture) *compactionFixture {
			must.OK(fx.t, fx.l.TruncateTo(3))
			return fx
		},
		"crash": func(fx *compactionFixture) *compactionFixture {
			defer fx.close()
			must.OK(fx.t, fx.l.dir.writeRecoveryPoints())
			return fx.startOn(fx.mem.CrashClone(memfs.CrashOptions{KeepPercent: 100}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			fx := newCompactionFixture(t)
			fx.put(0, "a")
			fx.put(2, "a")
			fx.roll()
			commitAll(fx.l)
			fx.endTxn(2, false)
			fx.roll()
			fx.put(0, "b")
			mustSync(t, fx.l)
			fx = forget(fx)
			fx.l.SetHighWatermark(2)
			if fx.l.LastStableOffset() != 1 {
				t.Errorf("the last stable offset is %d, want 1", fx.l.LastStableOffset())
			}
			must.OK(fx.t, fx.clean(1000, nil))
			must.OK(fx.t, fx.l.TruncateTo(2))
			fx.truncateModel()
			fx.endTxn(2, true)
			commitAll(fx.l)
			if fx.l.LastStableOffset() != 3 {
				t.Errorf("the last stable offset is %d after the commit, want 3", fx.l.LastStableOffset())
			}
			fx.check()
			fx.checkNoLeftovers()
		})
	}
}

func TestCompactionLeavesCorruptSegmentUnchanged(t *testing.T) {
	for _, position := range []int{7, 16, 70} {
		// Corrupt the first batch of a segment at byte 7 (base offset), byte 16 (magic) or byte 70 (inside a record).
		fx := newCompactionFixture(t).fillWithDirtyData()
		path := fx.l.segmentList()[0].Path()
		data, _ := vfs.ReadFile(fx.mem, path)
		data[position] ^= 3
		must.OK(fx.t, vfs.WriteFile(fx.mem, path, data))
		err := fx.clean(1000, nil)
		after, _ := vfs.ReadFile(fx.mem, path)
		if _, corrupt := errors.AsType[*segment.CorruptError](err); !corrupt || !bytes.Equal(after, data) {
			t.Errorf("byte %d corrupted: got %v, want a CorruptError and an unchanged file", position, err)
		}
		fx.checkNoLeftovers()
	}
}

func TestCompactionRewritesOnlyChangedSegments(t *testing.T) {
	fx := newCompactionFixture(t)
	for _, keys := range []string{"abcdef", "ghijkk"} {
		for _, key := range keys {
			fx.put(0, string(key))
		}
		fx.roll()
	}
	commitAll(fx.l)
	before := fx.l.segmentList()
	must.OK(fx.t, fx.clean(1000, nil))
	if after := fx.l.segmentList(); after[0] != before[0] || after[1] == before[1] {
		t.Error("want only the second segment to be rewritten")
	}
	fx.check()
	fx.checkNoLeftovers()
}

// Apache Kafka's cleaner leaves an empty file for a segment in which no record is retained.
func TestEmptyFirstSegmentPreservesLogStartOffset(t *testing.T) {
	fx := newCompactionFixture(t)
	for range 3 {
		fx.put(0, "a")
		fx.roll()
	}
	commitAll(fx.l)
	fx.close()
	for _, suffix := range []string{segment.LogSuffix, segment.TimeIndexSuffix} {
		must.OK(fx.t, vfs.WriteFile(fx.mem, fx.l.path.Join(segment.FileName(0, suffix)), nil))
	}
	fx = fx.startOn(fx.mem)
	must.OK(fx.t, fx.clean(1000, nil))
	if fx.l.LogStartOffset() != 0 || fx.l.NumSegments() != 2 {
		t.Errorf("got %v with %d segments, want start offset 0 and 2 segments", fx.l, fx.l.NumSegments())
	}
	fx.checkNoLeftovers()
}

func TestConsumerReadsSkipEmptyBatchesLeftByCompaction(t *testing.T) {
	fx := newCompactionFixture(t)
	for _, key := range "aabaacaaaaaaaaaaaaaaaaaaaaaad" {
		fx.epoch++
		fx.put(0, string(key))
	}
	fx.roll()
	commitAll(fx.l)
	must.OK(fx.t, fx.clean(1000, nil))
	for range 2 {
		for end, want := range map[kafka.Offset][]kafka.Offset{29: {2, 5, 27, 28}, 4: {2, 3}} {
			var got []kafka.Offset
			for next := kafka.Offset(0); next < end; {
				slice, err := fx.l.ReadForConsumer(next, 1<<20, end, true)
				must.OK(fx.t, err)
				data, _ := slice.ReadAll(nil)
				slice.Release()
				for b := range record.Batches(data) {
					got, next = append(got, b.BaseOffset()), b.NextOffset()
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("below %d a consumer gets the batches %v, want %v", end, got, want)
			}
		}
		fx.checkNoLeftovers()
		fx = fx.startOn(fx.mem)
	}
	fx.close()
}

// An empty batch keeps the timestamp of its removed records, but MaxTimestampOffset must ignore it.
func TestMaxTimestampOffsetIgnoresEmptyBatches(t *testing.T) {
	fx := newCompactionFixture(t)
	put := func(key string, timestamp int64) {
		b := record.NewBuilder(record.NewOptions(0))
		b.Append(timestamp, []byte(key), []byte("v"))
		fx.append(b.Build())
	}
	put("a", 900)
	put("a", 200)
	put("b", 100)
	fx.roll()
	commitAll(fx.l)
	must.OK(fx.t, fx.clean(1000, nil))
	for i, want := range []kafka.Offset{1, 1, 5} {
		put("c", 100*int64(i+1))
		if found, err := fx.l.MaxTimestampOffset(); err != nil || found.Offset != want {
			t.Errorf("%+v, %v; want offset %d", found, err, want)
		}
	}
	fx.close()
}

func TestBacklogRespectsTheCompactionLags(t *testing.T) {
	t.Parallel()
	// The segments have the timestamps 0 and 1000, 2000 and 3000, and 4000. The time is 5000.
	for _, test := range []struct {
		minLagMs, maxLagMs int64
		end                kafka.Offset
		delayMs            int64
		isRollDue          bool
	}{
		{0, math.MaxInt64, 4, 0, false},
		{2500, math.MaxInt64, 2, 0, false},
		{4500, math.MaxInt64, 0, 0, false},
		{0, 900, 4, 4100, true},
	} {
		fx := newLogFixture(t, withCompaction, func(c *config.Topic) {
			c.MinCompactionLagMs = test.minLagMs
			c.MaxCompactionLagMs = test.maxLagMs
		}).fill(2, 2, 1)
		fx.clock.t = time.UnixMilli(5000)
		for range 2 {
			b := must.Get(fx.Backlog())(t)
			got := []any{b.FirstUncleanableOffset, b.DelayMs, b.RollDue}
			wantEqual(t, fmt.Sprint(test), got, []any{test.end, test.delayMs, test.isRollDue})
			fx.restart()
		}
		fx.fail(faultfs.Open, "*0.*", syscall.EIO)
		_, err := fx.Backlog()
		wantEqual(t, "timestamps are read", err != nil, test.minLagMs > 0 || test.maxLagMs < math.MaxInt64)
	}
}

func TestCompactionReportsWhatItReadsAndWrites(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	for _, keys := range []string{"ab", "c", "ab"} {
		fx.put(0, keys)
	}
	fx.roll()
	commitAll(fx.l)
	before := fx.l.Size()
	var throttled, calls int
	o := CleanOptions{Memory: make([]byte, 1000), LoadFactor: 0.9, BufferSize: len(fx.all[0])}
	o.Throttle = func(size int) {
		throttled += size
		calls++
	}
	got := must.Get(fx.l.Clean(t.Context(), o))(t)
	got.BufferUsed = 0
	wantEqual(t, "the statistics", got,
		CleanStats{End: 5, BytesRead: before, BytesKept: fx.l.Size(), RecordsRead: 5, RecordsKept: 3})
	// The pass reads each batch twice. The last write follows the last call.
	if throttled <= 2*int(before) || calls < 4 {
		t.Errorf("%d calls have throttled %d bytes for a log of %d bytes", calls, throttled, before)
	}
	// Recovery must not need the removed records.
	recoveryPoints := must.Get(checkpoint.ReadOffsets(fx.mem, "/data/"+checkpoint.RecoveryPointFile))(t)
	wantEqual(t, "the recovery point", recoveryPoints[testPartition], 5)
	wantEqual(t, "the next pass", must.Get(fx.l.Clean(t.Context(), o))(t), CleanStats{From: 5, End: 5})
	fx.checkNoLeftovers()
}

func TestCompactionKeepsTheOffsetsAndAbortedTransactionsOfEachSegment(t *testing.T) {
	t.Parallel()
	fx := newCompactionFixture(t)
	changeConfig(fx.l, func(c *config.Topic) { c.SegmentBytes = 400 })
	fx.put(2, "a")
	fx.put(2, "b")
	fx.endTxn(2, false)
	fx.put(0, "c")
	fx.roll()
	fx.put(0, "cdefghijklmnopq")
	fx.roll()
	commitAll(fx.l)
	aborted := must.Get(fx.l.abortedTxns(0, math.MaxInt64))(t)
	must.OK(t, fx.clean(1000, nil))
	wantEqual(t, "the end of the first segment", fx.l.Segments()[0].NextOffset, 4)
	wantEqual(t, "aborted transactions", must.Get(fx.l.abortedTxns(0, math.MaxInt64))(t), aborted)
	wantEqual(t, "the producer snapshots", fx.l.producers.SnapshotOffsets(), offsetList{19})
	fx.check()
	fx.checkNoLeftovers()
}
