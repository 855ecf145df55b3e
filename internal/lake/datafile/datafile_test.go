package datafile

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/apache/iceberg-go"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/tableconfig"
	"moldau.dev/moldau/internal/lake/columns"
	"moldau.dev/moldau/internal/lake/table"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/schema/row"
)

var fields = []row.Field{{Name: "n", Type: &row.Type{Kind: row.Int64}}, {Name: "key", Type: &row.Type{Kind: row.Bytes}}}

func newTarget(t testing.TB, store *memstore.Store, partitionBy ...tableconfig.PartitionField) Target {
	schema := iceberg.NewSchema(0, must.Get(columns.Evolve(nil, 0, fields))(t).Columns...)
	spec, _ := columns.ResolveSpec(partitionBy, schema, nil, iceberg.PartitionDataIDStart-1)
	tbl := &table.Table{Dir: table.DirectoryOf(store, "t", kafka.UUID{1})}
	return Target{Dir: tbl.Dir, Draft: tbl.NewDraft(), Layout: must.Get(NewLayout(schema))(t), Spec: &spec}
}

// write writes the rows 0 to n-1 with 4 KiB of random data each. Each key begins with the row's number.
func write(t *testing.T, target Target, n int64) ([]iceberg.DataFile, error) {
	output, encoder := must.Get(NewFanOut(t.Context(), target))(t), target.Layout.NewEncoder(fields)
	defer output.Abort()
	var r Row
	for i := range n {
		key := make([]byte, 4<<10)
		must.Get(rand.Read(key))(t)
		binary.BigEndian.PutUint64(key, uint64(i))
		must.OK(t, encoder.Encode(&r, []any{i, key}))
		if err := output.Write(&r); err != nil {
			return nil, err
		}
	}
	return output.Flush()
}

func open(t *testing.T, target Target, f iceberg.DataFile) Reader {
	return must.Get(Open(t.Context(), target.Dir,
		&table.File{URL: f.FilePath(), Size: f.FileSizeBytes(), Rows: f.Count()}))(t)
}

func TestFanOutPutsEachRowIntoItsPartition(t *testing.T) {
	const rows, width = 12_000, 300 // The rows exceed maxPendingSize, and their partitions exceed maxOpenFiles.
	target := newTarget(t, memstore.New(), tableconfig.PartitionField{Column: "n", Transform: "truncate[300]"})
	seen := map[int64]bool{}
	for _, f := range must.Get(write(t, target, rows))(t) {
		must.Get(0, open(t, target, f).VisitKeys("key", func(key []byte) bool {
			n := int64(binary.BigEndian.Uint64(key))
			if seen[n] || f.Partition()[iceberg.PartitionDataIDStart] != n-n%width {
				t.Fatalf("row %d is in the partition %v, and was seen before: %v", n, f.Partition(), seen[n])
			}
			seen[n] = true
			return true
		}))(t)
	}
	if len(seen) != rows {
		t.Errorf("got %d rows, want %d", len(seen), rows)
	}
}

func TestCopyOfSeveralRowGroupsHasRightBounds(t *testing.T) {
	target := newTarget(t, memstore.New())
	reader, writer := open(t, target, must.Get(write(t, target, 6000))(t)[0]), NewWriter(t.Context(), target)
	keep := func(key []byte) bool { return binary.BigEndian.Uint64(key) >= 10 }
	must.OK(t, reader.CopyTo(writer, &Filter{Column: "key", Keep: keep}, func() error { return nil }))
	f := must.Get(writer.Close())(t)[0]
	lower, upper := binary.LittleEndian.Uint64(
		f.LowerBoundValues()[1],
	), binary.LittleEndian.Uint64(
		f.UpperBoundValues()[1],
	)
	if groups := len(
		open(t, target, f).(*fileReader).file.RowGroups(),
	); groups != 2 || f.Count() != 5990 || lower != 10 ||
		upper != 5999 {
		t.Errorf("got %d rows from %d to %d in %d row groups", f.Count(), lower, upper, groups)
	}
}

func TestFailuresOfStoreAreReported(t *testing.T) {
	store := memstore.New()
	target := newTarget(t, store)
	reader := open(t, target, must.Get(write(t, target, 1000))(t)[0])
	store.SetFaults(memstore.Faults{Inject: memstore.Always(memstore.BreakRead)})
	if err := reader.VisitKeys("key", func([]byte) bool { return true }); err == nil {
		t.Error("a broken read has succeeded")
	}
	for _, fault := range []memstore.Fault{memstore.FailBefore, memstore.FailAfter} {
		store.SetFaults(memstore.Faults{Inject: memstore.Always(fault)})
		if _, err := write(t, target, 1000); !errors.Is(err, memstore.ErrInjected) {
			t.Errorf("fault %d: got %v, want the injected error", fault, err)
		}
	}
}
