package leaderepoch

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/proptest"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/base/vfs/faultfs"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// cacheOf returns a Cache with the given pairs of epoch and start offset.
func cacheOf(pairs ...[2]int64) *Cache {
	c := New(memfs.New(), "/"+File)
	for _, p := range pairs {
		c.Assign(kafka.LeaderEpoch(p[0]), kafka.Offset(p[1]))
	}
	return c
}

func wantEntries(t *testing.T, c *Cache, pairs ...[2]int64) {
	t.Helper()
	got := [][2]int64{}
	for _, e := range c.Entries() {
		got = append(got, [2]int64{int64(e.Epoch), int64(e.StartOffset)})
	}
	if !slices.Equal(got, pairs) {
		t.Errorf("history %v, want %v", got, pairs)
	}
}

func TestCheckpointFileMatchesApacheKafka(t *testing.T) {
	golden, err := os.ReadFile("testdata/" + File) // Apache Kafka 4.4.0 wrote this leader-epoch-checkpoint file.
	must.OK(t, err)
	c := cacheOf([2]int64{0, 0}, [2]int64{3, 100}, [2]int64{4, 9000000000})
	must.OK(t, c.Flush())
	written, err := vfs.ReadFile(c.fsys, c.path)
	must.OK(t, err)
	if string(written) != string(golden) {
		t.Errorf("wrote %q, Apache Kafka %q", written, golden)
	}
	read, err := Open(c.fsys, c.path)
	must.OK(t, err)
	wantEntries(t, read, [2]int64{0, 0}, [2]int64{3, 100}, [2]int64{4, 9000000000})
}

func TestOpenParsesOrRejectsEpochCheckpoint(t *testing.T) {
	for name, test := range map[string]struct {
		text    string
		want    [][2]int64
		corrupt bool
	}{
		"empty":             {text: ""},
		"no entries":        {text: "0\n0\n"},
		"contradiction":     {text: "0\n3\n1 0\n2 50\n3 20\n", want: [][2]int64{{1, 0}, {3, 20}}},
		"negative epoch":    {text: "0\n1\n-1 0\n", corrupt: true},
		"three fields":      {text: "0\n1\n1 0 0\n", corrupt: true},
		"not a number":      {text: "0\n1\n1 x\n", corrupt: true},
		"wrong count":       {text: "0\n2\n1 0\n", corrupt: true},
		"epoch of 64 bits":  {text: "0\n1\n4294967296 0\n", corrupt: true},
		"offset of 64 bits": {text: "0\n1\n1 4294967296\n", want: [][2]int64{{1, 4294967296}}},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := memfs.New()
			must.OK(t, vfs.WriteFile(fsys, "/f", []byte(test.text)))
			c, err := Open(fsys, "/f")
			corrupt := (*checkpoint.CorruptError)(nil)
			if errors.As(err, &corrupt) != test.corrupt || err != nil && !test.corrupt {
				t.Fatal(err)
			}
			if err == nil {
				wantEntries(t, c, test.want...)
			}
		})
	}
	c, err := Open(memfs.New(), "/missing")
	must.OK(t, err)
	wantEntries(t, c)
}

// A node leads epoch 3 without appending any records, and then fetches more records of epoch 1 from a new leader. Epoch
// 3 must be removed, and epoch 1 must keep its original start offset.
func TestRemovingEmptyEpochKeepsStartOffsetOfPreviousEpoch(t *testing.T) {
	c := cacheOf([2]int64{0, 0}, [2]int64{1, 5}, [2]int64{3, 23})
	c.Assign(1, 23)
	wantEntries(t, c, [2]int64{0, 0}, [2]int64{1, 5})
}

func TestAssignAddsEpochAndRemovesConflictingEntries(t *testing.T) {
	c := cacheOf()
	for _, step := range []struct {
		epoch, start int64
		changed      bool
		want         [][2]int64
	}{
		{-1, 0, false, nil},
		{0, -1, false, nil},
		{2, 10, true, [][2]int64{{2, 10}}},
		{2, 10, false, [][2]int64{{2, 10}}},
		{2, 20, false, [][2]int64{{2, 10}}},
		{2, 5, true, [][2]int64{{2, 5}}},
		{3, 30, true, [][2]int64{{2, 5}, {3, 30}}},
		// Epoch 4 starts at the same offset as epoch 3, so it replaces that epoch, which has no records.
		{4, 30, true, [][2]int64{{2, 5}, {4, 30}}},
		{5, 40, true, [][2]int64{{2, 5}, {4, 30}, {5, 40}}},
		{3, 50, true, [][2]int64{{2, 5}, {3, 50}}}, // Assigning an epoch removes the entries with higher epochs.
		{7, 2, true, [][2]int64{{7, 2}}},           // Assigning an epoch removes the entries with later start offsets.
	} {
		if got := c.Assign(kafka.LeaderEpoch(step.epoch), kafka.Offset(step.start)); got != step.changed {
			t.Errorf("Assign(%d, %d) = %t", step.epoch, step.start, got)
		}
		wantEntries(t, c, step.want...)
	}
}

func TestEndOffsetForResolvesKnownAndUnknownEpochs(t *testing.T) {
	c := cacheOf([2]int64{2, 5}, [2]int64{4, 20}, [2]int64{7, 30})
	for _, test := range []struct{ requested, epoch, offset int64 }{
		{-1, -1, -1},
		{0, 0, 5},  // An epoch below all known epochs ends at the start offset of the oldest known epoch.
		{2, 2, 20}, // A known epoch ends where the next one starts.
		{3, 2, 20}, // An unknown epoch resolves to the next lower one (KIP-279).
		{4, 4, 30},
		{6, 4, 30},
		{7, 7, 99},  // The latest epoch ends at the log end offset.
		{8, -1, -1}, // An epoch above all known ones has no defined end offset.
	} {
		epoch, offset := c.EndOffsetFor(kafka.LeaderEpoch(test.requested), 99)
		if int64(epoch) != test.epoch || int64(offset) != test.offset {
			t.Errorf("EndOffsetFor(%d) = %d, %d, want %d, %d", test.requested, epoch, offset, test.epoch, test.offset)
		}
	}
	if epoch, offset := cacheOf().EndOffsetFor(0, 99); epoch != -1 || offset != -1 {
		t.Errorf("empty history: %d, %d", epoch, offset)
	}
}

func TestEpochForOffsetFindsCoveringEpoch(t *testing.T) {
	c := cacheOf([2]int64{2, 5}, [2]int64{4, 20})
	for offset, want := range map[kafka.Offset]kafka.LeaderEpoch{0: -1, 4: -1, 5: 2, 19: 2, 20: 4, 1000: 4} {
		if got, ok := c.EpochForOffset(offset); got != want || ok != (want >= 0) {
			t.Errorf("EpochForOffset(%d) = %d, %t", offset, got, ok)
		}
	}
}

func TestLatestReturnsHighestEpoch(t *testing.T) {
	if epoch, ok := cacheOf().Latest(); ok || epoch != kafka.NoLeaderEpoch {
		t.Errorf("empty: %d, %t", epoch, ok)
	}
	if e, ok := cacheOf([2]int64{2, 5}, [2]int64{4, 20}).LatestEntry(); !ok || e != (Entry{4, 20}) {
		t.Errorf("got %v, %t", e, ok)
	}
}

func TestTruncationRemovesEpochsOutsideOffsetRange(t *testing.T) {
	all := [][2]int64{{2, 5}, {4, 20}, {7, 30}}
	for _, test := range []struct {
		end  int64
		want [][2]int64
	}{{-1, all}, {0, nil}, {5, nil}, {6, all[:1]}, {20, all[:1]}, {21, all[:2]}, {30, all[:2]}, {31, all}} {
		c := cacheOf(all...)
		c.TruncateFromEnd(kafka.Offset(test.end))
		wantEntries(t, c, test.want...)
	}
	for _, test := range []struct {
		start int64
		want  [][2]int64
	}{
		{0, all},
		{4, all},
		{5, all},
		{6, [][2]int64{{2, 6}, {4, 20}, {7, 30}}},
		{19, [][2]int64{{2, 19}, {4, 20}, {7, 30}}},
		{20, [][2]int64{{4, 20}, {7, 30}}},
		{30, [][2]int64{{7, 30}}},
		{99, [][2]int64{{7, 99}}},
	} {
		c := cacheOf(all...)
		c.TruncateFromStart(kafka.Offset(test.start))
		wantEntries(t, c, test.want...)
	}
	c := cacheOf(all...)
	c.Clear()
	wantEntries(t, c)
}

func TestFlushWritesCheckpointOnlyIfEpochsChanged(t *testing.T) {
	fsys := faultfs.New(memfs.New())
	c := New(fsys, "/d/"+File)
	must.OK(t, fsys.MkdirAll("/d", 0o755))
	writes := func(flush func() error) int {
		t.Helper()
		before := fsys.Count(faultfs.Rename)
		must.OK(t, flush())
		return fsys.Count(faultfs.Rename) - before
	}
	upTo := func(o kafka.Offset) func() error { return func() error { return c.FlushUpTo(o) } }
	if writes(c.Flush) != 0 {
		t.Error("an empty history was written")
	}
	c.Assign(1, 0)
	if fsys.Count(faultfs.Write) != 0 {
		t.Error("Assign wrote to the disk")
	}
	if writes(upTo(0)) != 0 {
		t.Error("an epoch without records was written")
	}
	if writes(upTo(1)) != 1 || writes(upTo(9)) != 0 || writes(c.Flush) != 0 {
		t.Error("the first epoch with records must be written once")
	}
	c.Assign(1, 5)
	c.TruncateFromStart(0)
	c.TruncateFromEnd(9)
	if writes(c.Flush) != 0 {
		t.Error("nothing changed, but it was written")
	}
	c.Assign(2, 10)
	if writes(c.Flush) != 1 {
		t.Error("a new epoch was not written")
	}
	c.TruncateFromEnd(10)
	if writes(upTo(10)) != 0 {
		t.Error("a truncation that recovery would repeat was written")
	}
	if writes(upTo(20)) != 1 {
		t.Error("the file was not rewritten although it lists a truncated epoch below the log end offset")
	}
	must.OK(t, fsys.Rename("/d", "/e"))
	c.SetPath("/e/" + File)
	c.TruncateFromStart(3)
	if writes(c.Flush) != 1 {
		t.Error("a new start was not written")
	}
	c.Clear()
	if writes(c.Flush) != 1 {
		t.Error("the empty history was not written")
	}
	read, err := Open(fsys, "/e/"+File)
	must.OK(t, err)
	wantEntries(t, read)
}

func TestFailedFlushCanBeRetried(t *testing.T) {
	boom := errors.New("boom")
	for n := 1; ; n++ {
		fsys := faultfs.New(memfs.New())
		c := New(fsys, "/"+File)
		c.Assign(1, 0)
		must.OK(t, c.Flush())
		c.Assign(2, 10)
		fault := fsys.FailNth(n, boom)
		err := c.Flush()
		if fault.Hits() == 0 {
			must.OK(t, err)
			return
		}
		if !errors.Is(err, boom) {
			t.Fatalf("n = %d: %v", n, err)
		}
		must.OK(t, c.Flush())
		read, err := Open(fsys, c.path)
		must.OK(t, err)
		wantEntries(t, read, [2]int64{1, 0}, [2]int64{2, 10})
	}
}

// The test simulates a log with leader changes, truncations and crashes. The leader epoch cache is flushed before the
// recovery point advances. After a crash, the cache is truncated and the batches above the recovery point are replayed.
// The recovered cache must equal the original, except for epochs without records.
func TestCrashNeverLosesLeaderEpochHistory(t *testing.T) {
	proptest.Check(t, func(t *rapid.T) {
		fsys := memfs.New()
		c := New(fsys, "/"+File)
		var log []kafka.LeaderEpoch // log holds the leader epoch of each record.
		recoveryPoint, epoch := 0, kafka.LeaderEpoch(0)
		t.Repeat(map[string]func(*rapid.T){
			"lead": func(t *rapid.T) {
				epoch += kafka.LeaderEpoch(rapid.IntRange(1, 2).Draw(t, "step"))
				c.Assign(epoch, kafka.Offset(len(log)))
			},
			"append": func(t *rapid.T) {
				c.Assign(epoch, kafka.Offset(len(log)))
				for range rapid.IntRange(1, 3).Draw(t, "records") {
					log = append(log, epoch)
				}
			},
			"truncate": func(t *rapid.T) {
				log = log[:rapid.IntRange(0, len(log)).Draw(t, "end")]
				c.TruncateFromEnd(kafka.Offset(len(log)))
				recoveryPoint = min(recoveryPoint, len(log))
			},
			"flush": func(t *rapid.T) {
				if err := c.FlushUpTo(kafka.Offset(len(log))); err != nil {
					t.Fatal(err)
				}
				recoveryPoint = len(log)
			},
			"crash": func(t *rapid.T) {
				seed := rapid.Uint64().Draw(t, "seed")
				fsys = fsys.CrashClone(memfs.CrashOptions{Seed: seed, KeepPercent: 50, TearPercent: 50})
				reopened, err := Open(fsys, "/"+File)
				if err != nil {
					t.Fatal(err)
				}
				reopened.TruncateFromStart(0)
				reopened.TruncateFromEnd(kafka.Offset(len(log)))
				for o := recoveryPoint; o < len(log); o++ {
					reopened.Assign(log[o], kafka.Offset(o))
				}
				c.TruncateFromEnd(kafka.Offset(len(log)))
				if !reflect.DeepEqual(c.Entries(), reopened.Entries()) && len(c.Entries())+len(reopened.Entries()) > 0 {
					t.Fatalf("history %v, before the crash %v", reopened.Entries(), c.Entries())
				}
				c = reopened
			},
			"": func(t *rapid.T) {
				for o, want := range log {
					if got, ok := c.EpochForOffset(kafka.Offset(o)); got != want || !ok {
						t.Fatalf("epoch of offset %d is %d, %t, want %d", o, got, ok, want)
					}
				}
			},
		})
	})
}

func TestCacheWithOneEpochAllocatesLittle(t *testing.T) {
	fsys, path := vfs.FS(memfs.New()), "/"+File
	got := testing.AllocsPerRun(100, func() {
		c := New(fsys, path)
		c.Assign(1, 0)
	})
	if got > 2 {
		t.Errorf("%v allocations for a partition with one epoch", got)
	}
}

func FuzzOpen(f *testing.F) {
	f.Add([]byte("0\n3\n0 0\n3 100\n4 9000000000\n"))
	f.Add([]byte("0\n2\n1 5\n2 3\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		fsys := memfs.New()
		must.OK(t, vfs.WriteFile(fsys, "/f", data))
		c, err := Open(fsys, "/f")
		if err != nil {
			if !strings.Contains(err.Error(), "corrupt") {
				t.Fatal(err)
			}
			return
		}
		entries := c.Entries()
		for i := 1; i < len(entries); i++ {
			if entries[i-1].Epoch >= entries[i].Epoch || entries[i-1].StartOffset >= entries[i].StartOffset {
				t.Fatal(fmt.Sprint("not monotonic: ", entries))
			}
		}
	})
}

func TestFloatingEpochAlwaysBeginsAtTheLogEnd(t *testing.T) {
	c := cacheOf([2]int64{2, 0}, [2]int64{20, 10})
	c.Observe(5, 10)
	wantEntries(t, c, [2]int64{2, 0}, [2]int64{20, 10})

	c.SetFloating(20)
	c.Observe(5, 10)
	c.Observe(4, 12)
	wantEntries(t, c, [2]int64{2, 0}, [2]int64{5, 10})
	for requested, want := range map[kafka.LeaderEpoch]Entry{
		2: {2, 10}, 5: {5, 15}, 6: {5, 15}, 19: {5, 15}, 20: {20, 15}, 21: {kafka.NoLeaderEpoch, UndefinedOffset},
	} {
		if epoch, end := c.EndOffsetFor(requested, 15); (Entry{epoch, end}) != want {
			t.Errorf("epoch %d ends as epoch %d at %d, want %v", requested, epoch, end, want)
		}
	}

	c.SetFloating(0)
	if epoch, _ := c.EndOffsetFor(20, 15); epoch != kafka.NoLeaderEpoch {
		t.Errorf("the epoch 20 is still known as %d", epoch)
	}
}

func TestFloatingEpochSkipsEpochsWithoutRecords(t *testing.T) {
	for name, test := range map[string]struct {
		cache           *Cache
		requested, want kafka.LeaderEpoch
	}{
		"the last epoch has no records": {cacheOf([2]int64{2, 0}, [2]int64{5, 10}), 7, 2},
		"no epoch has records":          {cacheOf([2]int64{5, 10}), 7, 7},
		"no history":                    {cacheOf(), 0, 0},
	} {
		test.cache.SetFloating(20)
		if epoch, end := test.cache.EndOffsetFor(test.requested, 10); epoch != test.want || end != 10 {
			t.Errorf("%s: got epoch %d with the end offset %d, want %d and 10", name, epoch, end, test.want)
		}
	}
}

func TestObserveIgnoresUnknownAndRepeatedEpochs(t *testing.T) {
	c := cacheOf()
	c.Observe(kafka.NoLeaderEpoch, 0)
	c.Observe(1, UndefinedOffset)
	wantEntries(t, c)
	c.Observe(0, 0)
	c.Observe(3, 10)
	c.Observe(3, 5)
	c.SetFloating(3)
	c.Observe(3, 5)
	wantEntries(t, c, [2]int64{0, 0}, [2]int64{3, 10})
}

func TestNeedsFlushIgnoresEpochsWithoutRecords(t *testing.T) {
	c := cacheOf()
	c.Clear()
	if c.NeedsFlush(11) {
		t.Error("an unchanged history needs a flush")
	}
	c.Assign(1, 10)
	if c.NeedsFlush(10) || !c.NeedsFlush(11) {
		t.Error("the history must need a flush exactly if the epoch has a record")
	}
}

func TestFlushTogetherSyncsOnceAndRenamesNothingAfterAFailure(t *testing.T) {
	// FlushTogether takes no file lock, so the first round has no failure.
	for _, failing := range []faultfs.Kind{faultfs.Lock, faultfs.Write, faultfs.SyncVolume, faultfs.Rename} {
		fsys := faultfs.New(memfs.New())
		disk := must.Get(vfs.OpenDisk(fsys, "/"))(t)
		all := map[*Cache]kafka.Offset{}
		for logEndOffset := range kafka.Offset(3) {
			c := New(fsys, fmt.Sprint("/", logEndOffset))
			c.Assign(1, 0)
			all[c] = logEndOffset
		}
		fault := fsys.FailNth(1, os.ErrPermission, failing)
		err := FlushTogether(disk, all)
		failed := fault.Hits() > 0
		if errors.Is(err, os.ErrPermission) != failed {
			t.Errorf("failure of %v: got %v", failing, err)
		}
		for c, logEndOffset := range all {
			hasRecords := logEndOffset > 0
			saved := must.Get(Open(fsys, c.path))(t).Entries()
			wantSaved := hasRecords && !failed
			wantDirty := hasRecords && failed
			if dirty := c.NeedsFlush(logEndOffset); (len(saved) > 0) != wantSaved || dirty != wantDirty {
				t.Errorf("failure of %v: %s has %v, NeedsFlush = %t", failing, c.path, saved, dirty)
			}
		}
		if !failed {
			must.OK(t, FlushTogether(disk, all))
			if n := fsys.Count(faultfs.SyncVolume, faultfs.Sync); n != 1 {
				t.Errorf("got %d syncs, want 1", n)
			}
		}
	}
}

func TestBetweenReturnsTheEpochsThatHaveRecordsInTheRange(t *testing.T) {
	history := []Entry{{1, 5}, {2, 10}, {3, 20}, {4, 20}, {5, 30}}
	for _, test := range []struct {
		start, end kafka.Offset
		want       []Entry
	}{
		{0, 10, []Entry{{1, 0}}},
		{10, 30, []Entry{{2, 10}, {4, 20}}},
		{25, 31, []Entry{{4, 25}, {5, 30}}},
	} {
		if got := Between(history, test.start, test.end); !slices.Equal(got, test.want) {
			t.Errorf("[%d, %d): got %v, want %v", test.start, test.end, got, test.want)
		}
	}
}
