package function

import (
	"math"
	"slices"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/types"
)

// legacyBinder returns the form of a function for Use.IsLegacy, or nil if the function has not changed. These
// forms have the states, types and results of release 0.3, including its rounding errors.
func legacyBinder(name string) func(*Aggregator) error {
	switch name {
	case "SUM":
		return bindLegacySum
	case "SUM_LIST":
		return bindLegacyListSum
	case "AVG":
		return bindLegacyAverage
	case "STDDEV_SAMPLE":
		return legacyMoments(func(m moments) float64 { return math.Sqrt(m.variance()) })
	case "VAR_SAMP", "STDDEV_SAMP":
		return legacyMoments(moments.variance)
	case "CORRELATION":
		return legacyMoments(func(m moments) float64 { return m.xy / math.Sqrt(m.xx*m.yy) })
	case "HISTOGRAM":
		const maxKeys = 1000
		return func(g *Aggregator) error {
			occurrencesOf(g, maxKeys)
			return nil
		}
	case "ATTR":
		return func(g *Aggregator) error {
			occurrencesOf(g, math.MaxInt)
			g.result = commonValue
			return nil
		}
	}
	return nil
}

func bindLegacySum(g *Aggregator) error {
	g.Type = g.Parameters[0]
	switch g.Type.Kind {
	case types.IntegerKind:
		sumOf(g, func(a Args) int32 { return a[0].(int32) })
	case types.BigintKind:
		sumOf(g, func(a Args) int64 { return a[0].(int64) })
	case types.DoubleKind:
		sumOf(g, func(a Args) float64 { return a.float(0) })
	default:
		g.empty = decimal.New(0, -int32(g.Type.Scale))
		g.merge = func(x, y any) (any, error) { return x.(decimal.Decimal).Add(y.(decimal.Decimal)), nil }
		g.add = func(state any, a Args) (any, error) { return g.merge(state, a[0]) }
		g.subtract = func(state any, a Args) (any, error) { return g.merge(state, a.decimal(0).Neg()) }
		g.result = func(state any) (any, error) { return FitDecimal(state.(decimal.Decimal), g.Type) }
	}
	return nil
}

func bindLegacyListSum(g *Aggregator) error {
	g.Type = g.Parameters[0].Elem
	switch g.Type.Kind {
	case types.IntegerKind:
		sumOf(g, sumOfElements[int32])
	case types.BigintKind:
		sumOf(g, sumOfElements[int64])
	default:
		sumOf(g, sumOfElements[float64])
	}
	return nil
}

func sumOfElements[N number](a Args) (sum N) {
	for _, v := range a.array(0) {
		sum += valueOrZero[N](v)
	}
	return sum
}

// bindLegacyAverage keeps the count and the sum as its state.
func bindLegacyAverage(g *Aggregator) error {
	g.Parameters, g.empty = []*types.Type{types.Double}, []any{0.0, 0.0}
	plus := func(state any, count, sum float64) (any, error) {
		s := Args(state.([]any))
		if s.float(0)+count == 0 {
			return nil, nil // An empty group starts again, without the rounding errors of its earlier rows.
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
		return s.float(1) / max(s.float(0), 1), nil
	}
	return nil
}

// moments summarizes pairs of numbers: their count, their sums, and the sums of the products of their deviations from
// the means. Unlike plain sums of squares, these stay accurate for large numbers that are close together.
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

func (m moments) variance() float64 {
	if m.n < 2 {
		return 0
	}
	return max(m.xx, 0) / (m.n - 1)
}

func legacyMoments(result func(moments) float64) func(*Aggregator) error {
	weighted := func(n float64) step {
		return func(state any, a Args) (any, error) {
			return momentsOf(state).plus(moments{n: n, x: n * a.float(0), y: n * optional(a, 1, 0.0)}), nil
		}
	}
	return func(g *Aggregator) error {
		g.add, g.subtract = weighted(1), weighted(-1)
		g.merge = func(x, y any) (any, error) { return momentsOf(x).plus(momentsOf(y)), nil }
		g.result = func(state any) (any, error) { return result(momentsOf(state)), nil }
		return nil
	}
}

// legacyDistinct returns the aggregator for f(DISTINCT x) whose state is a map with the count of each value.
func (g *Aggregator) legacyDistinct() *Aggregator {
	d := *g
	d.ofDistinct = g
	occurrencesOf(&d, math.MaxInt)
	d.result = func(state any) (any, error) {
		if g.name == "COUNT" {
			return int64(len(state.(types.MapValue))), nil
		}
		accumulator, args := g.NewAccumulator(), slices.Clone(g.call.Constants)
		for _, e := range state.(types.MapValue) {
			args[0] = e.Key
			if err := accumulator.Add(args); err != nil {
				return nil, err
			}
		}
		return accumulator.Result()
	}
	return &d
}
