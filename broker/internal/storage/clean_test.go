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

	"moldau.dev/moldau/broker/internal/storage/compaction"
	"moldau.dev/moldau/broker/internal/storage/segment"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/compress"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/record"
)

// table is a compacted log and its model: every batch that was ever appended.
type table struct {
	t     rapid.TB
	mem   *memfs.FS
	fs    *faultfs.FS
	m     *Manager
	l     *Log
	all   []record.Batch
	epoch kafka.LeaderEpoch
	codec compress.Codec
	// cleanable is the offset from which on no cleaning was allowed to change anything.
	cleanable kafka.Offset
}

func newTable(t rapid.TB) *table {
	return (&table{t: t}).on(memfs.New())
}

// on starts a node, for which the same model holds.
func (w table) on(mem *memfs.FS) *table {
	c := topicConfig(700)
	c.Cleanup, c.IndexIntervalBytes, c.MaxCompactionLagMs = config.Cleanup{Compact: true}, 100, math.MaxInt64
	w.mem, w.fs = mem, faultfs.New(mem)
	w.fs.SetHook(dawdle)
	var err error
	w.m, err = Open(context.Background(), testOptions(w.fs, c, "/data", "/other"))
	w.must(err)
	if w.l, _ = w.m.Log(testPartition); w.l == nil {
		w.l, err = w.m.Create(testPartition, kafka.NewUUID(), kafka.UUID{})
		w.must(err)
	}
	w.must(w.l.Offline())
	return &w
}

// dawdle lets the flusher and the test overtake each other at any operation of the disk.
func dawdle(faultfs.Op) {
	for range rand.IntN(2) * rand.IntN(16) {
		runtime.Gosched()
	}
}

func (w *table) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *table) close() { w.must(w.m.Close(context.Background(), 1)) }

// put appends a record for each letter, a tombstone for a capital. Producers from 2 on are transactional.
func (w *table) put(id kafka.ProducerID, keys string) {
	o := record.NewOptions(0)
	if o.Codec = w.codec; id > 0 {
		o.ProducerID, o.ProducerEpoch, o.BaseSequence, o.Transactional = id, 0, int32(w.l.LogEndOffset()), id >= 2
	}
	b := record.NewBuilder(o)
	for i, key := range []byte(keys) {
		value := fmt.Append(nil, len(w.all))
		if key < 'a' {
			value = nil
		}
		b.Append(w.m.env.nowMs()+int64(i), bytes.ToLower([]byte{key}), value, record.Header{Key: "h", Value: value})
	}
	w.append(b.Build())
}

func (w *table) end(id kafka.ProducerID, commit bool) {
	w.append(record.NewEndTxnBatch(record.EndTxnMarker{Commit: commit}, w.m.env.nowMs(), id, 0))
}

func (w *table) append(b record.Batch) {
	b.SetBaseOffset(w.l.LogEndOffset())
	b.SetLeaderEpoch(w.epoch)
	_, err := w.l.AppendAsFollower(b, w.epoch)
	w.must(err)
	w.all = append(slices.Clip(w.all), b)
}

func (w *table) roll() {
	w.must(w.l.Roll())
	w.l.dir.flusher.wait()
}

func (w *table) clean(memory int, meanwhile func(int)) error {
	w.cleanable = max(w.cleanable, min(w.l.LastStableOffset(), w.l.active().BaseOffset()))
	_, err := w.l.Clean(context.Background(), CleanOptions{Memory: make([]byte, memory), LoadFactor: 0.9, BufferSize: 150, Throttle: meanwhile})
	return err
}

// dirty has two groups of segments, with transactions across them and tombstones that are due.
func (w *table) dirty() *table {
	for round := range 3 {
		w.put(0, "abcd"[round:])
		w.put(2, "ax")
		w.roll()
		w.put(3, "by")
		w.put(1, "Cz")
		w.end(2, false)
		w.roll()
		w.end(3, true)
		w.epoch++
		if commitAll(w.l); round == 0 {
			w.must(w.clean(1000, nil))
		}
	}
	w.must(w.l.Flush(context.Background(), w.l.LogEndOffset()))
	w.l.dir.flusher.wait()
	return w
}

func (w *table) read() (all []record.Batch) {
	for next, end := w.l.LogStartOffset(), w.l.LogEndOffset(); next < end; next = all[len(all)-1].NextOffset() {
		slice, err := w.l.Read(next, 1, math.MaxInt64, true)
		w.must(err)
		b, err := slice.ReadAll(nil)
		slice.Release()
		w.must(errors.Join(err, record.Batch(b).Check()))
		all = append(all, b)
	}
	return all
}

// view is what batches tell a reader, or a new replica.
type view struct {
	records map[kafka.Offset]string
	// latest is the committed value of each key; aborted are base offsets of batches.
	latest    map[string]string
	aborted   map[kafka.Offset]bool
	open      map[kafka.ProducerID]kafka.Offset
	sequences map[kafka.ProducerID]int32
	epochs    map[kafka.LeaderEpoch]kafka.Offset
}

func viewOf(batches []record.Batch) view {
	v := view{map[kafka.Offset]string{}, map[string]string{}, map[kafka.Offset]bool{}, map[kafka.ProducerID]kafka.Offset{}, map[kafka.ProducerID]int32{}, map[kafka.LeaderEpoch]kafka.Offset{}}
	commits := map[kafka.ProducerID]bool{}
	for _, b := range slices.Backward(batches) {
		id, values := b.ProducerID(), map[string]string{}
		v.epochs[b.LeaderEpoch()] = b.BaseOffset()
		for r := range b.Records(1 << 20) {
			v.records[b.Offset(&r)], values[string(r.Key)] = fmt.Sprintf("%d %q %q %v %d", b.Timestamp(&r), r.Key, r.Value, r.Headers, id), string(r.Value)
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

func (w *table) check() {
	w.t.Helper()
	batches := w.read()
	want, got := viewOf(w.all), viewOf(batches)
	if want, got := fmt.Sprint(want.latest, want.open, want.sequences, want.epochs), fmt.Sprint(got.latest, got.open, got.sequences, got.epochs); got != want {
		w.t.Fatalf("values, open transactions, sequences and leader epochs are\n%s, want\n%s", got, want)
	}
	var index []segment.AbortedTxn
	for _, s := range w.l.list() {
		var err error
		index, _, err = s.Aborted(index, 0, math.MaxInt64)
		w.must(err)
	}
	seen := map[string]bool{}
	for _, b := range batches {
		if want.aborted[b.BaseOffset()] != slices.ContainsFunc(index, func(t segment.AbortedTxn) bool {
			return t.ProducerID == b.ProducerID() && t.FirstOffset <= b.BaseOffset() && b.BaseOffset() < t.LastOffset
		}) && b.Count() > 0 {
			w.t.Fatalf("the transaction index %v is wrong about %v", index, b)
		}
		for r := range b.Records(1 << 20) {
			if offset := b.Offset(&r); got.records[offset] != want.records[offset] || offset < w.l.FirstDirtyOffset() && seen[string(r.Key)] {
				w.t.Fatalf("offset %d has changed, or its key is there twice below %d", offset, w.l.FirstDirtyOffset())
			}
			seen[string(r.Key)] = !b.IsControl()
		}
	}
	for i := 1; i <= len(w.all) && w.all[len(w.all)-i].BaseOffset() >= w.cleanable; i++ {
		if b := w.all[len(w.all)-i]; !bytes.Equal(b, batches[len(batches)-i]) {
			w.t.Fatalf("%v was uncleanable", b)
		}
	}
	for _, p := range w.l.producers.Active() {
		if first, open := want.open[p.ProducerID]; open != (p.CurrentTxnFirstOffset >= 0) || open && first != p.CurrentTxnFirstOffset || max(p.LastSequence, 0) != want.sequences[p.ProducerID] {
			w.t.Fatalf("the state of a producer is %+v", p)
		}
	}
}

// checkTidy wants nothing in transit, and no file open once the node has stopped.
func (w *table) checkTidy() {
	w.t.Helper()
	if _, unfinished, err := listFolder(w.m.env, w.l.Dir()); unfinished || err != nil {
		w.t.Fatalf("files are left in transit: %v", err)
	}
	if w.close(); w.m.OpenFiles() > 0 {
		w.t.Fatalf("%d files are left open", w.m.OpenFiles())
	}
}

// cutModel follows a log that has lost its end.
func (w *table) cutModel() {
	w.all = slices.DeleteFunc(slices.Clone(w.all), func(b record.Batch) bool { return b.BaseOffset() >= w.l.LogEndOffset() })
}

func TestCleaningAgreesWithItsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newTable(t)
		defer func() { w.close() }()
		t.Repeat(map[string]func(*rapid.T){
			"": func(*rapid.T) { w.check() },
			"put": func(t *rapid.T) {
				w.codec = rapid.SampledFrom([]compress.Codec{compress.None, compress.Snappy}).Draw(t, "codec")
				for range 4 {
					w.put(kafka.ProducerID(rapid.IntRange(0, 3).Draw(t, "producer")), rapid.StringMatching("[a-fA-C]{1,5}").Draw(t, "keys"))
				}
			},
			"end": func(t *rapid.T) {
				w.end(2, rapid.Bool().Draw(t, "commit"))
				w.end(3, rapid.Bool().Draw(t, "commit"))
			},
			"roll": func(*rapid.T) { w.roll() },
			"clean": func(t *rapid.T) {
				if i := len(w.all) - rapid.IntRange(1, 3).Draw(t, "uncommitted"); i >= 0 {
					w.l.SetHighWatermark(w.all[i].NextOffset())
				}
				for range 2 {
					w.must(w.clean(rapid.IntRange(compaction.MinMemory, 200).Draw(t, "memory"), nil))
				}
			},
			"new leader": func(*rapid.T) {
				w.epoch++
				w.must(w.l.TruncateTo(w.l.HighWatermark()))
				w.cutModel()
			},
			"power failure": func(t *rapid.T) {
				if w.l.dir.flusher.wait(); rapid.Bool().Draw(t, "checkpoint") {
					w.l.dir.checkpointCleaned()
				}
				high := w.l.HighWatermark()
				w = w.on(w.mem.CrashClone(memfs.CrashOptions{Seed: rapid.Uint64().Draw(t, "seed"), KeepPercent: 50}))
				w.l.SetHighWatermark(high)
				w.cutModel()
			},
		})
	})
}

// crashes gives what power failures before each change of a disk may leave.
func crashes(mem *memfs.FS, fs *faultfs.FS, keep []int, do func()) (left []*memfs.FS) {
	var mu sync.Mutex
	fs.SetHook(func(op faultfs.Op) {
		mu.Lock()
		defer mu.Unlock()
		for i := 0; op.Kind.Changes() && i < len(keep); i++ {
			left = append(left, mem.CrashClone(memfs.CrashOptions{Seed: uint64(len(left)), KeepPercent: keep[i], TearPercent: 100 - keep[i]}))
		}
	})
	defer fs.SetHook(nil)
	do()
	return left
}

func TestPowerFailsAtEveryStepOfACleaningAndOfItsRecovery(t *testing.T) {
	w := newTable(t).dirty()
	before, tried := w.l.Size(), 0
	for _, first := range crashes(w.mem, w.fs, []int{50, 100}, func() { w.must(w.clean(1000, nil)) }) {
		fs := faultfs.New(first)
		for _, second := range crashes(first, fs, []int{60}, func() { w.must(finishSwaps(&logDir{disk: vfs.NewDisk(fs)}, w.l.Dir())) }) {
			after := w.on(second)
			after.check()
			after.checkTidy()
			tried++
		}
	}
	if w.check(); w.l.Size() >= before || tried < 500 {
		t.Errorf("%d bytes of %d are left, after %d crashes", w.l.Size(), before, tried)
	}
	t.Log(tried, "crashes")
	w.checkTidy()
}

func TestEveryOperationOfACleaningFails(t *testing.T) {
	for _, cause := range []error{syscall.ENOSPC, syscall.EMFILE, syscall.EIO} {
		for n, hit := 0, true; hit; n++ {
			w := newTable(t).dirty()
			fault := faultfs.Fault{Skip: n, Err: cause, Times: 1}
			if vfs.Heals(cause) {
				fault.Kinds, fault.Times = healing(cause), 0
			}
			injected := w.fs.Inject(fault)
			err := w.clean(1000, nil)
			hit = injected.Hits() > 0
			injected.Remove()
			crashed := w.on(w.mem.CrashClone(memfs.CrashOptions{Seed: uint64(n), KeepPercent: 70}))
			crashed.check()
			crashed.checkTidy()
			if !vfs.Heals(cause) {
				w.m.Close(t.Context(), 1)
				continue
			}
			if err != nil && !vfs.Heals(err) {
				t.Fatalf("%v at operation %d: %v", cause, n, err)
			}
			w.check()
			w.must(w.clean(1000, nil))
			w.check()
			w.checkTidy()
		}
	}
}

// Each comes at every moment at which the cleaner holds no lock.
func TestWhatMeetsACleaning(t *testing.T) {
	for name, meet := range map[string]func(*table){
		"truncation": func(w *table) { w.must(w.l.TruncateTo(4)) },
		"begin anew": func(w *table) { w.must(w.l.TruncateFullyAndStartAt(0)); w.put(0, "n") },
		"policy":     func(w *table) { changeConfig(w.l, func(c *config.Topic) { c.Cleanup.Compact = false }) },
		"retention": func(w *table) {
			w.must(w.l.IncrementLogStartOffset(w.l.active().BaseOffset()))
			_, err := w.l.DeleteOldSegments(time.Now())
			w.must(err)
		},
		"deletion": func(w *table) {
			w.must(w.m.Delete(testPartition))
			w.m.removeDoomed()
			w.l = mustCreate(t, w.m, testPartition)
			w.put(0, "n")
		},
		"move": func(w *table) {
			f := mustMove(t, w.m, map[string]string{"/data": "/other", "/other": "/data"}[w.l.LogDir()])
			w.must(f.Promote(t.Context()))
			w.l = f.Log()
			w.check()
		},
	} {
		for n := 1; ; n++ {
			w, steps := newTable(t).dirty(), 0
			var want []record.Batch
			err := w.clean(1000, func(int) {
				if steps++; steps == n {
					meet(w)
					want = w.read()
				}
			})
			if w.checkTidy(); steps < n {
				break
			}
			w = w.on(w.mem)
			if got := w.read(); !errors.Is(err, ErrCleaningAborted) || !bytes.Equal(slices.Concat(got...), slices.Concat(want...)) {
				t.Fatalf("%s at step %d: %v; the log has\n%v, want\n%v", name, n, err, got, want)
			}
			w.close()
		}
	}
}

func TestReadersGoOnWhileSegmentsAreSwapped(t *testing.T) {
	w := newTable(t).dirty()
	held, err := w.l.Read(0, 1<<20, w.l.LogEndOffset(), true)
	w.must(err)
	before, _ := held.ReadAll(nil)
	ctx, stop := context.WithCancel(t.Context())
	var readers sync.WaitGroup
	readers.Go(func() {
		for ctx.Err() == nil {
			w.m.env.handles.CloseAll()
			w.read()
			_, err := w.l.OffsetForTimestamp(1)
			w.must(err)
		}
	})
	for range 100 {
		w.put(0, "abC")
		w.roll()
		commitAll(w.l)
		w.must(w.clean(1000, nil))
	}
	stop()
	readers.Wait()
	if after, err := held.ReadAll(nil); err != nil || !bytes.Equal(after, before) {
		t.Errorf("a range that was held has changed: %v", err)
	}
	held.Release()
	w.check()
	w.checkTidy()
}

// The checkpoint must not vouch for records that take the place of cleaned ones.
func TestCleanedRecordsAreTruncatedOrDeleted(t *testing.T) {
	for offset := kafka.Offset(-1); offset < 25; offset++ {
		w := newTable(t).dirty()
		w.must(w.clean(1000, nil))
		w.close()
		if w = w.on(w.mem); w.l.FirstDirtyOffset() != w.l.active().BaseOffset() {
			t.Fatalf("the first dirty offset is %d after a restart", w.l.FirstDirtyOffset())
		}
		if offset < 0 {
			w.must(w.m.Delete(testPartition))
			w.l = mustCreate(t, w.m, testPartition)
		} else {
			w.must(w.l.TruncateTo(offset))
			w.on(w.mem.CrashClone(memfs.CrashOptions{})).close() // A gap at its end is no damage.
		}
		w.put(0, strings.Repeat("n", 40))
		mustSync(t, w.l)
		if w = w.on(w.mem.CrashClone(memfs.CrashOptions{KeepPercent: 100})); w.l.FirstDirtyOffset() > max(offset, 0) {
			t.Errorf("the first dirty offset is %d after a truncation to %d", w.l.FirstDirtyOffset(), offset)
		}
		w.close()
	}
}

// A leader that does not know it is deposed takes a transaction for hanging that its successor has committed.
func TestAbortThatIsNotCommittedDecidesNothing(t *testing.T) {
	for name, forget := range map[string]func(*table) *table{
		"restart":    func(w *table) *table { w.close(); return w.on(w.mem) },
		"truncation": func(w *table) *table { w.must(w.l.TruncateTo(3)); return w },
		"crash": func(w *table) *table {
			defer w.close()
			w.must(w.l.dir.writeRecoveryPoints())
			return w.on(w.mem.CrashClone(memfs.CrashOptions{KeepPercent: 100}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTable(t)
			w.put(0, "a")
			w.put(2, "a")
			w.roll()
			commitAll(w.l)
			w.end(2, false)
			w.roll()
			w.put(0, "b")
			mustSync(t, w.l)
			w = forget(w)
			if w.l.SetHighWatermark(2); w.l.LastStableOffset() != 1 {
				t.Errorf("the last stable offset is %d, want 1", w.l.LastStableOffset())
			}
			w.must(w.clean(1000, nil))
			w.must(w.l.TruncateTo(2))
			w.cutModel()
			w.end(2, true)
			if commitAll(w.l); w.l.LastStableOffset() != 3 {
				t.Errorf("the last stable offset is %d after the commit, want 3", w.l.LastStableOffset())
			}
			w.check()
			w.checkTidy()
		})
	}
}

func TestDamageIsNotCleanedAway(t *testing.T) {
	for _, position := range []int{7, 16, 70} { // The offset, the magic, a record.
		w := newTable(t).dirty()
		path := w.l.list()[0].Path()
		data, _ := vfs.ReadFile(w.mem, path)
		data[position] ^= 3
		w.must(vfs.WriteFile(w.mem, path, data))
		err := w.clean(1000, nil)
		after, _ := vfs.ReadFile(w.mem, path)
		if _, corrupt := errors.AsType[*segment.CorruptError](err); !corrupt || !bytes.Equal(after, data) {
			t.Errorf("byte %d: %v", position, err)
		}
		w.checkTidy()
	}
}

func TestOnlySegmentsThatChangeAreWritten(t *testing.T) {
	w := newTable(t)
	for _, keys := range []string{"abcdef", "ghijkk"} {
		for _, key := range keys {
			w.put(0, string(key))
		}
		w.roll()
	}
	commitAll(w.l)
	before := w.l.list()
	w.must(w.clean(1000, nil))
	if after := w.l.list(); after[0] != before[0] || after[1] == before[1] {
		t.Error("the first segment was written, or the second was not")
	}
	w.check()
	w.checkTidy()
}

// Apache Kafka's cleaner leaves an empty file of a segment of which nothing stays.
func TestEmptyFirstSegmentKeepsOffsetsValid(t *testing.T) {
	w := newTable(t)
	for range 3 {
		w.put(0, "a")
		w.roll()
	}
	commitAll(w.l)
	w.close()
	for _, suffix := range []string{segment.LogSuffix, segment.TimeIndexSuffix} {
		w.must(vfs.WriteFile(w.mem, w.l.path.Join(segment.FileName(0, suffix)), nil))
	}
	w = w.on(w.mem)
	if w.must(w.clean(1000, nil)); w.l.LogStartOffset() != 0 || w.l.NumSegments() != 2 {
		t.Errorf("%v has %d segments", w.l, w.l.NumSegments())
	}
	w.checkTidy()
}

func TestConsumersGetPlaceholdersOnlyAtTheEnd(t *testing.T) {
	w := newTable(t)
	for _, key := range "aabaacaaaaaaaaaaaaaaaaaaaaaad" {
		w.epoch++
		w.put(0, string(key))
	}
	w.roll()
	commitAll(w.l)
	w.must(w.clean(1000, nil))
	for range 2 {
		for end, want := range map[kafka.Offset][]kafka.Offset{29: {2, 5, 27, 28}, 4: {2, 3}} {
			var got []kafka.Offset
			for next := kafka.Offset(0); next < end; {
				slice, err := w.l.ReadForConsumer(next, 1<<20, end, true)
				w.must(err)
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
		w.checkTidy()
		w = w.on(w.mem)
	}
	w.close()
}

// A batch that has lost its records keeps their timestamp.
func TestLargestTimestampIsThatOfARecord(t *testing.T) {
	w := newTable(t)
	put := func(key string, timestamp int64) {
		b := record.NewBuilder(record.NewOptions(0))
		b.Append(timestamp, []byte(key), []byte("v"))
		w.append(b.Build())
	}
	put("a", 900)
	put("a", 200)
	put("b", 100)
	w.roll()
	commitAll(w.l)
	w.must(w.clean(1000, nil))
	for i, want := range []kafka.Offset{1, 1, 5} {
		put("c", 100*int64(i+1))
		if found, err := w.l.MaxTimestampOffset(); err != nil || found.Offset != want {
			t.Errorf("%+v, %v; want offset %d", found, err, want)
		}
	}
	w.close()
}
