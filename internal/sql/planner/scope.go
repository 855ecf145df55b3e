package planner

import (
	"slices"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// scope resolves the column names of a query to the slots of its rows.
//
// All rows before the aggregation or the projection have one layout. It starts with the columns of each input in turn.
// The pseudo-columns and the computed values that the query uses follow. A row of one input leaves the slots of the
// others nil, so a join only copies slots, and each expression is compiled once.
type scope struct {
	inputs []*input
	byName map[string][]*column
	// width is the number of slots.
	width int
	// base holds the options of all expressions.
	base expr.Scope
}

// input is a source in the FROM clause.
type input struct {
	*catalog.Source
	alias string
	// columns has the source's columns in consecutive slots.
	columns, pseudoColumns []*column
}

// column is a column or a pseudo-column that an expression can refer to.
type column struct {
	catalog.Column
	// input is nil for the generated key of a join.
	input *input
	// slot is noSlot until a pseudo-column is used.
	slot   int
	isUsed bool
}

const noSlot = -1

func (s *scope) addInput(source *catalog.Source, alias string) {
	in := &input{Source: source, alias: alias}
	for _, c := range source.Columns {
		in.columns = append(in.columns, s.addColumn(in, c, s.newSlot()))
	}
	for _, name := range []string{rowTime, rowPartition, rowOffset, windowStart, windowEnd} {
		c := catalog.Column{Name: name, Type: types.Bigint}
		if name == rowPartition {
			c.Type = types.Integer
		}
		if source.Window != nil || !isWindowBound(name) {
			in.pseudoColumns = append(in.pseudoColumns, s.addColumn(in, c, noSlot))
		}
	}
	s.inputs = append(s.inputs, in)
}

func (s *scope) addColumn(in *input, definition catalog.Column, slot int) *column {
	c := &column{Column: definition, input: in, slot: slot}
	s.byName[c.Name] = append(s.byName[c.Name], c)
	return c
}

func (s *scope) newSlot() int {
	s.width++
	return s.width - 1
}

// reserve assigns a slot to a column, unless it has one.
func (s *scope) reserve(c *column) {
	if c.slot == noSlot {
		c.slot = s.newSlot()
	}
}

// usedNames returns the names that a generated name must avoid.
func (s *scope) usedNames() *catalog.Namer {
	names := new(catalog.Namer)
	for name := range s.byName {
		names.Reserve(name)
	}
	return names
}

func (s *scope) findInput(at syntax.Node, alias string) (*input, error) {
	var aliases []string
	for _, in := range s.inputs {
		if in.alias == alias {
			return in, nil
		}
		aliases = append(aliases, in.alias)
	}
	err := syntax.Errorf(at, "the FROM clause has no stream or table with the name or alias %s", alias)
	if len(s.byName[alias]) > 0 {
		return nil, err.WithHint("to read a field of a STRUCT, write -> instead of the dot")
	}
	return nil, err.Suggest(alias, aliases)
}

// columnOf returns the column that an expression names, or nil if it does not name exactly one.
func (s *scope) columnOf(e syntax.Expr) *column {
	ref, ok := e.(*syntax.ColumnRef)
	if !ok {
		return nil
	}
	candidates := s.byName[ref.Name]
	for _, c := range candidates {
		if ref.Table == "" && len(candidates) == 1 || c.input != nil && c.input.alias == ref.Table {
			return c
		}
	}
	return nil
}

// unresolved returns the reason why columnOf finds no column.
func (s *scope) unresolved(ref *syntax.ColumnRef) error {
	inputs := s.inputs
	if ref.Table != "" {
		in, err := s.findInput(ref, ref.Table)
		if err != nil {
			return err
		}
		inputs = []*input{in}
	} else if found := s.byName[ref.Name]; len(found) > 1 {
		return syntax.Errorf(ref, "column %s is ambiguous", ref.Name).
			WithHint("write %s or %s", syntax.Format(found[0].ref(ref)), syntax.Format(found[1].ref(ref)))
	}
	if isWindowBound(ref.Name) {
		return misplacedWindowBound(ref)
	}
	known := []string{rowTime, rowPartition, rowOffset}
	for _, in := range inputs {
		known = append(known, namesOf(in.Columns)...)
	}
	return unknownColumn(ref, ref.Name, known)
}

func misplacedWindowBound(ref *syntax.ColumnRef) error {
	return syntax.Errorf(ref, "%s is not available here", ref.Name).
		WithHint("use it with a windowed source, or outside aggregates in the SELECT list of a query with WINDOW")
}

// canonical returns an expression with qualified column names, for comparisons with syntax.Equal.
func (s *scope) canonical(e syntax.Expr) syntax.Expr {
	return syntax.Rewrite(e, func(e syntax.Expr) syntax.Expr {
		if c := s.columnOf(e); c != nil {
			return c.ref(e)
		}
		return nil
	})
}

// indexIn returns the index of an expression in a list of canonical expressions, or -1.
func (s *scope) indexIn(list []syntax.Expr, e syntax.Expr) int {
	e = s.canonical(e)
	return slices.IndexFunc(list, func(other syntax.Expr) bool { return syntax.Equal(e, other) })
}

// resolving returns the options for expressions whose names the given function resolves.
func (s *scope) resolving(resolve func(syntax.Expr) (expr.Compiled, bool, error)) *expr.Scope {
	options := s.base
	options.Resolve = resolve
	return &options
}

// resolve compiles a reference to a column of the input row.
func (s *scope) resolve(e syntax.Expr) (expr.Compiled, bool, error) {
	ref, ok := e.(*syntax.ColumnRef)
	if !ok {
		return expr.Compiled{}, false, nil
	}
	c := s.columnOf(ref)
	if c == nil {
		return expr.Compiled{}, true, s.unresolved(ref)
	}
	s.reserve(c)
	c.isUsed = true
	return expr.Column(c.Type, c.slot), true, nil
}

// recording returns the options for expressions over the input row, and adds the columns that they read to used.
func (s *scope) recording(used *[]*column) *expr.Scope {
	return s.resolving(func(e syntax.Expr) (expr.Compiled, bool, error) {
		if c := s.columnOf(e); c != nil && !slices.Contains(*used, c) {
			*used = append(*used, c)
		}
		return s.resolve(e)
	})
}

// ref returns the canonical expression for the column.
func (c *column) ref(at syntax.Node) *syntax.ColumnRef {
	ref := &syntax.ColumnRef{Pos: at.Position(), Name: c.Name}
	if c.input != nil {
		ref.Table = c.input.alias
	}
	return ref
}

// prefixedName returns the name of the column in the result of a join.
func (c *column) prefixedName() string {
	if c.input == nil {
		return c.Name
	}
	return c.input.alias + "_" + c.Name
}

func (in *input) keyColumns() []*column {
	return selectColumns(in.columns, func(c *column) bool { return c.Role == catalog.Key })
}

// usedColumns returns the columns that expressions read.
func (in *input) usedColumns() []*column {
	return selectColumns(slices.Concat(in.columns, in.pseudoColumns), func(c *column) bool { return c.isUsed })
}

func selectColumns(columns []*column, keep func(*column) bool) []*column {
	return slices.DeleteFunc(slices.Clone(columns), func(c *column) bool { return !keep(c) })
}
