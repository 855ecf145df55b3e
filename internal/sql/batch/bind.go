package batch

import (
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// BindWhere returns a copy of a push query in which constants replace the parameters of WHERE, and the types of the
// parameters. They follow the same rules as in a pull query. A parameter without a value becomes NULL.
func BindWhere(query *syntax.Select, config Config) (*syntax.Select, []*types.Type, error) {
	p := newPlan(config)
	hasParameter := false
	if query.Where != nil {
		syntax.Walk(query.Where, func(e syntax.Expr) bool {
			hasParameter = hasParameter || p.parameter(e) != nil
			return !hasParameter
		})
	}
	if !hasParameter {
		return query, nil, nil
	}
	var columns []column
	for _, ref := range syntax.Tables(query) {
		item, err := p.bindRelation(ref, nil)
		if err != nil {
			return nil, nil, err
		}
		columns = append(columns, item.columns...)
	}
	_, err := p.newScope(columns, nil).compilePredicate([]syntax.Expr{query.Where})
	bound, size := *query, 0
	bound.Where = syntax.Rewrite(query.Where, func(e syntax.Expr) syntax.Expr {
		parameter := p.parameter(e)
		if err != nil || parameter == nil || parameter.value == nil {
			return nil
		}
		value, isExact := parameter.value.Constant()
		size += types.Size(value)
		if size > maxBoundSize {
			err = types.ErrLimit.Errorf("the parameters of a push query exceed %d bytes", maxBoundSize)
			return nil
		}
		if !isExact {
			return p.castOfText(parameter.value.Type, *parameter.Text)
		}
		return p.constantExpr(parameter.value.Type, value)
	})
	return &bound, p.Parameters(), err
}

// maxBoundSize bounds the constants that BindWhere adds. A parameter counts each time that it is used.
const maxBoundSize = 64 << 10

// constantExpr returns an expression for a result of parseValue.
func (p *Plan) constantExpr(t *types.Type, value any) syntax.Expr {
	text := &syntax.Literal{Kind: syntax.StringLiteral, Value: types.Text(t, value)}
	switch value := value.(type) {
	case nil:
		return &syntax.Cast{X: &syntax.Literal{Kind: syntax.NullLiteral}, Type: p.typeSyntax(t)}
	case string:
		return text
	case []byte:
		encoding := &syntax.Literal{Kind: syntax.StringLiteral, Value: "base64"}
		return &syntax.Call{Name: "TO_BYTES", Args: []syntax.Expr{text, encoding}}
	case []any:
		// An array needs an element from which it gets its type, so an empty one is made by removing that element.
		if null := p.constantExpr(t.Elem, nil); len(value) == 0 {
			array := &syntax.Array{Elems: []syntax.Expr{null}}
			return &syntax.Call{Name: "ARRAY_EXCEPT", Args: []syntax.Expr{array, array}}
		}
		array := new(syntax.Array)
		for _, element := range value {
			array.Elems = append(array.Elems, p.constantExpr(t.Elem, element))
		}
		return array
	}
	return p.castOfText(t, text.Value)
}

// castOfText returns an expression for a text in the form of types.Text.
func (p *Plan) castOfText(t *types.Type, text string) syntax.Expr {
	if p.config.IsPostgreSQL && t.Equal(types.Timestamp) {
		text += "Z" // The session may have another time zone.
	}
	return &syntax.Cast{X: &syntax.Literal{Kind: syntax.StringLiteral, Value: text}, Type: p.typeSyntax(t)}
}

func (p *Plan) typeSyntax(t *types.Type) *syntax.Type {
	node := &syntax.Type{Name: string(t.Kind)}
	switch t.Kind {
	case types.DecimalKind:
		if !t.Equal(types.Numeric) {
			node.Params = []int{t.Precision, t.Scale}
		}
	case types.TimestampKind:
		if p.config.IsPostgreSQL && !t.IsLocal {
			node.Name = "TIMESTAMPTZ"
		}
	case types.ArrayKind:
		node.Elem = p.typeSyntax(t.Elem)
	}
	return node
}
