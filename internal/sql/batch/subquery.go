package batch

import (
	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/function"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// subquery is a query in an expression.
type subquery struct {
	*result
	frame *frame
}

func (s *scope) planSubquery(e *syntax.Subquery) (subquery, error) {
	f := &frame{scope: s}
	r, err := s.plan.planQuery(e.Query, f)
	if err != nil {
		return subquery{}, err
	}
	if e.Kind != syntax.ExistsSubquery && len(r.columns) != 1 {
		return subquery{}, syntax.Errorf(e, "the subquery must return one column, but it returns %d", len(r.columns))
	}
	label := "Subquery (once)"
	if f.isCorrelated {
		label = "Subquery (for each row)"
	}
	s.plan.subqueries = append(s.plan.subqueries, r.then(label, nil, nil))
	return subquery{r, f}, nil
}

// evaluator returns a function that computes the result of a subquery for an outer row. The result is charged until the
// next one replaces it. If the subquery is not correlated, the first result is used for all rows.
func evaluator[T any](f *frame, compute func(memory *account) (T, error)) func(row []any) (T, error) {
	m := &f.scope.plan.meter
	memory := m.account("a subquery")
	var value T
	var isKnown bool
	return func(row []any) (_ T, err error) {
		if isKnown {
			return value, nil
		}
		if err := m.spend(1); err != nil {
			return value, err
		}
		memory.release()
		f.row = row
		value, err = compute(memory)
		isKnown = err == nil && !f.isCorrelated
		return value, err
	}
}

func (s *scope) compileSubquery(e *syntax.Subquery) (expr.Compiled, error) {
	q, err := s.planSubquery(e)
	if err != nil {
		return expr.Compiled{}, err
	}
	switch e.Kind {
	case syntax.ExistsSubquery:
		return q.exists(), nil
	case syntax.ScalarSubquery:
		return q.scalar(e), nil
	}
	if s.plan.config.IsPostgreSQL && q.columns[0].Type.Kind == types.ArrayKind {
		return expr.Compiled{}, function.NestedArray()
	}
	return q.array(), nil
}

func (q subquery) exists() expr.Compiled {
	first := bounds{0, 1}.apply(q.operator)
	return expr.New(types.Boolean, evaluator(q.frame, func(*account) (any, error) {
		exists := false
		err := first.run(func([]any) error {
			exists = true
			return nil
		})
		return exists, err
	}))
}

func (q subquery) scalar(at syntax.Node) expr.Compiled {
	return expr.New(q.columns[0].Type, evaluator(q.frame, func(memory *account) (value any, err error) {
		hasRow := false
		err = q.run(func(row []any) error {
			if hasRow {
				return types.ErrData.Errorf("the subquery returned more than one row").
					At(types.Position(at.Position())).
					WithHint("use an aggregate function or LIMIT 1 in the subquery")
			}
			value, hasRow = row[0], true
			return memory.charge(types.Size(value))
		})
		return value, err
	}))
}

func (q subquery) array() expr.Compiled {
	collect := evaluator(q.frame, func(memory *account) ([]any, error) {
		values := []any{}
		err := q.run(func(row []any) error {
			values = append(values, row[0])
			return memory.charge(types.Size(row[0]))
		})
		return values, err
	})
	return expr.New(types.Array(q.columns[0].Type), func(row []any) (any, error) {
		values, err := collect(row)
		if err != nil {
			return nil, err
		}
		// The expression around the array, such as x > ALL (query), may examine each element for each row.
		return values, q.frame.scope.plan.meter.spend(len(values))
	})
}

// membershipQuery returns the query of x IN (query) or x NOT IN (query), or nil if e is another comparison.
func membershipQuery(e *syntax.Quantified) *syntax.Subquery {
	query, ok := e.Right.(*syntax.Subquery)
	if ok && query.Kind == syntax.ArraySubquery && (e.Op == syntax.OpEq && !e.All || e.Op == syntax.OpNe && e.All) {
		return query
	}
	return nil
}

// compileMembership compiles x [NOT] IN (query) to a search in a hash set.
func (s *scope) compileMembership(e *syntax.Quantified, query *syntax.Subquery) (expr.Compiled, error) {
	left, err := s.compile(e.Left)
	if err != nil {
		return left, err
	}
	q, err := s.planSubquery(query)
	if err != nil {
		return left, err
	}
	var operands pairs
	if err := operands.add(&s.compiler, left, expr.Column(q.columns[0].Type, 0)); err != nil {
		return left, types.AsError(err).At(types.Position(e.Position()))
	}
	probe, member := newKeyEncoder(operands.left), newKeyEncoder(operands.right)
	collect := evaluator(q.frame, func(memory *account) (keySet, error) {
		set := keySet{}
		return set, q.run(func(row []any) error {
			if err := member.encode(row); err != nil {
				return err
			}
			_, err := set.add(member.key, memory)
			return err
		})
	})
	nullKey, isNegated := string(appendKey(nil, []any{nil})), e.All
	return expr.New(types.Boolean, func(row []any) (any, error) {
		set, err := collect(row)
		if err != nil || len(set) == 0 {
			return isNegated, err
		}
		if err := probe.encode(row); err != nil || probe.hasNull() {
			return nil, err
		}
		if _, ok := set[string(probe.key)]; ok {
			return !isNegated, nil
		}
		if _, ok := set[nullKey]; ok {
			return nil, nil
		}
		return isNegated, nil
	}), nil
}
