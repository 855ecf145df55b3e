package function

import (
	"math"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/types"
)

func basicAggregates() []*Function {
	return []*Function{
		define("COUNT", "Counts the values that are not NULL. `COUNT(*)` counts rows.", `COUNT(qty)`, `3`,
			aggregating("value ANY? -> BIGINT", bindCount)),
		define("COUNT_DISTINCT APPROX_COUNT_DISTINCT", "Estimates the number of distinct values in at most 16 KiB. "+
			"It is exact up to 2,000 values, and then has a typical error of 1%. `COUNT(DISTINCT x)` is always exact.",
			`COUNT_DISTINCT(item)`, `3`, aggregating("value ANY -> BIGINT", bindSketch)),
		define("SUM", "Returns the sum. In a continuous query, it has the type of the values and is 0 without values. "+
			"In a query that ends, an INTEGER or a DECIMAL is widened, and the sum is NULL without values.",
			`SUM(qty)`, `12`,
			aggregating("x INTEGER -> INTEGER", bindSum), aggregating("x BIGINT -> BIGINT", bindSum),
			aggregating("x DECIMAL -> DECIMAL", bindSum), aggregating("x DOUBLE -> DOUBLE", bindSum)),
		define("SUM_LIST", "Returns the sum of the elements of all arrays.", `SUM_LIST(ARRAY[qty, 1])`, `16`,
			aggregating("array ARRAY<INTEGER> -> INTEGER", bindListSum[int32]),
			aggregating("array ARRAY<BIGINT> -> BIGINT", bindListSum[int64]),
			aggregating("array ARRAY<DOUBLE> -> DOUBLE", bindListSum[float64])),
		define("MIN", "Returns the smallest value.", `MIN(qty)`, `2`, extremeVariant("value T -> T", descending)),
		define("MAX", "Returns the largest value.", `MAX(qty)`, `6`, extremeVariant("value T -> T", ascending)),
		define("BOOL_AND EVERY", "Reports whether all values are true.", `BOOL_AND(qty > 2)`, `false`,
			extremeVariant("value BOOLEAN -> BOOLEAN", descending)),
		define("BOOL_OR", "Reports whether any value is true.", `BOOL_OR(qty > 2)`, `true`,
			extremeVariant("value BOOLEAN -> BOOLEAN", ascending)),
	}
}

func statisticalAggregates() []*Function {
	return []*Function{
		define("AVG", "Returns the mean. Without values, it is 0 in a continuous query and NULL in a query that ends.",
			`AVG(qty)`, `4.0`, aggregating("x DOUBLE -> DOUBLE", bindAverage)),
		define("STDDEV_SAMPLE STDDEV", "Returns the sample standard deviation. For fewer than two values, "+
			"it is 0 in a continuous query and NULL in a query that ends.",
			`STDDEV_SAMPLE(qty)`, `2.0`, momentsVariant("x DOUBLE", sampleDeviation)),
		define("VAR_SAMP VARIANCE", "Returns the sample variance. For fewer than two values, it is like STDDEV_SAMPLE.",
			`VAR_SAMP(qty)`, `4.0`, momentsVariant("x DOUBLE", sampleVariance)),
		define("STDDEV_SAMP", "In a continuous query, it is VAR_SAMP, as in ksqlDB. "+
			"In a query that ends, it is STDDEV_SAMPLE, as in PostgreSQL.", `STDDEV_SAMP(qty)`, `4.0`,
			momentsVariant("x DOUBLE", func(m moments, isStandard bool) any {
				if isStandard {
					return sampleDeviation(m, isStandard)
				}
				return sampleVariance(m, isStandard)
			})),
		define("CORRELATION CORR", "Returns Pearson's correlation coefficient, or NaN if a column does not vary.",
			`CORRELATION(qty, 10 - qty)`, `-1.0`,
			momentsVariant("x DOUBLE, y DOUBLE", func(m moments, _ bool) any { return m.xy / math.Sqrt(m.xx*m.yy) })),
	}
}

func sampleVariance(m moments, isStandard bool) any {
	switch {
	case m.n >= 2:
		return max(m.xx, 0) / (m.n - 1)
	case isStandard:
		return nil
	}
	return 0.0
}

func sampleDeviation(m moments, isStandard bool) any {
	if variance, ok := sampleVariance(m, isStandard).(float64); ok {
		return math.Sqrt(variance)
	}
	return nil
}

type number interface{ int32 | int64 | float64 }

// sumOf makes g add up one term for each row.
func sumOf[N number](g *Aggregator, term func(Args) N) {
	g.empty = N(0)
	g.add = func(state any, a Args) (any, error) { return valueOrZero[N](state) + term(a), nil }
	g.subtract = func(state any, a Args) (any, error) { return valueOrZero[N](state) - term(a), nil }
	g.merge = func(x, y any) (any, error) { return x.(N) + y.(N), nil }
}

func valueOrZero[T any](v any) T {
	value, _ := v.(T)
	return value
}

func bindCount(g *Aggregator) error {
	sumOf(g, func(Args) int64 { return 1 })
	return nil
}

func bindSum(g *Aggregator) error {
	const extraDigits = 19
	switch t := g.Type; {
	case g.call.IsStandard && t.Kind == types.IntegerKind:
		g.Type = types.Bigint
	case g.call.IsStandard && t.Kind == types.DecimalKind:
		g.Type = types.Decimal(max(t.Precision, min(t.Precision+extraDigits, MaxPrecision)), t.Scale)
	}
	g.StateType = g.Type
	switch g.Type.Kind {
	case types.IntegerKind:
		sumOf(g, func(a Args) int32 { return a[0].(int32) })
	case types.BigintKind:
		sumOf(g, func(a Args) int64 { return toBigint(a[0]) })
	case types.DoubleKind:
		sumOf(g, func(a Args) float64 { return a.float(0) })
	default:
		sumDecimals(g)
	}
	if g.call.IsStandard {
		g.empty = nil
	}
	return nil
}

// sumDecimals checks the precision of the result and not of the state. A row that is left out of the state would make
// all later sums wrong.
//
// Differs from ksqlDB: while the SUM of a DECIMAL is too large for its type, a continuous query emits NULL and counts
// an error. ksqlDB stops the query for all groups. Cast the argument to a higher precision to avoid both.
func sumDecimals(g *Aggregator) {
	g.empty = decimal.New(0, -int32(g.Type.Scale))
	g.merge = func(x, y any) (any, error) { return valueOrZero[decimal.Decimal](x).Add(y.(decimal.Decimal)), nil }
	g.add = func(state any, a Args) (any, error) { return g.merge(state, a[0]) }
	g.subtract = func(state any, a Args) (any, error) { return g.merge(state, a.decimal(0).Neg()) }
	g.result = func(state any) (any, error) {
		if state == nil {
			return nil, nil
		}
		return FitDecimal(state.(decimal.Decimal), g.Type)
	}
}

func bindListSum[N number](g *Aggregator) error {
	sumOf(g, func(a Args) (sum N) {
		for _, v := range a.array(0) {
			sum += valueOrZero[N](v)
		}
		return sum
	})
	return nil
}

func extremeVariant(signature string, direction int) Variant {
	return extremeVariantBy(types.Compare, signature, direction)
}

func extremeVariantBy(compare func(a, b any) int, signature string, direction int) Variant {
	return aggregating(signature, func(g *Aggregator) error {
		g.add = func(state any, a Args) (any, error) { return extremeBy(compare, direction, state, a[0]), nil }
		g.merge = func(x, y any) (any, error) { return extremeBy(compare, direction, x, y), nil }
		return nil
	})
}

// bindAverage keeps the count and the sum as its state.
func bindAverage(g *Aggregator) error {
	g.StateType, g.empty = types.Array(types.Double), []any{0.0, 0.0}
	plus := func(state any, count, sum float64) (any, error) {
		s := Args(state.([]any))
		if s.float(0)+count == 0 {
			return nil, nil // This discards rounding errors.
		}
		return []any{s.float(0) + count, s.float(1) + sum}, nil
	}
	g.add = func(state any, a Args) (any, error) { return plus(state, 1, a.float(0)) }
	g.subtract = func(state any, a Args) (any, error) { return plus(state, -1, -a.float(0)) }
	g.merge = func(x, y any) (any, error) {
		s := Args(y.([]any))
		return plus(x, s.float(0), s.float(1))
	}
	g.result = func(state any) (any, error) {
		s := Args(state.([]any))
		if s.float(0) == 0 && g.call.IsStandard {
			return nil, nil
		}
		return s.float(1) / max(s.float(0), 1), nil
	}
	return nil
}

// moments summarizes pairs of numbers: their count, their sums, and the sums of the products of their deviations from
// the means. Unlike plain sums of squares, these stay accurate for large numbers that are close together.
//
// Differs from ksqlDB: CORRELATION, the standard deviation and functions such as LN can differ from ksqlDB in the last
// digits of a DOUBLE, because they use other formulas and Go's mathematical library.
type moments struct{ n, x, y, xx, yy, xy float64 }

func momentsOf(state any) moments {
	if state == nil {
		return moments{}
	}
	s := Args(state.([]any))
	return moments{s.float(0), s.float(1), s.float(2), s.float(3), s.float(4), s.float(5)}
}

// plus returns the state of the union, by the formula of Chan, Golub and LeVeque (1979). A negative count subtracts.
func (m moments) plus(o moments) any {
	r := moments{m.n + o.n, m.x + o.x, m.y + o.y, m.xx + o.xx, m.yy + o.yy, m.xy + o.xy}
	switch {
	case r.n <= 0:
		return nil
	case r.n == 1:
		r.xx, r.yy, r.xy = 0, 0, 0
	default:
		dx, dy, weight := o.x*m.n-m.x*o.n, o.y*m.n-m.y*o.n, m.n*o.n*r.n
		r.xx += dx * dx / weight
		r.yy += dy * dy / weight
		r.xy += dx * dy / weight
		// If the remaining numbers are all equal, a subtraction leaves only a rounding error.
		const relativeError = 1e-13
		if r.xx < m.xx*relativeError {
			r.xx, r.xy = 0, 0
		}
		if r.yy < m.yy*relativeError {
			r.yy, r.xy = 0, 0
		}
	}
	return []any{r.n, r.x, r.y, r.xx, r.yy, r.xy}
}

func momentsVariant(parameters string, result func(m moments, isStandard bool) any) Variant {
	weighted := func(n float64) step {
		return func(state any, a Args) (any, error) {
			return momentsOf(state).plus(moments{n: n, x: n * a.float(0), y: n * optional(a, 1, 0.0)}), nil
		}
	}
	return aggregating(parameters+" -> DOUBLE", func(g *Aggregator) error {
		g.StateType, g.add, g.subtract = types.Array(types.Double), weighted(1), weighted(-1)
		g.merge = func(x, y any) (any, error) { return momentsOf(x).plus(momentsOf(y)), nil }
		g.result = func(state any) (any, error) { return result(momentsOf(state), g.call.IsStandard), nil }
		return nil
	})
}
