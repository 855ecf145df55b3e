package quorum

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/record"
)

// The test randomly appends, truncates, advances the start of the log and reopens it, and compares the entries that
// raft reads with an in-memory model.
func TestLogReturnsCorrectBatchForEachRaftIndex(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	fsys := newFormattedFS(t)
	q := open(t, smallSegments(testOptions(t, fsys)))
	voters := q.conf
	l := q.log
	model := []record.Batch{nil} // The expected record batch at each raft index.
	floor := logPosition{}
	epoch := kafka.LeaderEpoch(1)
	for step := range 2000 {
		switch p := random.IntN(100); {
		case p < 60:
			var batches []record.Batch
			offset := l.end.offset
			for range 1 + random.IntN(5) {
				o := record.NewOptions(offset)
				o.LeaderEpoch = epoch
				b := record.NewBuilder(o)
				for range 1 + random.IntN(4) {
					b.Append(int64(step), nil, fmt.Append(nil, step))
				}
				batches = append(batches, b.Build())
				offset = batches[len(batches)-1].NextOffset()
			}
			if err := l.append(t.Context(), batches); err != nil {
				t.Fatal(err)
			}
			for _, b := range batches {
				model = append(model, slices.Repeat([]record.Batch{b}, int(b.Count()))...)
			}
		case p < 70:
			if l.end.index() > l.floor.index() {
				from := model[l.end.index()-
					uint64(random.IntN(int(min(l.end.index()-l.floor.index(), 50))))].BaseOffset()
				if err := l.records.Checkpoint(); err != nil {
					t.Fatal(err)
				}
				fillDisk(t, fsys) // Truncation must work on a full disk.
				if err := l.truncate(from); err != nil {
					t.Fatal(err)
				}
				fsys.SetCapacity(1 << 40)
				model = model[:from+1]
			}
			epoch++
		case p < 75:
			l.recent = recentBatches{}
		case p < 80 && l.end != l.floor:
			b := model[l.end.index()-uint64(random.IntN(int(l.end.index()-l.floor.index())))]
			at := logPosition{offset: b.NextOffset(), epoch: b.LeaderEpoch()}
			l.raiseFloor(at)
			l.records.SetHighWatermark(at.offset)
			if err := l.records.DeleteBefore(at.offset); err != nil {
				t.Fatal(err)
			}
			floor = at
		case p < 82:
			if err := l.records.Close(); err != nil {
				t.Fatal(err)
			}
			var err error
			if l, err = openLog(l.options, floor.offset, floor, voters); err != nil {
				t.Fatal(err)
			}
		}
		if l.end.index() != uint64(len(model)-1) {
			t.Fatalf("step %d: the log ends at index %d, want %d", step, l.end.index(), len(model)-1)
		}
		if l.end.index() == l.floor.index() {
			continue
		}
		from := l.floor.index() + 1 + uint64(random.IntN(int(l.end.index()-l.floor.index())))
		to := from + 1 + uint64(random.IntN(int(l.end.index()+1-from)))
		got, err := (&raftStorage{log: l}).Entries(from, to, uint64(random.IntN(2000)))
		if err != nil {
			t.Fatalf("step %d: %v", step, err)
		}
		for i, e := range got {
			index := from + uint64(i)
			want := model[index]
			epoch, ok := l.epochOf(index)
			if e.GetIndex() != index || !ok || epoch != want.LeaderEpoch() || e.GetTerm() != uint64(epoch) {
				t.Fatalf("step %d: index %d of epoch %d, want %d of %d",
					step, e.GetIndex(), epoch, index, want.LeaderEpoch())
			}
			first := index == uint64(want.BaseOffset())+1
			if first == isFiller(e) || first && !bytes.Equal(e.GetData(), want) {
				t.Fatalf("step %d: index %d has %x, and is in %v", step, index, e.GetData(), want)
			}
		}
		if len(got) == 0 || uint64(len(got)) > to-from {
			t.Fatalf("step %d: read of [%d, %d) gave %d entries", step, from, to, len(got))
		}
	}
}
