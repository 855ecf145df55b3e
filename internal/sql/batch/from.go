package batch

import (
	"cmp"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// fromItem is a part of FROM whose columns are known. Its operators are chosen in a second pass, because the columns
// of all parts determine where each condition can be tested.
type fromItem struct {
	columns []column
	// plan returns the rows for which all conditions are true. It is called once.
	plan func(conditions []syntax.Expr) (*operator, error)
}

func (p *Plan) bindRelation(relation syntax.Relation, outer *frame) (*fromItem, error) {
	if join, ok := relation.(*syntax.Join); ok {
		return p.bindJoin(join, outer)
	}
	p.relations++
	if p.relations > maxRelations {
		return nil, types.ErrLimit.Errorf("the query has more than %d sources and subqueries", maxRelations).
			WithHint("split it into several queries")
	}
	switch ref := relation.(type) {
	case *syntax.TableRef:
		if t := p.findCommonTable(ref); t != nil {
			columns := qualify(t.columns, cmp.Or(ref.Alias, ref.Name))
			return p.bindOperator(p.scanCommonTable(t, outer), columns, outer), nil
		}
		return p.bindTable(ref, outer)
	case *syntax.SubqueryRef:
		r, err := p.planQuery(ref.Query, outer)
		if err != nil {
			return nil, err
		}
		columns := qualify(r.columns, ref.Alias)
		return p.bindOperator(r.operator, columns, outer), rename(columns, ref.Columns, ref)
	case *syntax.FunctionRef:
		return p.bindFunction(ref, outer)
	}
	return p.bindOperator(singleRow(), nil, outer), nil
}

func (p *Plan) bindOperator(rows *operator, columns []column, outer *frame) *fromItem {
	return &fromItem{columns, func(conditions []syntax.Expr) (*operator, error) {
		return p.newScope(columns, outer).filter(rows, conditions)
	}}
}

func (p *Plan) bindTable(ref *syntax.TableRef, outer *frame) (*fromItem, error) {
	relation, err := p.resolveTable(ref)
	if err != nil {
		return nil, err
	}
	s := p.newScope(qualify(relation.Columns(), cmp.Or(ref.Alias, ref.Name)), outer)
	return &fromItem{s.columns, func(conditions []syntax.Expr) (*operator, error) {
		// The filter is compiled first, because it checks the conditions and infers the types of their parameters.
		access := new(operator)
		filtered, err := s.filter(access, conditions)
		if err != nil {
			return nil, err
		}
		*access = *s.planAccess(ref.Name, relation, conditions)
		return filtered, nil
	}}, nil
}

func (p *Plan) resolveTable(ref *syntax.TableRef) (Relation, error) {
	if p.config.Extension != nil {
		if relation, err := p.config.Extension.Relation(ref); relation != nil || err != nil {
			return relation, err
		}
	}
	return p.config.Resolve(ref)
}

func (p *Plan) bindFunction(ref *syntax.FunctionRef, outer *frame) (*fromItem, error) {
	call := ref.Call
	if call.Name == "GENERATE_SERIES" {
		p.expect(types.Bigint, call.Args...)
		if !p.config.IsPostgreSQL {
			call = seriesRows(call)
		}
	}
	// In PostgreSQL, a scalar function is a table with one row.
	if !p.isTableFunction(call) && !p.config.IsPostgreSQL {
		return nil, syntax.Errorf(ref, "%s is not a table function", ref.Call.Name).
			WithHint("call a scalar function in the SELECT list")
	}
	s := p.newScope(nil, outer)
	rows, err := s.planTableFunctions(singleRow(), findCalls([]syntax.Expr{call}, p.isTableFunction))
	if err != nil {
		return nil, err
	}
	name := cmp.Or(ref.Alias, ref.Call.Name)
	list := &selectList{scope: s}
	// In PostgreSQL, each field of a result becomes a column. addFields fails unless the result is a STRUCT.
	if !p.config.IsPostgreSQL || list.addFields(&syntax.Star{Pos: ref.Pos, Struct: call}) != nil {
		list.add(call, name)
	}
	values, err := s.compileAll(list.exprs)
	if err != nil {
		return nil, err
	}
	for i, value := range values {
		list.columns[i].Type = value.Type
	}
	columns := qualify(list.columns, name)
	return p.bindOperator(project(rows, values), columns, outer), rename(columns, ref.Columns, ref)
}

// seriesRows makes GENERATE_SERIES in FROM behave as in PostgreSQL: it returns rows instead of an array,
// and it does not count down by default.
func seriesRows(call *syntax.Call) *syntax.Call {
	var array syntax.Expr = call
	if len(call.Args) == 2 {
		isAscending := &syntax.Binary{Pos: call.Pos, Op: syntax.OpLe, Left: call.Args[0], Right: call.Args[1]}
		array = &syntax.Case{Pos: call.Pos, Whens: []syntax.When{{Cond: isAscending, Result: call}}}
	}
	return &syntax.Call{Pos: call.Pos, Name: "EXPLODE", Args: []syntax.Expr{array}}
}

// singleRow returns the input of a SELECT without FROM.
func singleRow() *operator {
	return &operator{label: "Single row", run: func(yield consumer) error { return yield(nil) }}
}

func qualify(columns []catalog.Column, table string) []column {
	qualified := make([]column, len(columns))
	for i, c := range columns {
		qualified[i] = column{Column: c, table: table}
	}
	return qualified
}

func rename(columns []column, names []string, at syntax.Node) error {
	if len(names) > len(columns) {
		return syntax.Errorf(at, "the alias has %d names for %d columns", len(names), len(columns))
	}
	for i, name := range names {
		columns[i].Name = name
	}
	return nil
}
