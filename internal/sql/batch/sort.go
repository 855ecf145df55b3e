package batch

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"moldau.dev/moldau/internal/sql/expr"
	"moldau.dev/moldau/internal/sql/syntax"
	"moldau.dev/moldau/internal/sql/types"
)

// ordering is an order of rows.
type ordering []sortKey

// sortKey is an item of ORDER BY with the index of its value in the row.
type sortKey struct {
	syntax.OrderItem
	index int
}

// by returns a function that compares two rows. compare orders two values that are not NULL.
func (o ordering) by(compare func(x, y any) int) func(a, b []any) int {
	return func(a, b []any) int { return o.compare(compare, a, b) }
}

func (o ordering) compare(compare func(x, y any) int, a, b []any) int {
	for _, key := range o {
		x, y := a[key.index], b[key.index]
		order := compare(x, y)
		if order == 0 {
			continue
		}
		isReversed := key.Desc
		if x == nil || y == nil {
			order, isReversed = types.Compare(x, y), !key.NullsFirst
		}
		if isReversed {
			return -order
		}
		return order
	}
	return 0
}

// sort returns the first width values of the first n rows in the given order. The sort is stable.
func (p *Plan) sort(input *operator, order ordering, n int64, width int) *operator {
	label := "Sort"
	if n != unlimited {
		label = fmt.Sprintf("Sort (top %d)", n)
	}
	var details []syntax.Expr
	for _, key := range order {
		details = append(details, key.Expr)
	}
	return input.then(label, details, func(yield consumer) error {
		s := sorter{compare: order.by(p.dialect.Ordering()), n: n, memory: p.meter.account("sorting")}
		defer s.memory.release()
		if err := input.run(s.add); err != nil {
			return err
		}
		if err := s.compact(); err != nil {
			return err
		}
		for _, row := range s.rows {
			if err := p.meter.ctx.Err(); err != nil {
				return err
			}
			if err := yield(row[:width:width]); err != nil {
				return err
			}
		}
		return nil
	})
}

// sorter finds the first n rows of an ordering. It holds at most 2n rows.
type sorter struct {
	compare func(a, b []any) int
	n       int64
	memory  *account
	rows    [][]any
	// cutoff is the best row that was discarded, or nil. Only a row that sorts before it can be in the result.
	cutoff []any
}

func (s *sorter) add(row []any) error {
	if s.cutoff != nil && s.compare(row, s.cutoff) >= 0 {
		return nil
	}
	s.rows = append(s.rows, row)
	if err := s.memory.charge(types.Size(row)); err != nil || int64(len(s.rows)/2) < s.n {
		return err
	}
	return s.compact()
}

// compact sorts the rows and discards all but the first n.
func (s *sorter) compact() error {
	slices.SortStableFunc(s.rows, s.compare)
	if int64(len(s.rows)) <= s.n {
		return nil
	}
	s.cutoff = s.rows[s.n]
	freed := 0
	for _, row := range s.rows[s.n:] {
		freed += types.Size(row)
	}
	s.rows = slices.Delete(s.rows, int(s.n), len(s.rows))
	return s.memory.charge(-freed)
}

// sortBy sorts all rows of s by expressions, whose values it appends to each row. It also returns their ordering.
func (s *scope) sortBy(input *operator, items []syntax.OrderItem) (*operator, ordering, error) {
	var values []expr.Compiled
	for i, c := range s.columns {
		values = append(values, expr.Column(c.Type, i))
	}
	var order ordering
	for _, item := range items {
		value, err := s.compile(item.Expr)
		if err != nil {
			return nil, nil, err
		}
		order, values = append(order, sortKey{item, len(values)}), append(values, value)
	}
	return s.plan.sort(project(input, values), order, unlimited, len(values)), order, nil
}

const unlimited = math.MaxInt64

// bounds is the range of row indexes that OFFSET and LIMIT select.
type bounds struct{ start, end int64 }

func (p *Plan) planBounds(q *syntax.Select) (bounds, error) {
	offset, err := p.rowCount(q.Offset, 0)
	if err != nil {
		return bounds{}, err
	}
	limit, err := p.rowCount(q.Limit, unlimited)
	return bounds{offset, offset + min(limit, unlimited-offset)}, err
}

// rowCount evaluates the argument of LIMIT or OFFSET. NULL means the same as no clause.
func (p *Plan) rowCount(e syntax.Expr, fallback int64) (int64, error) {
	if e == nil {
		return fallback, nil
	}
	p.expect(types.Bigint, e)
	c, err := p.newScope(nil, nil).compile(e)
	if err == nil {
		c, err = expr.Cast(c, types.Bigint)
	}
	if err != nil {
		return 0, err
	}
	value, isConstant := c.Constant()
	if isConstant && value == nil {
		return fallback, nil
	}
	if n, ok := value.(int64); ok && n >= 0 {
		return n, nil
	}
	return 0, syntax.Errorf(e, "LIMIT and OFFSET need a constant integer that is not negative")
}

// apply returns the rows of input within the bounds. It stops the input after the last of them.
func (b bounds) apply(input *operator) *operator {
	label := fmt.Sprintf("Limit %d, offset %d", b.end-b.start, b.start)
	if b.end == unlimited {
		if b.start == 0 {
			return input
		}
		label = fmt.Sprintf("Offset %d", b.start)
	}
	// Each operator has its own error, because the error passes through any limits in the input.
	errComplete := errors.New("the query has returned enough rows")
	return input.then(label, nil, func(yield consumer) error {
		if b.start == b.end {
			return nil
		}
		var n int64
		err := input.run(func(row []any) error {
			n++
			if n <= b.start {
				return nil
			}
			if err := yield(row); err != nil || n < b.end {
				return err
			}
			return errComplete
		})
		if errors.Is(err, errComplete) {
			return nil
		}
		return err
	})
}
