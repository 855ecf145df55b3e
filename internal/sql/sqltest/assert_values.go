package sqltest

import (
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/format"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// row holds some or all columns of a record.
type row struct {
	columns     []catalog.Column
	values      []any
	isTombstone bool
}

// assertValues compares the next record of a source with the columns that the statement lists.
func (e *execution) assertValues(s *syntax.AssertValues) error {
	source, err := e.box.Source(s.Source.Name)
	if err != nil {
		return err
	}
	want, err := e.expectedRow(source, s)
	if err != nil {
		return err
	}
	got, err := e.nextRow(source)
	if err != nil {
		return err
	}
	n := e.asserted[source.Name]
	if got == nil {
		return &Failure{
			Message: fmt.Sprintf("%s has no row %d", source.Name, n+1), Details: []string{"expected: " + want.String()},
		}
	}
	got = got.project(want.columns)
	if got.isTombstone != want.isTombstone || types.Compare(got.values, want.values) != 0 {
		return mismatch(fmt.Sprintf("row %d of %s differs", n, source.Name), want.String(), got.String())
	}
	return nil
}

func mismatch(message, want, got string) error {
	return &Failure{Message: message, Details: []string{"expected: " + want, "actual:   " + got}}
}

func (e *execution) assertNoMoreRows(name string) error {
	source, err := e.box.Source(identifier(name))
	if err != nil {
		return err
	}
	got, err := e.nextRow(source)
	if got == nil {
		return err
	}
	return &Failure{
		Message: fmt.Sprintf("row %d of %s is unexpected", e.asserted[source.Name], source.Name),
		Details: []string{"actual: " + got.String()},
	}
}

// identifier returns the name that a word with or without quotes stands for.
func identifier(word string) string {
	parsed, _ := syntax.ParseExpr(word) // The caller reports an invalid word as an unknown name.
	if ref, ok := parsed.(*syntax.ColumnRef); ok {
		return ref.Name
	}
	return strings.ToUpper(word)
}

func (e *execution) expectedRow(source *catalog.Source, s *syntax.AssertValues) (*row, error) {
	columns, err := listedColumns(source, s)
	if err != nil {
		return nil, err
	}
	if len(columns) != len(s.Values) {
		return nil, syntax.Errorf(s, "the assertion has %d values for %d columns", len(s.Values), len(columns))
	}
	want := &row{columns: columns, values: make([]any, len(columns)), isTombstone: s.Tombstone}
	for i, c := range columns {
		if want.values[i], err = e.box.Planner.Evaluate(s.Values[i], c.Type, e.box.Now()); err != nil {
			return nil, err
		}
	}
	return want, nil
}

// listedColumns returns the columns of an assertion. The default is the key columns followed by the value columns.
func listedColumns(source *catalog.Source, s *syntax.AssertValues) (listed []catalog.Column, _ error) {
	if len(s.Columns) == 0 {
		fields := source.Fields(catalog.Key)
		if !s.Tombstone {
			fields = append(fields, source.Fields(catalog.Value)...)
		}
		for _, f := range fields {
			listed = append(listed, catalog.Column{Name: f.Name, Type: f.Type})
		}
	}
	all := columnsOf(source)
	for _, name := range s.Columns {
		i := slices.Index(namesOf(all), name.Name)
		if i < 0 {
			return nil, syntax.Errorf(name, "%s has no column %s", source.Name, name.Name).
				Suggest(name.Name, namesOf(all))
		}
		listed = append(listed, all[i])
	}
	return listed, nil
}

// columnsOf returns the columns of a source, followed by ROWTIME and the bounds of any window.
func columnsOf(source *catalog.Source) []catalog.Column {
	columns := append(slices.Clip(source.Columns), catalog.Column{Name: "ROWTIME", Type: types.Bigint})
	if source.Window == nil {
		return columns
	}
	return append(columns,
		catalog.Column{Name: "WINDOWSTART", Type: types.Bigint}, catalog.Column{Name: "WINDOWEND", Type: types.Bigint})
}

func namesOf(columns []catalog.Column) (names []string) {
	for _, c := range columns {
		names = append(names, c.Name)
	}
	return names
}

// nextRow consumes the next record of a source. It returns nil if there is none.
func (e *execution) nextRow(source *catalog.Source) (*row, error) {
	records := e.box.Records(source.Topic)[e.asserted[source.Name]:]
	decoder, err := format.NewDecoder(source, e.box.Planner.Registry, nil)
	if err != nil || len(records) == 0 {
		return nil, err
	}
	e.asserted[source.Name]++
	values := make([]any, len(source.Columns))
	meta, err := decoder.Decode(records[0], values)
	if err != nil {
		return nil, err
	}
	columns := columnsOf(source)
	values = append(values, meta.Timestamp, meta.WindowStart, meta.WindowEnd)
	return &row{columns: columns, values: values[:len(columns)], isTombstone: !meta.HasValue}, nil
}

func (r *row) project(columns []catalog.Column) *row {
	projected, names := &row{columns: columns, isTombstone: r.isTombstone}, namesOf(r.columns)
	for _, c := range columns {
		projected.values = append(projected.values, r.values[slices.Index(names, c.Name)])
	}
	return projected
}

func (r *row) String() string {
	var items []string
	for i, c := range r.columns {
		text := types.Text(c.Type, r.values[i])
		switch value := r.values[i].(type) {
		case nil:
			text = "NULL"
		case string:
			text = syntax.QuoteString(value)
		}
		items = append(items, c.Name+"="+text)
	}
	if r.isTombstone {
		return "tombstone with " + strings.Join(items, ", ")
	}
	return strings.Join(items, ", ")
}
