package task_test

import (
	"encoding/binary"
	"testing"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/streams/memstore"
	"moldau.dev/moldau/internal/streams/task"
)

func TestScanHoldsOnlyAFewPagesOfALargeStore(t *testing.T) {
	const partitions, rows, rowSize = 64, 8000, 4 << 10
	builder := task.NewBuilder("app")
	store := builder.GlobalTable("rows", "rows", plain)
	stores, numbers := map[int32]memstore.Store{}, []int32{}
	for partition := range int32(partitions) {
		stores[partition], numbers = memstore.New(), append(numbers, partition)
	}
	for i := range uint32(rows) {
		change := task.Change{Key: binary.BigEndian.AppendUint32(nil, i), Value: make([]byte, rowSize)}
		must.OK(t, store.Layout.Restore(stores[int32(i%partitions)], change))
	}
	read, yielded := 0, 0
	readPage := func(partition int32, r task.PageRequest) (task.Page, error) {
		page, err := store.ReadPage(stores[partition], r)
		read += len(page.Rows)
		return page, err
	}
	for row, err := range task.MergePages(task.Span{}, numbers, readPage) {
		must.OK(t, err)
		if held := (read - yielded) * rowSize; held > 4<<20+partitions*rowSize || yielded == 0 && read > partitions {
			t.Fatalf("the scan holds %d bytes at row %d", held, yielded)
		}
		if key := binary.BigEndian.Uint32(row.Key); int(key) != yielded {
			t.Fatalf("row %d has the key %d", yielded, key)
		}
		yielded++
	}
	if yielded != rows {
		t.Errorf("got %d rows, want %d", yielded, rows)
	}
}
