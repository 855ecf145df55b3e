package batch

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/sql/api"
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// maxParameters is the bound of the PostgreSQL protocol.
const maxParameters = math.MaxUint16

// parameter is a placeholder such as $1. If the caller sets no type, the first use determines it, as in PostgreSQL.
type parameter struct {
	api.Parameter
	value *expr.Compiled // nil before the first use
}

// Parameters returns the given or inferred types of $1, $2 and so on.
func (p *Plan) Parameters() []*types.Type {
	var list []*types.Type
	for _, parameter := range p.parameters {
		list = append(list, cmp.Or(parameter.Type, types.String))
	}
	return list
}

// parameter returns nil unless e is a parameter with a valid number. The result is valid until the next call.
func (p *Plan) parameter(e syntax.Expr) *parameter {
	ref, ok := e.(*syntax.Param)
	if !ok || ref.Number < 1 || ref.Number > maxParameters {
		return nil
	}
	for len(p.parameters) < ref.Number {
		p.parameters = append(p.parameters, parameter{})
	}
	return &p.parameters[ref.Number-1]
}

func (p *Plan) isUntyped(e syntax.Expr) bool {
	parameter := p.parameter(e)
	return parameter != nil && parameter.Type == nil
}

// expect assigns a type to those operands that are parameters without one.
func (p *Plan) expect(t *types.Type, operands ...syntax.Expr) {
	for _, e := range operands {
		if t != nil && t.Kind != types.NullKind && p.isUntyped(e) {
			p.parameter(e).Type = t
		}
	}
}

// inferParameters assigns types to the parameters among the direct operands of e.
func (s *scope) inferParameters(e syntax.Expr) error {
	switch e := e.(type) {
	case *syntax.Unary:
		if e.Op == syntax.OpNot {
			s.plan.expect(types.Boolean, e.X)
		}
	case *syntax.Binary:
		if e.Op == syntax.OpAnd || e.Op == syntax.OpOr {
			s.plan.expect(types.Boolean, e.Left, e.Right)
		} else if e.Op == syntax.OpMul || e.Op == syntax.OpDiv {
			return cmp.Or(s.inferFactor(e.Left, e.Right), s.inferFactor(e.Right, e.Left))
		} else if e.Op != syntax.OpConcat {
			return s.inferAlike(e.Left, e.Right)
		}
	case *syntax.Between:
		return s.inferAlike(e.X, e.Low, e.High)
	case *syntax.In:
		return s.inferAlike(append([]syntax.Expr{e.X}, e.List...)...)
	case *syntax.Cast:
		if s.plan.isUntyped(e.X) && !strings.HasPrefix(e.Type.Name, "REG") { // A regclass is given by name.
			null := &syntax.Cast{Pos: e.Pos, X: &syntax.Literal{Kind: syntax.NullLiteral}, Type: e.Type}
			return s.inferAlike(null, e.X)
		}
	case *syntax.Index:
		return s.inferFrom(e.X, e.Index, func(t *types.Type) *types.Type { return cmp.Or(t.Key, types.Integer) })
	case *syntax.Quantified:
		if s.plan.isUntyped(e.Right) {
			return s.inferFrom(e.Left, e.Right, types.Array)
		}
		return s.inferFrom(e.Right, e.Left, func(t *types.Type) *types.Type { return t.Elem })
	case *syntax.Case:
		results := []syntax.Expr{e.Else}
		for _, when := range e.Whens {
			results = append(results, when.Result)
		}
		return s.inferAlike(results...)
	case *syntax.Call:
		return s.inferArguments(e)
	}
	return nil
}

// inferFrom derives the type of target from that of known, if target is a parameter without a type.
func (s *scope) inferFrom(known, target syntax.Expr, derive func(*types.Type) *types.Type) error {
	if !s.plan.isUntyped(target) {
		return nil
	}
	t, err := s.typeOf(known)
	if err == nil {
		s.plan.expect(derive(t), target)
	}
	return err
}

// inferFactor is like inferAlike for two factors, except that an INTERVAL is multiplied by a number.
func (s *scope) inferFactor(known, target syntax.Expr) error {
	if s.plan.isUntyped(known) {
		return nil
	}
	return s.inferFrom(known, target, func(t *types.Type) *types.Type {
		if t.Kind == types.IntervalKind {
			return types.Double
		}
		return t
	})
}

// inferAlike assigns the type of the first other operand to the parameters among operands.
func (s *scope) inferAlike(operands ...syntax.Expr) error {
	known := slices.IndexFunc(operands, func(e syntax.Expr) bool { return e != nil && !s.plan.isUntyped(e) })
	if known < 0 || !slices.ContainsFunc(operands, s.plan.isUntyped) {
		return nil
	}
	t, err := s.typeOf(operands[known])
	s.plan.expect(t, operands...)
	return err
}

func (s *scope) inferArguments(call *syntax.Call) error {
	if !slices.ContainsFunc(call.Args, s.plan.isUntyped) {
		return nil
	}
	switch call.Name {
	case "COALESCE", "IFNULL", "NULLIF", "GREATEST", "LEAST":
		return s.inferAlike(call.Args...)
	}
	if f := s.compiler.Function(call.Name); f != nil {
		for i, argument := range call.Args {
			s.plan.expect(argumentType(f, i, len(call.Args)), argument)
		}
	}
	return nil
}

// argumentType returns the most general simple type that a function accepts at an index of n arguments, or nil.
func argumentType(f *function.Function, index, n int) *types.Type {
	for _, t := range []*types.Type{
		types.String, types.Double, types.Bigint, types.Integer, types.Timestamp, types.Date, types.Time,
		types.Boolean, types.Bytes, types.Interval,
	} {
		for _, variant := range f.Variants {
			list := variant.Parameters
			if index < len(list) && (n <= len(list) || list[len(list)-1].IsVariadic) && isNameOf(t, list[index].Type) {
				return t
			}
		}
	}
	return nil
}

func isNameOf(t *types.Type, name string) bool {
	return name == string(t.Kind) || name == "INT" && t.Kind == types.IntegerKind
}

// typeOf compiles e only to learn its type.
func (s *scope) typeOf(e syntax.Expr) (*types.Type, error) {
	subqueries := s.plan.subqueries
	c, err := s.compile(e)
	s.plan.subqueries = subqueries
	return c.Type, err
}

// compileParameter returns the value of a parameter as a constant. It is NULL if the caller has not given it.
func (p *Plan) compileParameter(ref *syntax.Param) (expr.Compiled, error) {
	p.expect(types.String, ref)
	parameter := p.parameter(ref)
	if parameter == nil {
		return expr.Compiled{}, syntax.Errorf(ref, "the number of a parameter must be from 1 to %d", maxParameters)
	}
	if parameter.value == nil {
		value, err := parseValue(parameter.Type, parameter.Text)
		if err != nil {
			return value, types.ErrData.Errorf("the parameter $%d is invalid: %.200v", ref.Number, err).
				At(types.Position(ref.Position()))
		}
		parameter.value = &value
	}
	return *parameter.value, nil
}

// parseValue is the inverse of types.Text. A DECIMAL gets the precision of its text, so that it is never rounded.
func parseValue(t *types.Type, text *string) (expr.Compiled, error) {
	if text == nil {
		return expr.Constant(t, nil), nil
	}
	switch t.Kind {
	case types.BytesKind:
		data, err := base64.StdEncoding.DecodeString(*text)
		return expr.Constant(t, data), err
	case types.DoubleKind: // CAST rejects Infinity.
		f, err := strconv.ParseFloat(*text, 64)
		return expr.Constant(t, f), err
	case types.DecimalKind:
		return expr.Compile(&syntax.Literal{Kind: syntax.DecimalLiteral, Value: *text}, &expr.Scope{})
	case types.ArrayKind:
		return parseArray(t, *text)
	}
	if inexact, ok := expr.InexactTimestamp(t, *text); ok {
		return inexact, nil
	}
	c, err := expr.Cast(expr.Constant(types.String, *text), t)
	if err != nil {
		return c, err
	}
	value, err := c.Eval(nil)
	return expr.Constant(t, value), err
}

func parseArray(t *types.Type, text string) (expr.Compiled, error) {
	var items []json.RawMessage
	if err := json.Unmarshal([]byte(text), &items); err != nil || len(items) == 0 {
		return expr.Constant(t, []any{}), err
	}
	elements, err := mapAll(items, func(item json.RawMessage) (expr.Compiled, error) {
		var text *string
		if json.Unmarshal(item, &text) != nil {
			text = new(string(item))
		}
		return parseValue(t.Elem, text)
	})
	if err != nil {
		return expr.Compiled{}, err
	}
	elements, common, err := expr.Unify(elements)
	if err != nil {
		return expr.Compiled{}, err
	}
	values, err := evalRow(elements, nil)
	return expr.Constant(types.Array(common), values), err
}
