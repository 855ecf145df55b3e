package function

import (
	"math"
	"slices"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/types"
)

// postgresAggregates returns the aggregate functions that differ. Those of integers and decimals are exact.
func postgresAggregates() []*Function {
	ordered := func(direction int) Variant {
		return extremeVariantBy(types.ComparePostgreSQL, "value T -> T", direction)
	}
	return []*Function{
		postgres("SUM", aggregating("x INTEGER -> BIGINT", bindSum),
			totalsVariant(func(t totals) (any, error) { return fitNumeric(t.sum) }),
			aggregating("x DOUBLE -> DOUBLE", bindSum).failingOnOverflow()),
		postgres("AVG", totalsVariant(func(t totals) (any, error) { return numericOperation('/', t.sum, t.n) }),
			averageVariant("x DOUBLE").failingOnOverflow()),
		postgres("VAR_SAMP VARIANCE", varianceVariants(1, nil)...),
		postgres("VAR_POP", varianceVariants(0, nil)...),
		postgres("STDDEV_SAMP STDDEV", varianceVariants(1, unary(math.Sqrt))...),
		postgres("STDDEV_POP", varianceVariants(0, unary(math.Sqrt))...),
		postgres("CORR", sumsVariant("x DOUBLE, y DOUBLE", sumXY, func(s *sums) any {
			if r, isDefined := s.correlation(); isDefined {
				return r
			}
			return nil
		}).failingOnOverflow()),
		postgres("MIN", ordered(descending)),
		postgres("MAX", ordered(ascending)),
		postgres("ARRAY_AGG", aggregating("value T -> ARRAY<T>", func(g *Aggregator) error {
			if g.Parameters[0].Kind == types.ArrayKind {
				return NestedArray()
			}
			listOf(g, firstOf, math.MaxInt)
			g.subtract = removeLast
			g.result = func(state any) (any, error) {
				if len(state.([]any)) == 0 {
					return nil, nil
				}
				return state, nil
			}
			return nil
		}).withNulls().sortingDistinctValues()),
		postgres("STRING_AGG", Lookup("STRING_AGG").Variants[0].sortingDistinctValues()),
	}
}

// sortingDistinctValues returns an aggregate over a list that sorts its values if the call has DISTINCT but no ORDER
// BY. PostgreSQL finds distinct values by sorting, and queries rely on that order.
func (v Variant) sortingDistinctValues() Variant {
	bind := v.aggregate
	v.aggregate = func(g *Aggregator) error {
		err := bind(g)
		if result := g.result; g.call.IsDistinct && !g.call.IsOrdered {
			g.result = func(state any) (any, error) {
				return result(slices.SortedFunc(slices.Values(state.([]any)), types.ComparePostgreSQL))
			}
		}
		return err
	}
	return v
}

// NestedArray returns the error for building an array of arrays in the PostgreSQL dialect. PostgreSQL would build an
// array with two dimensions, whose elements are indexed and counted differently.
func NestedArray() error {
	return types.ErrInvalid.Errorf("an array with several dimensions is not supported").
		WithHint("use COLLECT_LIST, or convert the inner arrays with array_to_string")
}

// failingOnOverflow returns an aggregate over sums that fails if finite values have an infinite sum or result.
func (v Variant) failingOnOverflow() Variant {
	bind := v.aggregate
	v.aggregate = func(g *Aggregator) error {
		err := bind(g)
		result := g.result
		g.result = func(state any) (any, error) {
			value, err := result(state)
			s, _ := sumsOf(state, sumX)
			overflows := math.IsInf(valueOrZero[float64](value), 0) || math.IsInf(rounded(&s.terms[sumX]), 0)
			if overflows && s.nonFinite() == 0 {
				return nil, doubleOutOfRange()
			}
			return value, err
		}
		return err
	}
	return v
}

// totals holds the count of some numbers, their sum and the sum of their squares.
type totals struct{ n, sum, squares decimal.Decimal }

func totalsOf(state any) totals {
	if state == nil {
		return totals{}
	}
	s := Args(state.([]any))
	return totals{s.decimal(0), s.decimal(1), s.decimal(2)}
}

func (t totals) plus(o totals) any {
	if n := t.n.Add(o.n); !n.IsZero() {
		return []any{n, t.sum.Add(o.sum), t.squares.Add(o.squares)}
	}
	return nil
}

// totalsVariant returns an aggregate that is NULL without values.
func totalsVariant(result func(totals) (any, error)) Variant {
	weighted := func(n decimal.Decimal) step {
		return func(state any, a Args) (any, error) {
			x := n.Mul(a.decimal(0))
			return totalsOf(state).plus(totals{n, x, x.Mul(a.decimal(0))}), nil
		}
	}
	return aggregating("x NUMERIC -> NUMERIC", func(g *Aggregator) error {
		g.add, g.subtract = weighted(decimal.New(1, 0)), weighted(decimal.New(-1, 0))
		g.merge = func(x, y any) (any, error) { return totalsOf(x).plus(totalsOf(y)), nil }
		g.result = func(state any) (any, error) {
			if state == nil {
				return nil, nil
			}
			return result(totalsOf(state))
		}
		return nil
	})
}

// varianceVariants divides by the count minus correction. If root is not nil, it is applied to the variance.
func varianceVariants(correction int64, root realFunction) []Variant {
	exact := totalsVariant(func(t totals) (any, error) {
		divisor, dividend := t.n.Mul(t.n.Sub(ToDecimal(correction))), t.n.Mul(t.squares).Sub(t.sum.Mul(t.sum))
		switch {
		case divisor.IsZero():
			return nil, nil
		case dividend.IsZero():
			return decimal.New(0, 0), nil
		}
		variance, err := numericOperation('/', dividend, divisor)
		if err != nil || root == nil {
			return variance, err
		}
		deviation, err := root.ofDecimals(nil, Args{variance})
		if d := valueOrZero[decimal.Decimal](deviation); d.Exponent() < variance.(decimal.Decimal).Exponent() {
			return d.Round(-variance.(decimal.Decimal).Exponent()), nil
		}
		return deviation, err
	})
	return []Variant{exact, varianceVariant(correction, root != nil).failingOnOverflow()}
}
