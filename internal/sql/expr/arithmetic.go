package expr

import (
	"math"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

func (c compiler) unary(e *syntax.Unary) (Compiled, error) {
	if e.Op == syntax.OpNot {
		x, err := c.condition(e.X)
		if err != nil {
			return x, err
		}
		return negateIf(true, x), nil
	}
	switch x, err := c.compile(e.X); {
	case err != nil:
		return x, err
	case c.PostgreSQL && e.Op == syntax.OpSub:
		return c.postgresOperator(e, e.Op, x)
	case !x.Type.IsNumeric() && x.Type.Kind != types.NullKind:
		return x, invalid("operator %s needs a number, but got %s", e.Op, x.Type)
	case e.Op == syntax.OpAdd:
		return x, nil
	default:
		return apply(&function.Call{Type: x.Type, Eval: negative}, x), nil
	}
}

func negative(_ *function.Budget, a function.Args) (any, error) {
	switch v := a[0].(type) {
	case int32:
		return function.CheckedInteger('-', 0, v)
	case int64:
		return function.CheckedInteger('-', 0, v)
	case float64:
		return -v, nil
	}
	return a[0].(decimal.Decimal).Neg(), nil
}

func (c compiler) binary(e *syntax.Binary) (Compiled, error) {
	switch {
	case e.Op == syntax.OpAnd, e.Op == syntax.OpOr:
		return c.logical(e)
	case e.Op == syntax.OpDistinct, e.Op == syntax.OpNotDistinct, c.outcomesOf(e.Op) != nil:
		return c.comparison(e)
	}
	operands, err := c.all(e.Left, e.Right)
	if err != nil {
		return Compiled{}, err
	}
	switch e.Op {
	case syntax.OpMatch, syntax.OpNotMatch, syntax.OpMatchFold, syntax.OpNotMatchFold:
		return c.match(e, operands[0], operands[1])
	case syntax.OpConcat:
		return c.concat(e, operands...)
	}
	if c.PostgreSQL && e.Op != syntax.OpBitAnd {
		return c.postgresOperator(e, e.Op, operands...)
	}
	return c.arithmetic(e, operands)
}

// concat compiles ||. Unlike CONCAT, it is NULL if a string is NULL.
func (c compiler) concat(e syntax.Node, operands ...Compiled) (Compiled, error) {
	if c.PostgreSQL {
		if err := c.postgresConcat(operands); err != nil {
			return Compiled{}, err
		}
	}
	left, right := operands[0].Type.Kind, operands[1].Type.Kind
	if left == types.ArrayKind || right == types.ArrayKind {
		return c.builtin(e, "ARRAY_CONCAT", operands...)
	}
	if left == types.StringKind || right == types.StringKind {
		if err := castEach(operands, []*types.Type{types.String, types.String}); err != nil {
			return Compiled{}, err
		}
	}
	call, err := function.Lookup("CONCAT").Bind(typesOf(operands), nil, nil)
	if err != nil {
		return Compiled{}, err
	}
	call.AcceptsNull = false
	return apply(call, operands...), nil
}

// arithmetic compiles an operator on numbers, or + on strings.
//
// Differs from ksqlDB: adding NULL to a string with + returns NULL, as in standard SQL. ksqlDB appends the word null.
func (c compiler) arithmetic(e *syntax.Binary, operands []Compiled) (Compiled, error) {
	left, right := operands[0], operands[1]
	operands, t, err := unify(operands, c.Standard && left.Type.IsNumeric())
	switch {
	case err != nil:
	case t.Kind == types.NullKind:
		return Constant(t, nil), nil
	case t.Kind == types.StringKind && e.Op == syntax.OpAdd:
		return c.concat(e, left, right)
	case t.Kind == types.IntegerKind:
		return strict(t, operands, integerOperator[int32](e)), nil
	case t.Kind == types.BigintKind:
		return strict(t, operands, integerOperator[int64](e)), nil
	case e.Op == syntax.OpBitAnd:
	case t.Kind == types.DoubleKind:
		return strict(t, operands, doubleOperator(e.Op)), nil
	case t.Kind == types.DecimalKind && left.Type.IsNumeric() && right.Type.IsNumeric():
		return decimalArithmetic(e, left, right) // The type of the result depends on the original types.
	case t.Kind == types.DecimalKind:
		return decimalArithmetic(e, operands[0], operands[1])
	}
	return Compiled{}, invalid("operator %s does not accept %s and %s", e.Op, left.Type, right.Type).
		WithHint("convert a value with CAST, or use TIMESTAMPADD or TIMESTAMPSUB for times")
}

// strict returns an operation with a constant cost on two operands. It is NULL if one of them is NULL.
func strict[T any](t *types.Type, operands []Compiled, operator func(x, y T) (any, error)) Compiled {
	left, right := operands[0].eval, operands[1].eval
	return derive(t, func(f *frame) (any, error) {
		x, err := left(f)
		if x == nil || err != nil {
			return nil, err
		}
		y, err := right(f)
		if y == nil || err != nil {
			return nil, err
		}
		return operator(x.(T), y.(T))
	}, operands...)
}

func doubleOperator(op syntax.Op) func(x, y float64) (any, error) {
	switch op {
	case syntax.OpAdd:
		return func(x, y float64) (any, error) { return x + y, nil }
	case syntax.OpSub:
		return func(x, y float64) (any, error) { return x - y, nil }
	case syntax.OpMul:
		return func(x, y float64) (any, error) { return x * y, nil }
	case syntax.OpMod:
		return func(x, y float64) (any, error) { return math.Mod(x, y), nil }
	}
	return func(x, y float64) (any, error) { return x / y, nil }
}

// integerOperator returns an operator that fails if the result does not fit.
//
// Differs from ksqlDB: integer arithmetic, ABS, ROUND and CAST fail if the result does not fit its type. In ksqlDB, the
// product of two INTEGER values such as 3000 and 999900 silently wraps around to a negative number.
func integerOperator[N int32 | int64](e *syntax.Binary) func(x, y N) (any, error) {
	op := e.Op[0]
	if e.Op == syntax.OpBitAnd {
		return func(x, y N) (any, error) { return x & y, nil }
	}
	return func(x, y N) (any, error) {
		result, err := function.CheckedInteger(op, x, y)
		if err != nil {
			return nil, locate(e, err)
		}
		return result, nil
	}
}

func divisionByZero(e syntax.Node) error { return locate(e, function.DivisionByZero()) }

// decimalArithmetic chooses a result type that cannot overflow.
//
// Differs from ksqlDB: the quotient of two DECIMAL values is rounded to the scale of its type. In ksqlDB, a division
// such as 1.0 / 3 fails because it is not exact.
func decimalArithmetic(e *syntax.Binary, left, right Compiled) (Compiled, error) {
	l, r := function.AsDecimal(left.Type), function.AsDecimal(right.Type)
	leftWhole, rightWhole := l.Precision-l.Scale, r.Precision-r.Scale
	whole, scale, operator := max(leftWhole, rightWhole)+1, max(l.Scale, r.Scale), decimal.Decimal.Add
	switch e.Op {
	case syntax.OpSub:
		operator = decimal.Decimal.Sub
	case syntax.OpMul:
		whole, scale, operator = leftWhole+rightWhole+1, l.Scale+r.Scale, decimal.Decimal.Mul
	case syntax.OpDiv:
		const minScale = 6
		whole, scale = leftWhole+r.Scale, max(minScale, l.Scale+r.Precision+1)
		operator = func(x, y decimal.Decimal) decimal.Decimal { return x.DivRound(y, int32(scale)) }
	case syntax.OpMod:
		whole, operator = min(leftWhole, rightWhole), decimal.Decimal.Mod
	}
	t, err := function.DecimalType(whole+scale, scale)
	if err != nil {
		return Compiled{}, err
	}
	eval := func(_ *function.Budget, a function.Args) (any, error) {
		x, y := function.ToDecimal(a[0]), function.ToDecimal(a[1])
		if y.IsZero() && (e.Op == syntax.OpDiv || e.Op == syntax.OpMod) {
			return nil, divisionByZero(e)
		}
		return function.FitDecimal(operator(x, y), t)
	}
	return apply(&function.Call{Type: t, Eval: eval}, left, right), nil
}
