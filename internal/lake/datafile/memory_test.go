package datafile

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/apache/iceberg-go"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/lake/columns"
	"moldau.dev/moldau/internal/objstore/memstore"
	"moldau.dev/moldau/internal/schema/row"
)

func targetFor(t testing.TB, fields []row.Field) Target {
	target := newTarget(t, memstore.New())
	target.Layout = must.Get(NewLayout(iceberg.NewSchema(0, must.Get(columns.Evolve(nil, 0, fields))(t).Columns...)))(t)
	return target
}

func liveMemory() int64 {
	runtime.GC()
	runtime.GC() // The second cycle empties the pools.
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// Each row is large, compresses well, and uses another column, so that anything that a column retains adds up.
func TestMemoryDoesNotGrowWithLargeRows(t *testing.T) {
	const rows, size, limit = 48, 1 << 20, 24 << 20
	defer func(old int) { maxGroupData = old }(maxGroupData)
	maxGroupData = 2 * size
	text := &row.Type{Kind: row.String}
	for _, c := range []struct {
		typ   *row.Type
		value any
	}{
		{text, strings.Repeat("a", size)},
		{&row.Type{Kind: row.Bytes}, make([]byte, size)},
		{&row.Type{Kind: row.List, Elem: text}, make([]any, size/valueSize)},
	} {
		fields := make([]row.Field, rows)
		for i := range fields {
			fields[i] = row.Field{Name: fmt.Sprint("c", i), Type: c.typ}
		}
		before, calls := liveMemory(), 0
		check := func() error {
			calls++
			if calls%8 == 1 {
				if used := liveMemory() - before; used > limit {
					t.Fatalf("%v: %d MiB are in use at check %d", c.typ, used>>20, calls)
				}
			}
			return nil
		}
		target := targetFor(t, fields)
		output, encoder := must.Get(NewFanOut(t.Context(), target))(t), target.Layout.NewEncoder(fields)
		var r Row
		for i := range rows {
			values := make([]any, rows)
			values[i] = c.value
			must.OK(t, encoder.Encode(&r, values))
			must.OK(t, output.Write(&r))
			must.OK(t, check())
		}
		writer := NewWriter(t.Context(), target)
		must.OK(t, open(t, target, must.Get(output.Flush())(t)[0]).CopyTo(writer, nil, check))
		if copied := must.Get(writer.Close())(t)[0].Count(); copied != rows || calls != 2*rows {
			t.Errorf("%v: copied %d rows in %d steps, want one step for each of %d", c.typ, copied, calls-rows, rows)
		}
	}
}

func TestOnlyShortStringsAreBounds(t *testing.T) {
	fields := []row.Field{{Name: "s", Type: &row.Type{Kind: row.String}}}
	long := strings.Repeat("c", maxBoundSize+1)
	for want, values := range map[string][]any{"a d": {"b", nil, "d", long, "a"}, "b b": {"b"}, " ": {"a", long}} {
		target := targetFor(t, fields)
		output, encoder := must.Get(NewFanOut(t.Context(), target))(t), target.Layout.NewEncoder(fields)
		var r Row
		for _, v := range values {
			must.OK(t, encoder.Encode(&r, []any{v}))
			must.OK(t, output.Write(&r))
		}
		f := must.Get(output.Flush())(t)[0]
		if got := fmt.Sprintf("%s %s", f.LowerBoundValues()[1], f.UpperBoundValues()[1]); got != want {
			t.Errorf("%q: got the bounds %q, want %q", values, got, want)
		}
	}
}
