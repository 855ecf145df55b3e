package expr

import (
	"cmp"
	"slices"

	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// outcomes is a comparison operator.
type outcomes struct {
	// results holds the results if the left side is less than, equal to and greater than the right side.
	results [3]bool
	compare func(a, b any) int
}

// outcomesOf returns nil if op is not a comparison.
func (c compiler) outcomesOf(op syntax.Op) *outcomes {
	o := &outcomes{compare: c.Ordering()}
	switch op {
	case syntax.OpEq:
		o.results = [3]bool{false, true, false}
	case syntax.OpNe:
		o.results = [3]bool{true, false, true}
	case syntax.OpLt:
		o.results = [3]bool{true, false, false}
	case syntax.OpLe:
		o.results = [3]bool{true, true, false}
	case syntax.OpGt:
		o.results = [3]bool{false, false, true}
	case syntax.OpGe:
		o.results = [3]bool{false, true, true}
	default:
		return nil
	}
	return o
}

// test compares two values of the same type.
//
// Differs from ksqlDB: NULL follows the three-valued logic of standard SQL. A comparison, BETWEEN, IN or LIKE with NULL
// is NULL, and so is its negation. In ksqlDB a comparison with NULL is false, so NOT (x = 5) selects the rows without
// x. Write x IS DISTINCT FROM 5 to select them.
//
// Differs from ksqlDB: a literal NULL can be compared with a key, and can be an operand of arithmetic. The result is
// NULL. ksqlDB rejects both.
func (o *outcomes) test(x, y any) any {
	if x == nil || y == nil {
		return nil
	}
	return o.results[o.compare(x, y)+1]
}

func compareNumbers[N cmp.Ordered](o *outcomes, operands []Compiled) Compiled {
	return strict(types.Boolean, operands, func(x, y N) (any, error) { return o.results[cmp.Compare(x, y)+1], nil })
}

// comparison compiles a comparison of two values.
//
// Differs from ksqlDB: NaN equals NaN and is less than every number, so that conditions agree with sorting and
// grouping. In ksqlDB, NaN is neither equal to, less than nor greater than any value.
func (c compiler) comparison(e *syntax.Binary) (Compiled, error) {
	var directions map[int]rounding
	switch e.Op {
	case syntax.OpLt, syntax.OpGe:
		directions = map[int]rounding{0: roundDown, 1: roundUp}
	case syntax.OpGt, syntax.OpLe:
		directions = map[int]rounding{0: roundUp, 1: roundDown}
	}
	operands, err := c.comparable(directions, e.Left, e.Right)
	if err != nil {
		return Compiled{}, err
	}
	o, t := c.outcomesOf(e.Op), operands[0].Type
	switch {
	case o == nil:
		return combine(types.Boolean, func(a function.Args) any {
			return (types.Compare(a[0], a[1]) == 0) == (e.Op == syntax.OpNotDistinct)
		}, operands...), nil
	case t.IsCompound() && e.Op != syntax.OpEq && e.Op != syntax.OpNe && !c.Standard:
		return Compiled{}, invalid("operator %s does not accept %s", e.Op, t).
			WithHint("compare single elements or fields")
	case t.Kind == types.IntegerKind:
		return compareNumbers[int32](o, operands), nil
	case t.Kind == types.BigintKind:
		return compareNumbers[int64](o, operands), nil
	case t.Kind == types.DoubleKind && !c.PostgreSQL:
		return compareNumbers[float64](o, operands), nil
	}
	return combine(types.Boolean, func(a function.Args) any { return o.test(a[0], a[1]) }, operands...), nil
}

// comparable compiles expressions that are compared with each other, and converts them to one type. It passes
// directions to roundBounds.
func (c compiler) comparable(directions map[int]rounding, list ...syntax.Expr) ([]Compiled, error) {
	operands, err := c.compared(list...)
	if err == nil {
		err = c.roundBounds(operands, directions)
	}
	if err != nil {
		return nil, err
	}
	timeColumn := slices.IndexFunc(list, isTimeColumn)
	for i, operand := range operands {
		text, isText := operand.value.(string)
		switch {
		case isText && timeColumn >= 0 && operands[timeColumn].Type.Kind == types.BigintKind && !c.isNumberText(text):
			operands[i], err = c.builtin(list[i], "UNIX_TIMESTAMP", operand)
		case isText && c.Standard && !c.PostgreSQL && i == 0:
			operands[i], err = castImplicitly(operand, adaptedTextType(text, operands[1].Type))
		}
		if err != nil {
			return nil, locate(list[i], err)
		}
	}
	// A number must not adapt to a string, because it would then be compared as text.
	operands, _, err = c.unify(operands, c.Standard && operands[0].Type.Kind != types.StringKind)
	return operands, err
}

// isNumberText reports whether a string next to a time column counts milliseconds. Four digits are a year.
func (c compiler) isNumberText(text string) bool {
	return c.Standard && len(text) != len("2026") && adaptedTextType(text, types.Bigint).IsNumeric()
}

// isTimeColumn reports whether e is a column of milliseconds that may be compared with a text such as '2026-03-01'.
func isTimeColumn(e syntax.Expr) bool {
	ref, ok := e.(*syntax.ColumnRef)
	return ok && (ref.Name == "ROWTIME" || ref.Name == "WINDOWSTART" || ref.Name == "WINDOWEND")
}

func (c compiler) between(e *syntax.Between) (Compiled, error) {
	operands, err := c.comparable(map[int]rounding{1: roundUp, 2: roundDown}, e.X, e.Low, e.High)
	if err != nil {
		return Compiled{}, err
	}
	atMost := c.outcomesOf(syntax.OpLe)
	return negateIf(e.Not, combine(types.Boolean, func(a function.Args) any {
		return junction(false, atMost.test(a[1], a[0]), atMost.test(a[0], a[2]))
	}, operands...)), nil
}

// in finds constants by binary search, and compares the other elements of the list one by one.
func (c compiler) in(e *syntax.In) (Compiled, error) {
	list, err := c.compared(append([]syntax.Expr{e.X}, e.List...)...)
	if err != nil {
		return Compiled{}, err
	}
	if list, _, err = c.unify(list, true); err != nil {
		return Compiled{}, err
	}
	var constants []any
	operands := []Compiled{list[0]}
	for _, element := range list[1:] {
		if element.value != nil {
			constants = append(constants, element.value)
		} else {
			operands = append(operands, element)
		}
	}
	slices.SortFunc(constants, types.Compare)
	equal := c.outcomesOf(syntax.OpEq)
	return negateIf(e.Not, combine(types.Boolean, func(a function.Args) any {
		if a[0] == nil {
			return nil
		}
		_, found := slices.BinarySearchFunc(constants, a[0], types.Compare)
		return junction(true, found, equal.testEach(true, a[0], a[1:]))
	}, operands...)), nil
}

// testEach compares x with each element, and combines the results as junction does.
func (o *outcomes) testEach(decisive bool, x any, elements []any) any {
	var result any = !decisive
	for i := 0; i < len(elements) && result != decisive; i++ {
		result = junction(decisive, result, o.test(x, elements[i]))
	}
	return result
}

func (c compiler) quantified(e *syntax.Quantified) (Compiled, error) {
	operands, err := c.all(e.Left, e.Right)
	if err != nil {
		return Compiled{}, err
	}
	if operands[1].Type.Kind == types.ArrayKind {
		operands[0], err = c.AdaptLiteral(operands[0], operands[1].Type.Elem)
	} else {
		operands[1], err = c.AdaptLiteral(operands[1], types.Array(operands[0].Type))
	}
	if err != nil {
		return Compiled{}, err
	}
	o, left, right := c.outcomesOf(e.Op), operands[0].Type, operands[1].Type
	array, ok := function.CommonType(types.Array(left), right)
	if !ok || o == nil {
		return Compiled{}, invalid("ANY and ALL do not accept %s %s %s", left, e.Op, right).
			WithHint("compare a value with an array of the same type")
	}
	if err := cmp.Or(c.CheckTimeZone(left, array), c.CheckTimeZone(right, array)); err != nil {
		return Compiled{}, err
	}
	if err := castEach(operands, []*types.Type{array.Elem, array}); err != nil {
		return Compiled{}, err
	}
	return combine(types.Boolean, func(a function.Args) any {
		if a[1] == nil {
			return nil
		}
		return o.testEach(!e.All, a[0], a[1].([]any))
	}, operands...), nil
}
