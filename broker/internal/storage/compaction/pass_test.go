package compaction

import (
	"slices"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/queueheader"
	"moldau.dev/moldau/internal/kafka/record"
)

// compact runs a Pass over all batches, and returns their retained offsets.
func compact(t *testing.T, o Options, batches ...record.Batch) (retained []kafka.Offset) {
	t.Helper()
	o.FirstUncleanableOffset = batches[len(batches)-1].NextOffset()
	o.Memory = make([]byte, 1000)
	o.LoadFactor = 0.9
	p := NewPass(o)
	for _, b := range batches {
		must.Get(p.Index(b))(t)
	}
	for _, b := range batches {
		if kept := must.Get(p.Filter(b))(t); kept != nil {
			retained = append(retained, kept.BaseOffset())
		}
	}
	return retained
}

func batchOf(o record.Options, key, value []byte, headers ...record.Header) record.Batch {
	b := record.NewBuilder(o)
	b.Append(0, key, value, headers...)
	return b.Build()
}

func TestReceiptDeletesOnlyTheDeliveredRecord(t *testing.T) {
	message := func(offset kafka.Offset, key []byte) record.Batch {
		return batchOf(record.NewOptions(offset), key, []byte("v"))
	}
	receipt := func(offset kafka.Offset, key []byte, delivered string) record.Batch {
		header := record.Header{Key: queueheader.Receipt, Value: []byte(delivered)}
		return batchOf(record.NewOptions(offset), key, nil, header)
	}
	a := []byte("a")
	b := []byte("b")
	got := compact(t, Options{HasReceipts: true},
		message(0, []byte("undelivered")), message(1, a), message(2, b), message(3, nil), message(4, nil),
		message(5, b), receipt(6, a, "1"), receipt(7, b, "2"), receipt(8, nil, "4"))
	if want := []kafka.Offset{0, 3, 5, 6, 7, 8}; !slices.Equal(got, want) {
		t.Errorf("got the offsets %v, want %v", got, want)
	}
}

func TestExpiredTombstoneIsRemovedOnlyBelowDeletesEnd(t *testing.T) {
	tombstone := func(offset kafka.Offset) record.Batch {
		o := record.NewOptions(offset)
		o.HasDeleteHorizon = true
		return batchOf(o, []byte{byte(offset)}, nil)
	}
	got := compact(t, Options{FirstDirtyOffset: 2, DeletesEnd: 1}, tombstone(0), tombstone(1))
	if !slices.Equal(got, []kafka.Offset{1}) {
		t.Errorf("got the offsets %v, want only 1", got)
	}
}

func TestOtherControlBatchesAreRetainedUnlessTheyAreEmpty(t *testing.T) {
	o := record.NewOptions(0)
	o.Control = true
	other := batchOf(o, record.ControlLeaderChange.Key(), nil)
	o.BaseOffset = 1
	empty := record.NewBuilder(o)
	empty.SetLastOffset(1)
	if got := compact(t, Options{}, other, empty.Build()); !slices.Equal(got, []kafka.Offset{0}) {
		t.Errorf("got the offsets %v, want only 0", got)
	}
}

func TestMemoryForIsEnoughForADistinctKeyAtEachOffset(t *testing.T) {
	for _, keys := range []int{1, 3, 100} {
		for _, loadFactor := range []float64{0.1, 0.9} {
			memory := make([]byte, MemoryFor(int64(keys), 1<<20, loadFactor))
			p := NewPass(Options{FirstUncleanableOffset: kafka.Offset(keys), Memory: memory, LoadFactor: loadFactor})
			for i := range keys {
				must.Get(p.Index(batchOf(record.NewOptions(kafka.Offset(i)), []byte{byte(i)}, nil)))(t)
			}
			if p.End() != kafka.Offset(keys) || p.BufferUsed() != 16*keys {
				t.Errorf("%d keys at the load factor %v: the pass ends at %d and uses %d bytes",
					keys, loadFactor, p.End(), p.BufferUsed())
			}
		}
	}
}
