package expr

import (
	"slices"

	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// logical compiles AND and OR. The right side is not evaluated if the left side decides the result.
func (c compiler) logical(e *syntax.Binary) (Compiled, error) {
	left, err := c.condition(e.Left)
	if err != nil {
		return left, err
	}
	right, err := c.condition(e.Right)
	if err != nil {
		return right, err
	}
	decisive := e.Op == syntax.OpOr
	return derive(types.Boolean, func(f *frame) (any, error) {
		x, err := left.eval(f)
		if x == decisive || err != nil {
			return x, err
		}
		y, err := right.eval(f)
		return junction(decisive, x, y), err
	}, left, right), nil
}

// junction returns x OR y if decisive is true, and x AND y if it is false.
func junction(decisive bool, x, y any) any {
	switch {
	case x == decisive || y == decisive:
		return decisive
	case x == nil || y == nil:
		return nil
	}
	return !decisive
}

func negateIf(not bool, x Compiled) Compiled {
	if !not {
		return x
	}
	return derive(types.Boolean, func(f *frame) (any, error) {
		v, err := x.eval(f)
		if v == nil || err != nil {
			return nil, err
		}
		return !v.(bool), nil
	}, x)
}

// is compiles IS NULL, IS TRUE and IS FALSE.
func (c compiler) is(e syntax.Expr, wanted any, not bool) (Compiled, error) {
	compile := c.condition
	if wanted == nil {
		compile = c.compile
	}
	x, err := compile(e)
	if err != nil {
		return x, err
	}
	return derive(types.Boolean, func(f *frame) (any, error) {
		v, err := x.eval(f)
		return (v == wanted) != not, err
	}, x), nil
}

func (c compiler) caseOf(e *syntax.Case) (Compiled, error) {
	tests, err := c.caseTests(e)
	if err != nil {
		return Compiled{}, err
	}
	results, t, err := c.caseResults(e)
	if err != nil {
		return Compiled{}, err
	}
	return derive(t, func(f *frame) (any, error) {
		operand, err := tests[0].eval(f)
		if err != nil {
			return nil, err
		}
		for i := 1; i < len(tests) && operand != nil; i++ {
			if v, err := f.read(tests[i].eval); err != nil {
				return nil, err
			} else if types.Compare(operand, v) == 0 {
				return results[i-1].eval(f)
			}
		}
		return results[len(results)-1].eval(f)
	}, slices.Concat(tests, results)...), nil
}

// caseTests returns the operand, followed by the value of each WHEN. The default operand is TRUE.
func (c compiler) caseTests(e *syntax.Case) ([]Compiled, error) {
	if e.Operand != nil {
		list := []syntax.Expr{e.Operand}
		for _, when := range e.Whens {
			list = append(list, when.Cond)
		}
		return c.comparable(nil, list...)
	}
	tests := []Compiled{Constant(types.Boolean, true)}
	for _, when := range e.Whens {
		test, err := c.condition(when.Cond)
		if err != nil {
			return nil, err
		}
		tests = append(tests, test)
	}
	return tests, nil
}

// caseResults returns the result of each WHEN, followed by that of ELSE.
func (c compiler) caseResults(e *syntax.Case) ([]Compiled, *types.Type, error) {
	var list []syntax.Expr
	for _, when := range e.Whens {
		list = append(list, when.Result)
	}
	if e.Else != nil {
		list = append(list, e.Else)
	}
	results, err := c.all(list...)
	if err != nil {
		return nil, nil, err
	}
	if e.Else == nil {
		results = append(results, Constant(types.Null, nil))
	}
	return c.unify(results, c.Standard)
}

func (c compiler) coalesce(args []Compiled) (Compiled, error) {
	args, t, err := c.unify(args, c.Standard)
	if err != nil {
		return Compiled{}, err
	}
	return derive(t, func(f *frame) (any, error) {
		for i := range args {
			if v, err := args[i].eval(f); v != nil || err != nil {
				return v, err
			}
		}
		return nil, nil
	}, args...), nil
}
