package pgcatalog

import (
	"context"
	"slices"
	"strings"
	"sync"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/types"
)

// definition defines a system catalog.
type definition struct {
	name string
	oid  int64
	// columns lists the columns as name:type, or as name for the type text. The default of a number is 0, that of a
	// bool is false, and that of any other type is NULL.
	columns string
	// rows passes each row to add. It is nil for an empty catalog.
	rows func(c *Catalog, add func(record))
}

// record holds the values of a row that differ from the defaults.
type record map[string]any

// table is a parsed definition.
type table struct {
	class
	defaults []any
	indexes  map[string]int
	rows     func(c *Catalog, add func(record))
}

var systemTables = sync.OnceValue(func() []*table {
	var tables []*table
	for _, d := range slices.Concat(relationCatalogs(), serverCatalogs(), emptyCatalogs()) {
		tables = append(tables, newTable(systemSchema, d))
	}
	for _, d := range informationViews() {
		tables = append(tables, newTable(informationSchema, d))
	}
	return tables
})

func newTable(schema string, d definition) *table {
	t := &table{class: class{oid: d.oid, schema: schema, name: d.name}, indexes: map[string]int{}, rows: d.rows}
	zeros := map[types.Kind]any{
		types.BooleanKind: false, types.IntegerKind: int32(0), types.BigintKind: int64(0), types.DoubleKind: 0.0,
	}
	for i, field := range strings.Fields(d.columns) {
		name, typeName, hasType := strings.Cut(field, ":")
		columnType := types.String
		if elem, isArray := strings.CutSuffix(typeName, "[]"); isArray {
			columnType = typeByName(elem).array().SQLType()
		} else if hasType {
			columnType = typeByName(typeName).SQLType()
		}
		t.columns = append(t.columns, catalog.Column{Name: name, Type: columnType})
		t.defaults = append(t.defaults, zeros[columnType.Kind])
		t.indexes[name] = i
	}
	return t
}

// relation is a table with the rows of one Catalog.
type relation struct {
	table   *table
	catalog *Catalog
}

func (r relation) Columns() []catalog.Column { return r.table.columns }

func (r relation) Scan(_ context.Context, yield func([]any) error) (err error) {
	if r.table.rows == nil {
		return nil
	}
	r.table.rows(r.catalog, func(values record) {
		if err != nil {
			return
		}
		row := slices.Clone(r.table.defaults)
		for name, value := range values {
			index, ok := r.table.indexes[name]
			invariant.Assert(ok, "a row of a system catalog has an unknown column")
			row[index] = value
		}
		err = yield(row)
	})
	return err
}

// forClasses returns a function for definition.rows that calls rows with each class.
func forClasses(rows func(c *class, add func(record))) func(*Catalog, func(record)) {
	return func(c *Catalog, add func(record)) {
		for _, class := range c.classes {
			rows(class, add)
		}
	}
}

// forPrimaryKeys is like forClasses for the classes that have a primary key.
func forPrimaryKeys(rows func(c *class, add func(record))) func(*Catalog, func(record)) {
	return forClasses(func(c *class, add func(record)) {
		if c.hasPrimaryKey() {
			rows(c, add)
		}
	})
}
