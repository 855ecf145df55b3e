package function

import "moldau.dev/moldau/internal/sql/types"

func basicAggregates() []*Function {
	return []*Function{
		define("COUNT", "Counts the values that are not NULL. `COUNT(*)` counts rows.", `COUNT(qty)`, `3`,
			aggregating("value ANY? -> BIGINT", bindCount)),
		define("COUNT_DISTINCT APPROX_COUNT_DISTINCT", "Estimates the number of distinct values in at most 16 KiB. "+
			"It is exact up to 2,000 values, and then has a typical error of 1%. `COUNT(DISTINCT x)` is always exact.",
			`COUNT_DISTINCT(item)`, `3`, aggregating("value ANY -> BIGINT", bindSketch)),
		define("SUM", "Returns the sum, or NULL without values. The sum of INTEGER values is a BIGINT, "+
			"and the sum of DECIMAL values has 19 more digits.", `SUM(qty)`, `12`,
			aggregating("x INTEGER -> BIGINT", bindSum), aggregating("x BIGINT -> BIGINT", bindSum),
			aggregating("x DECIMAL -> DECIMAL", bindSum), aggregating("x DOUBLE -> DOUBLE", bindSum)),
		define("SUM_LIST", "Returns the sum of the elements of all arrays, or 0 without elements.",
			`SUM_LIST(ARRAY[qty, 1])`, `16`,
			aggregating("array ARRAY<INTEGER> -> BIGINT", bindListSum),
			aggregating("array ARRAY<BIGINT> -> BIGINT", bindListSum),
			aggregating("array ARRAY<DOUBLE> -> DOUBLE", bindListSum)),
		define("MIN", "Returns the smallest value.", `MIN(qty)`, `2`, extremeVariant("value T -> T", descending)),
		define("MAX", "Returns the largest value.", `MAX(qty)`, `6`, extremeVariant("value T -> T", ascending)),
		define("BOOL_AND EVERY", "Reports whether all values are true.", `BOOL_AND(qty > 2)`, `false`,
			extremeVariant("value BOOLEAN -> BOOLEAN", descending)),
		define("BOOL_OR", "Reports whether any value is true.", `BOOL_OR(qty > 2)`, `true`,
			extremeVariant("value BOOLEAN -> BOOLEAN", ascending)),
	}
}

// statisticalAggregates returns the mean and the functions of the deviations from it.
//
// Differs from ksqlDB: SUM and AVG of no values are NULL, and so is a variance of fewer than two values. That is
// standard SQL. ksqlDB returns 0, which cannot be told from a real result.
//
// Differs from ksqlDB: STDDEV_SAMP returns the standard deviation. In ksqlDB, it returns the variance.
func statisticalAggregates() []*Function {
	return []*Function{
		define("AVG", "Returns the mean, or NULL without values.", `AVG(qty)`, `4.0`,
			averageVariant("x BIGINT"), averageVariant("x DECIMAL"), averageVariant("x DOUBLE")),
		define("STDDEV_SAMPLE STDDEV", "Returns the sample standard deviation, or NULL for fewer than two values.",
			`STDDEV_SAMPLE(qty)`, `2.0`, varianceVariant(1, true)),
		define("STDDEV_SAMP", "Returns the same as STDDEV_SAMPLE.",
			`STDDEV_SAMP(qty)`, `2.0`, varianceVariant(1, true)),
		define("VAR_SAMP VARIANCE", "Returns the sample variance, or NULL for fewer than two values.",
			`VAR_SAMP(qty)`, `4.0`, varianceVariant(1, false)),
		define("CORRELATION CORR", "Returns Pearson's correlation coefficient, or NaN if a column does not vary.",
			`CORRELATION(qty, 10 - qty)`, `-1.0`, sumsVariant("x DOUBLE, y DOUBLE", sumXY, func(s *sums) any {
				r, _ := s.correlation()
				return r
			})),
	}
}

// sumsVariant returns a function of the sums up to lastTerm.
func sumsVariant(parameters string, lastTerm int, result func(*sums) any) Variant {
	return aggregating(parameters+" -> DOUBLE", func(g *Aggregator) error {
		exactly(g, lastTerm, (*sums).includeRow, func(s *sums) (any, error) { return result(s), nil })
		return nil
	})
}

func averageVariant(parameter string) Variant {
	return aggregating(parameter+" -> DOUBLE", func(g *Aggregator) error {
		scale := g.Parameters[0].Scale
		exactly(g, sumX, (*sums).includeRow, func(s *sums) (any, error) {
			if s.rows() == 0 {
				return nil, nil
			}
			return s.mean(scale), nil
		})
		return nil
	})
}

func varianceVariant(correction int64, isRoot bool) Variant {
	return sumsVariant("x DOUBLE", sumXX, func(s *sums) any { return s.variance(correction, isRoot) })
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

// bindSum checks the range of the result and not of the state. A row that is left out of the state would make all later
// sums wrong.
//
// Differs from ksqlDB: the SUM of INTEGER values is a BIGINT, and the SUM of DECIMAL values has 19 more digits. While a
// sum is too large even for that type, a continuous query emits NULL and counts an error. In ksqlDB, a sum has the type
// of its values, so an integer silently wraps around, and a DECIMAL stops the query for all groups.
func bindSum(g *Aggregator) error {
	const extraDigits = 19
	if t := g.Type; t.Kind == types.DecimalKind {
		g.Type = types.Decimal(max(t.Precision, min(t.Precision+extraDigits, MaxPrecision)), t.Scale)
	}
	exactly(g, sumX, (*sums).includeRow, func(s *sums) (any, error) {
		if s.rows() == 0 {
			return nil, nil
		}
		return s.total(g.Type)
	})
	return nil
}

func bindListSum(g *Aggregator) error {
	include := func(s *sums, sign int64, a Args) {
		for i, v := range a.array(0) {
			if v != nil {
				s.includeRow(sign, a.array(0)[i:])
			}
		}
	}
	exactly(g, sumX, include, func(s *sums) (any, error) { return s.total(g.Type) })
	return nil
}

func extremeVariant(signature string, direction int) Variant {
	return extremeVariantBy(types.Compare, signature, direction)
}

func extremeVariantBy(compare func(a, b any) int, signature string, direction int) Variant {
	return aggregating(signature, func(g *Aggregator) error {
		g.add = func(state any, a Args) (any, error) { return extremeBy(compare, direction, state, a[0]), nil }
		g.merge = func(x, y any) (any, error) { return extremeBy(compare, direction, x, y), nil }
		g.holds = func(state, v any) bool { return compare(state, v) == 0 }
		return nil
	})
}
