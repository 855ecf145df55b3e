package batch

import (
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// scope compiles expressions over the rows of an operator. Grouping, window functions and table functions append
// columns to the row, so the index of a column never changes within a SELECT.
type scope struct {
	plan     *Plan
	compiler expr.Scope
	columns  []column
	outer    *frame // nil unless the expressions are in a subquery
	// outerReferences counts the compiled references to columns of outer queries.
	outerReferences int
	// computed maps a node to the column that already has its value.
	computed map[syntax.Expr]int
	// groupKeys does the same for the canonical text of each GROUP BY expression that is not a column.
	groupKeys map[string]int
}

// column is a value in the rows of an operator.
type column struct {
	catalog.Column
	table string
	// needsTable is true if a column of JOIN ... USING has taken the unqualified name.
	needsTable bool
	// isUngrouped is true if grouping has removed the column's value.
	isUngrouped bool
}

// frame connects a subquery to the query around it.
type frame struct {
	scope *scope
	// row is the row of scope for which the subquery is running.
	row []any
	// isCorrelated is true if the subquery uses a column of any query around it.
	isCorrelated bool
}

// These results of scope.find are not indexes.
const (
	notFound  = -1
	ambiguous = -2
)

func (p *Plan) newScope(columns []column, outer *frame) *scope {
	s := &scope{plan: p, columns: columns, outer: outer, computed: map[syntax.Expr]int{}, compiler: p.dialect}
	s.compiler.Resolve = s.resolve
	return s
}

func (s *scope) compile(e syntax.Expr) (expr.Compiled, error) { return expr.Compile(e, &s.compiler) }

func (s *scope) compileAll(list []syntax.Expr) ([]expr.Compiled, error) {
	return mapAll(list, s.compile)
}

// addColumn appends a column without a name, and returns its index.
func (s *scope) addColumn(t *types.Type) int {
	s.columns = append(s.columns, column{Column: catalog.Column{Type: t, IsHidden: true}})
	return len(s.columns) - 1
}

// resolve compiles the nodes that package expr cannot compile on its own.
func (s *scope) resolve(e syntax.Expr) (c expr.Compiled, handled bool, err error) {
	const stepsPerNode = 20
	if err := s.plan.spendPlanning(stepsPerNode); err != nil {
		return c, true, err
	}
	index, ok := s.computed[e]
	if !ok && len(s.groupKeys) > 0 {
		index, ok = s.groupKeys[s.canonical(e)]
	}
	if ok {
		c, err = s.columnAt(index, e)
		return c, true, err
	}
	if err := s.inferParameters(e); err != nil {
		return c, true, err
	}
	switch e := e.(type) {
	case *syntax.ColumnRef:
		c, err = s.compileColumn(e)
		return c, true, err
	case *syntax.Param:
		c, err = s.plan.compileParameter(e)
		return c, true, err
	case *syntax.Subquery:
		c, err = s.compileSubquery(e)
		return c, true, err
	case *syntax.Quantified:
		if query := membershipQuery(e); query != nil {
			c, err = s.compileMembership(e, query)
			return c, true, err
		}
	case *syntax.Call:
		if e.Over != nil || s.plan.isTableFunction(e) {
			return c, true, syntax.Errorf(e, "%s is not allowed here", e.Name).
				WithHint("call it in the SELECT list of a subquery")
		}
	}
	return s.extend(e)
}

func (s *scope) extend(e syntax.Expr) (expr.Compiled, bool, error) {
	if extension := s.plan.config.Extension; extension != nil {
		return extension.Compile(e, &s.compiler)
	}
	return expr.Compiled{}, false, nil
}

func (s *scope) compileColumn(ref *syntax.ColumnRef) (expr.Compiled, error) {
	if c, ok, err := s.searchOutwards(ref); ok {
		return c, err
	}
	if c, ok, err := s.extend(ref); ok {
		return c, err
	}
	names := make([]string, len(s.columns))
	for i, c := range s.columns {
		names[i] = c.Name
	}
	err := syntax.Errorf(ref, "column %s does not exist", syntax.Format(ref))
	// Only a quoted name can have lower-case letters.
	if ref.Table == "" && ref.Name != strings.ToUpper(ref.Name) {
		err = err.WithHint("if this is a string, write it in single quotes")
	}
	return expr.Compiled{}, err.Suggest(ref.Name, names)
}

// searchOutwards compiles a reference to a column of the innermost query that has it, and reports whether one has.
func (s *scope) searchOutwards(ref *syntax.ColumnRef) (expr.Compiled, bool, error) {
	switch index := s.find(ref); {
	case index == ambiguous:
		return expr.Compiled{}, true, syntax.Errorf(ref, "column %s is ambiguous", syntax.Format(ref)).
			WithHint("put the name of its stream or table before it, or give the columns different aliases")
	case index != notFound:
		c, err := s.columnAt(index, ref)
		return c, true, err
	case s.outer == nil:
		return expr.Compiled{}, false, nil
	}
	c, ok, err := s.outer.scope.searchOutwards(ref)
	if !ok || err != nil {
		return c, ok, err
	}
	s.outer.isCorrelated = true
	s.outerReferences++
	return expr.New(c.Type, func([]any) (any, error) { return c.Eval(s.outer.row) }), true, nil
}

func (s *scope) columnAt(index int, at syntax.Node) (expr.Compiled, error) {
	c := s.columns[index]
	if c.isUngrouped {
		return expr.Compiled{}, syntax.Errorf(at, "column %s has several values in a group", c.Name).
			WithHint("add it to GROUP BY, or use it in an aggregate function such as MAX")
	}
	return expr.Column(c.Type, index), nil
}

// find returns the index of the column that e names, or notFound, or ambiguous. An exact match takes precedence over
// one that differs in case.
func (s *scope) find(e syntax.Expr) int {
	ref, ok := e.(*syntax.ColumnRef)
	if !ok {
		return notFound
	}
	if index, ok := s.computed[ref]; ok {
		return index
	}
	if s.plan.spendPlanning(len(s.columns)) != nil {
		return notFound // The next call of resolve returns the error.
	}
	exact, similar := notFound, notFound
	for i := range s.columns {
		c := &s.columns[i]
		if !strings.EqualFold(c.Name, ref.Name) || !c.belongsTo(ref.Table) {
			continue
		}
		match := &similar
		// The tree does not tell a from "A", and PostgreSQL would choose "a" for the one and "A" for the other.
		if c.Name == ref.Name || s.plan.config.IsPostgreSQL && c.Name == strings.ToLower(ref.Name) &&
			isSameName(c.Name, ref.Name) {
			match = &exact
		}
		if *match == notFound {
			*match = i
		} else {
			*match = ambiguous
		}
	}
	if exact != notFound {
		return exact
	}
	return similar
}

// belongsTo reports whether a reference with the given qualifier, which may be empty, can name the column.
func (c *column) belongsTo(table string) bool {
	if table == "" {
		return !c.needsTable
	}
	return strings.EqualFold(c.table, table)
}

// canonical returns a text that is the same for expressions that differ only in how they name columns.
func (s *scope) canonical(e syntax.Expr) string {
	text := syntax.Format(syntax.Rewrite(e, func(e syntax.Expr) syntax.Expr {
		if index := s.find(e); index >= 0 {
			return &syntax.ColumnRef{Table: "#", Name: strconv.Itoa(index)}
		}
		return nil
	}))
	s.plan.planningSteps += len(text)
	return text
}

// mapAll applies f to each element, and stops at the first error.
func mapAll[In, Out any](list []In, f func(In) (Out, error)) ([]Out, error) {
	results := make([]Out, len(list))
	for i, element := range list {
		var err error
		if results[i], err = f(element); err != nil {
			return nil, err
		}
	}
	return results, nil
}
