package lake

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"moldau.dev/moldau/internal/base/bubble"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/testtier"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/lake/table"
	"moldau.dev/moldau/internal/objstore/memstore"
)

// TestTableMatchesLogDespiteFaults runs three writers that all believe that they lead every partition. They are killed
// at random, and the store fails, loses responses, and pauses them for longer than the snapshot retention. Every
// snapshot must have exactly the rows of the records below its offsets.
func TestTableMatchesLogDespiteFaults(t *testing.T) {
	testtier.RequireFull(t)
	for seed := range uint64(12) {
		mode := []tableconfig.Mode{tableconfig.Append, tableconfig.Upsert}[seed%2]
		t.Run(fmt.Sprint(mode, seed), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				s := &simulation{fixture: newFixture(t, mode, 2), random: rand.New(rand.NewPCG(seed, 0))}
				s.run()
			})
		})
	}
}

type simulation struct {
	*fixture
	randomMu sync.Mutex
	random   *rand.Rand
	// history holds the committed records in the order in which they were produced.
	history []produced
	writers sync.WaitGroup
}

type produced struct {
	partition  int32
	offset     kafka.Offset
	key, value []byte
}

func (s *simulation) intN(n int) int {
	s.randomMu.Lock()
	defer s.randomMu.Unlock()
	return s.random.IntN(n)
}

// isWriter marks the contexts of the writers. Only their requests to the store fail.
type isWriter struct{}

func (s *simulation) startWriter() context.CancelFunc {
	ctx, kill := context.WithCancel(context.WithValue(s.t.Context(), isWriter{}, true))
	w := s.newWriter()
	// These limits lead to minor, major and incomplete merges.
	w.limits = limits{smallSize: 6000, tinySize: 3000, mergeSize: int64(8000 << s.intN(5)), mergeFiles: 20, keys: 150}
	s.writers.Go(func() { w.Run(ctx) })
	return kill
}

func (s *simulation) run() {
	s.store.SetHook(func(ctx context.Context, _ memstore.Op, _ memstore.Phase) {
		delay := time.Duration(s.intN(4)) * time.Millisecond
		if s.intN(1500) == 0 {
			delay = 8 * s.settings.SnapshotRetention
		}
		if ctx.Value(isWriter{}) != nil {
			_ = pause.For(ctx, delay)
		}
	})
	kills := []context.CancelFunc{s.startWriter(), s.startWriter(), s.startWriter()}
	for step := range 120 {
		s.injectFaults()
		s.produceRandomly(step)
		time.Sleep(time.Duration(s.intN(1500)) * time.Millisecond)
		if i := s.intN(40); i < len(kills) {
			kills[i]()
			kills[i] = s.startWriter()
		}
		if step%10 == 9 {
			s.store.SetFaults(memstore.Faults{})
			s.check(s.load())
		}
	}
	s.store.SetHook(nil)
	time.Sleep(16 * s.settings.SnapshotRetention)
	for _, kill := range kills {
		kill()
	}
	s.writers.Wait()
	s.checkSettled()
}

func (s *simulation) injectFaults() {
	s.store.SetFaults(memstore.Faults{Inject: func(memstore.Op) memstore.Fault {
		faults := []memstore.Fault{memstore.FailBefore, memstore.FailAfter, memstore.BreakRead}
		if i := s.intN(300); i < len(faults) {
			return faults[i]
		}
		return memstore.None
	}})
}

func (s *simulation) produceRandomly(step int) {
	if step%40 == 20 { // Change the partition spec.
		s.mu.Lock()
		s.settings.PartitionBy = []tableconfig.PartitionField{
			{Column: "value", Transform: fmt.Sprintf("bucket[%d]", step/40+1)},
		}
		s.mu.Unlock()
	}
	partition, how := s.intN(len(s.logs)), outcome(s.intN(3))
	var records []record.Record
	for i := range 1 + s.intN(20) {
		r := record.Record{Key: fmt.Append(nil, partition, "/", s.intN(200)), Value: fmt.Append(nil, step, "/", i)}
		switch n := s.intN(10); {
		case n == 0:
			r.Value = nil
		case n == 1 && step > 50: // Add a column.
			r.Value = append(r.Value, 0xff)
		}
		records = append(records, r)
	}
	first := s.produce(partition, how, records...)
	for i, r := range records {
		if how != aborted {
			s.history = append(s.history, produced{int32(partition), first + kafka.Offset(i), r.Key, r.Value})
		}
	}
}

// check compares a version of the table with the records below its offsets.
func (s *simulation) check(current *table.Table) {
	want, records := map[string]string{}, int64(0)
	for _, p := range s.history {
		if p.offset >= current.Checkpoint.Offsets[p.partition] {
			continue
		}
		records++
		identity := fmt.Sprintf("%d@%d", p.partition, p.offset)
		text := identity + "=" + string(p.value)
		if s.settings.Mode == tableconfig.Upsert {
			identity = string(p.key)
		}
		want[identity] = text
		if p.value == nil && s.settings.Mode == tableconfig.Upsert {
			delete(want, identity)
		}
	}
	var got []string
	for _, r := range s.rows(current) {
		got = append(got, r["kafka.partition"]+"@"+r["kafka.offset"]+"="+r[valueColumn]+r[bytesColumn])
	}
	slices.Sort(got)
	if diff := cmp.Diff(slices.Sorted(maps.Values(want)), got); diff != "" {
		s.t.Errorf("snapshot %d (-want +got):\n%s", current.LastSequenceNumber, diff)
	}
	offsets := current.Checkpoint.Offsets
	if skipped := int64(offsets[0]+offsets[1]) - records; current.Checkpoint.SkippedOffsets != skipped {
		s.t.Errorf("got %d skipped offsets, want %d", current.Checkpoint.SkippedOffsets, skipped)
	}
}

// checkSettled checks that an idle table is complete, merged and free of garbage.
func (s *simulation) checkSettled() {
	current := s.load()
	s.check(current)
	for i, l := range s.logs {
		if got := current.Checkpoint.Offsets[int32(i)]; got != l.end {
			s.t.Errorf("partition %d is at offset %d, want %d", i, got, l.end)
		}
	}
	stored, size := int64(len(s.keys(".parquet"))), int64(0)
	for _, f := range must.Get(current.Inventory(s.t.Context(), func() {}))(s.t).Files {
		size += f.Size
	}
	snapshot := current.Current()
	live := snapshot.Count(table.TotalDataFiles)
	// The files of the writers that lost the very last commits stay until the table changes again.
	if snapshot.Count(table.TotalDeleteFiles) > 0 || live > 30 || stored > 3*live+20 || len(current.Snapshots) > 4 ||
		snapshot.Count(table.TotalSize) != size {
		s.t.Errorf("got %d snapshots, %d Parquet files in the store, %d live bytes and the summary %v",
			len(current.Snapshots), stored, size, snapshot.Summary)
	}
}

// TestFoldingKeepsRows checks the table after each merge of a large table with few updates. That leads to minor folds,
// and to major folds that need several merges.
func TestFoldingKeepsRows(t *testing.T) {
	s := &simulation{fixture: newFixture(t, tableconfig.Upsert, 2), random: rand.New(rand.NewPCG(1, 0))}
	s.settings.PartitionBy = []tableconfig.PartitionField{{Column: "kafka.key", Transform: "bucket[3]"}}
	s.settings.SnapshotRetention = time.Hour
	for key := range 200 {
		r := record.Record{Key: fmt.Append(nil, 0, "/", key)}
		for range 100 {
			r.Value = fmt.Append(r.Value, s.intN(math.MaxInt))
		}
		s.history = append(s.history, produced{0, s.produce(0, plain, r), r.Key, r.Value})
	}
	s.mustIngest()
	m := &maintainer{task: s.newTask()}
	m.task.limits = limits{smallSize: 1000, mergeSize: 100_000, mergeFiles: 20, keys: 60}
	must.Get(m.task.load(t.Context()))(t)
	for step := range 14 {
		s.produceRandomly(step)
		s.mustIngest()
		for more := true; more; {
			more = must.Get(m.maintain(t.Context()))(t)
			s.check(s.load())
		}
	}
}
