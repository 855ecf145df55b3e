package planner

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// These are the names of the pseudo-columns.
const (
	rowTime      = "ROWTIME"
	rowPartition = "ROWPARTITION"
	rowOffset    = "ROWOFFSET"
	windowStart  = "WINDOWSTART"
	windowEnd    = "WINDOWEND"
)

func isWindowBound(name string) bool { return name == windowStart || name == windowEnd }

func isPseudoColumn(name string) bool {
	return name == rowTime || name == rowPartition || name == rowOffset || isWindowBound(name)
}

func indexOf(columns []catalog.Column, name string) int {
	return slices.IndexFunc(columns, func(c catalog.Column) bool { return c.Name == name })
}

func namesOf(columns []catalog.Column) []string {
	names := make([]string, len(columns))
	for i, c := range columns {
		names[i] = c.Name
	}
	return names
}

func unknownColumn(at syntax.Node, name string, known []string) error {
	hint := "DESCRIBE lists the columns of a stream or a table"
	// Only a quoted name can have lower-case letters.
	if ref, ok := at.(*syntax.ColumnRef); ok && ref.Table == "" && name != strings.ToUpper(name) {
		hint = "if this is a string, write it in single quotes"
	}
	return syntax.Errorf(at, "column %s does not exist", name).WithHint("%s", hint).Suggest(name, known)
}

// Columns returns the columns that definitions declare for a stream or a table.
func (p *Planner) Columns(kind catalog.Kind, definitions []syntax.ColumnDef) ([]catalog.Column, error) {
	s := &catalog.Source{Kind: kind}
	err := p.addColumns(s, definitions)
	return s.Columns, err
}

func (p *Planner) addColumns(s *catalog.Source, definitions []syntax.ColumnDef) error {
	for _, d := range definitions {
		t, err := expr.ResolveType(d.Type, p.namedType)
		if err != nil {
			return err
		}
		c := catalog.Column{Name: d.Name, Type: t, HeaderKey: d.HeaderKey}
		switch {
		case d.Constraint == syntax.Key && s.Kind == catalog.Table:
			return syntax.Errorf(d, "a table cannot have a KEY column").WithHint("write PRIMARY KEY")
		case d.Constraint == syntax.PrimaryKey && s.Kind == catalog.Stream:
			return syntax.Errorf(d, "a stream cannot have a PRIMARY KEY").WithHint("write KEY")
		case d.Constraint == syntax.Key || d.Constraint == syntax.PrimaryKey:
			c.Role = catalog.Key
		case d.Constraint != syntax.NoConstraint:
			c.Role = catalog.Header
		}
		if err := checkColumn(c, s.Columns); err != nil {
			return locate(err, d)
		}
		s.Columns = append(s.Columns, c)
	}
	return checkColumns(s.Columns)
}

func checkColumns(columns []catalog.Column) error {
	var all []types.Field
	for i, c := range columns {
		if err := checkColumn(c, columns[:i]); err != nil {
			return err
		}
		all = append(all, types.Field{Name: c.Name, Type: c.Type})
	}
	return expr.CheckTypeSize(types.Struct(all...))
}

// checkColumn returns an error if a column cannot be added to the earlier columns of a source.
func checkColumn(c catalog.Column, earlier []catalog.Column) error {
	switch {
	case len(earlier) == maxColumns:
		return types.ErrLimit.Errorf("a stream or a table can have at most %d columns", maxColumns)
	case isPseudoColumn(c.Name):
		return types.ErrInvalid.Errorf("the name %s is reserved for a pseudo-column", c.Name).
			WithHint("give the column another name, in a query with AS")
	case indexOf(earlier, c.Name) >= 0:
		return types.ErrInvalid.Errorf("two columns have the name %s", c.Name).
			WithHint("give one of them another name, in a query with AS")
	case c.Role == catalog.Key:
		return checkKeyType(c.Type)
	case c.Role == catalog.Header:
		return checkHeaderColumn(c, earlier)
	}
	return nil
}

func checkKeyType(t *types.Type) error {
	if t.Contains(types.MapKind) {
		return types.ErrInvalid.Errorf("a key cannot contain a MAP, because equal maps can have different encodings").
			WithHint("use a STRUCT, or an entry of the map")
	}
	return checkTyped(t)
}

func checkTyped(t *types.Type) error {
	if t.Contains(types.NullKind) {
		return types.ErrInvalid.Errorf("the type of NULL is unknown").
			WithHint("name the type, for example CAST(NULL AS STRING)")
	}
	return nil
}

func checkHeaderColumn(c catalog.Column, earlier []catalog.Column) error {
	want := types.Bytes
	if c.HeaderKey == "" {
		want = types.Array(types.Struct(
			types.Field{Name: "KEY", Type: types.String}, types.Field{Name: "VALUE", Type: types.Bytes}))
	}
	if !c.Type.Equal(want) {
		return types.ErrInvalid.Errorf("header column %s must have the type %s", c.Name, want)
	}
	for _, e := range earlier {
		if e.Role == catalog.Header && (e.HeaderKey == c.HeaderKey || e.HeaderKey == "" || c.HeaderKey == "") {
			return types.ErrInvalid.Errorf("columns %s and %s hold the same header", e.Name, c.Name).
				WithHint("declare either one HEADERS column, or one HEADER column for each key")
		}
	}
	return nil
}
