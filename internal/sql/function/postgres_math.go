package function

import (
	"cmp"
	"math"
	"slices"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/types"
)

// postgresOperators returns the arithmetic operators. They fail where ksqlDB's return infinity.
func postgresOperators() []*Function {
	return []*Function{
		postgres("+", slices.Concat(numberOperator('+'), timeAddition())...),
		postgres("-", slices.Concat(numberOperator('-'), timeSubtraction(), negation())...),
		postgres("*", append(numberOperator('*'),
			fallible("x INTERVAL, factor DOUBLE -> INTERVAL", multiplyInterval),
			fallible("factor DOUBLE, x INTERVAL -> INTERVAL", swapped(multiplyInterval)))...),
		postgres("/", append(numberOperator('/'), fallible("x INTERVAL, y DOUBLE -> INTERVAL", divideInterval))...),
		postgres("MOD %", numberOperator('%')...),
	}
}

func swapped(eval Eval) Eval {
	return func(b *Budget, a Args) (any, error) { return eval(b, Args{a[1], a[0]}) }
}

func numberOperator(op byte) []Variant {
	return []Variant{
		fallible("x INTEGER, y INTEGER -> INTEGER", func(_ *Budget, a Args) (any, error) {
			return CheckedInteger(op, a[0].(int32), a[1].(int32))
		}),
		fallible("x BIGINT, y BIGINT -> BIGINT", func(_ *Budget, a Args) (any, error) {
			return CheckedInteger(op, a[0].(int64), a[1].(int64))
		}),
		fallible("x NUMERIC, y NUMERIC -> NUMERIC", func(_ *Budget, a Args) (any, error) {
			return numericOperation(op, a.decimal(0), a.decimal(1))
		}),
		fallible("x DOUBLE, y DOUBLE -> DOUBLE", func(_ *Budget, a Args) (any, error) {
			return checkedDouble(op, a.float(0), a.float(1))
		}),
	}
}

func negation() []Variant {
	return []Variant{
		fallible("x INTEGER -> INTEGER", negate[int32]), fallible("x BIGINT -> BIGINT", negate[int64]),
		simple("x DECIMAL -> DECIMAL", func(a Args) any { return a.decimal(0).Neg() }),
		mapDouble(func(x float64) float64 { return -x }),
		fallible("x INTERVAL -> INTERVAL", func(_ *Budget, a Args) (any, error) {
			return combineIntervals('-', types.IntervalValue{}, a.interval(0))
		}),
	}
}

func negate[N int32 | int64](_ *Budget, a Args) (any, error) { return CheckedInteger('-', 0, a[0].(N)) }

func checkedAbs[N int32 | int64](b *Budget, a Args) (any, error) {
	if a[0].(N) < 0 {
		return negate[N](b, a)
	}
	return a[0], nil
}

// CheckedInteger applies one of the operators +, -, *, / and %. It fails if the result does not fit, or for a division
// by zero.
func CheckedInteger[N int32 | int64](op byte, x, y N) (result N, _ error) {
	var fits bool
	switch {
	case op == '+':
		result = x + y
		fits = result > x == (y > 0)
	case op == '-':
		result = x - y
		fits = result < x == (y > 0)
	case op == '*':
		result = x * y
		fits = x == 0 || result/x == y && (x >= 0 || y >= 0 || result > 0)
	case y == 0:
		return 0, DivisionByZero()
	case op == '/':
		result = x / y
		fits = x >= 0 || y >= 0 || result >= 0
	default:
		result, fits = x%y, true
	}
	if !fits {
		return 0, integerOutOfRange()
	}
	return result, nil
}

func checkedDouble(op byte, x, y float64) (result float64, _ error) {
	mayBeZero := true
	switch {
	case op == '+':
		result = x + y
	case op == '-':
		result = x - y
	case op == '*':
		result, mayBeZero = x*y, x == 0 || y == 0
	case y == 0 && !math.IsNaN(x):
		return 0, DivisionByZero()
	case op == '/':
		result, mayBeZero = x/y, x == 0
	default:
		result = math.Mod(x, y)
	}
	if isFinite(x) && isFinite(y) && (!isFinite(result) || result == 0 && !mayBeZero) {
		return 0, doubleOutOfRange()
	}
	return result, nil
}

func numericOperation(op byte, x, y decimal.Decimal) (any, error) {
	switch {
	case op == '+':
		return fitNumeric(x.Add(y))
	case op == '-':
		return fitNumeric(x.Sub(y))
	case op == '*':
		return fitNumeric(x.Mul(y))
	case y.IsZero():
		return nil, DivisionByZero()
	case op == '/':
		return fitNumeric(x.DivRound(y, quotientScale(x, y)))
	}
	return fitNumeric(x.Mod(y).Round(-min(x.Exponent(), y.Exponent())))
}

// quotientScale returns the scale that PostgreSQL chooses for x / y. The quotient gets at least 16 significant
// digits. Its size is estimated from the first digits of the operands in base 10000.
func quotientScale(x, y decimal.Decimal) int32 {
	const significantDigits, groupDigits = 16, 4
	firstGroup := func(d decimal.Decimal) (weight int32, value int64) {
		if d.IsZero() {
			return 0, 0
		}
		weight = (int32(Digits(d)) + d.Exponent() - 1) >> 2 // This divides by groupDigits and rounds down.
		return weight, d.Abs().Shift(-weight * groupDigits).IntPart()
	}
	xWeight, xFirst := firstGroup(x)
	yWeight, yFirst := firstGroup(y)
	weight := xWeight - yWeight
	if xFirst <= yFirst {
		weight--
	}
	return min(max(significantDigits-weight*groupDigits, -x.Exponent(), -y.Exponent(), 0), MaxPrecision)
}

func postgresMath() []*Function {
	log10 := func(x float64) float64 {
		// math.Log10 is not exact for all powers of ten.
		if whole := math.Round(math.Log10(x)); math.Abs(whole) < 309 && math.Pow10(int(whole)) == x {
			return whole
		}
		return math.Log10(x)
	}
	logarithm := func(a Args) (float64, error) {
		if a.float(0) <= 0 || a.float(1) <= 0 {
			return 0, outsideDomain()
		}
		return checkedDouble('/', log10(a.float(1)), log10(a.float(0)))
	}
	return []*Function{
		postgres("SQRT", realVariants(unary(math.Sqrt))...),
		postgres("EXP", realVariants(nonZero(unary(math.Exp)))...),
		postgres("LN", realVariants(unary(math.Log))...),
		postgres("LOG10", realVariants(unary(log10))...),
		postgres("LOG", append(realVariants(unary(log10)), viaDouble("base NUMERIC, x NUMERIC", logarithm))...),
		postgres("POWER POW", viaDouble("base DECIMAL, exponent NUMERIC", power),
			viaDouble("base NUMERIC, exponent DECIMAL", power), ofDoubles("base DOUBLE, exponent DOUBLE", power)),
		postgres("SIN", ofDoubles("x DOUBLE", unary(math.Sin))),
		postgres("COS", ofDoubles("x DOUBLE", unary(math.Cos))),
		postgres("TAN", ofDoubles("x DOUBLE", unary(math.Tan))),
		postgres("COT", ofDoubles("x DOUBLE", func(a Args) (float64, error) {
			tangent, err := unary(math.Tan)(a)
			return 1 / tangent, err
		})),
		postgres("ASIN", ofDoubles("x DOUBLE", unary(math.Asin))),
		postgres("ACOS", ofDoubles("x DOUBLE", unary(math.Acos))),
		postgres("DEGREES", ofDoubles("x DOUBLE", unary(func(x float64) float64 { return x / (math.Pi / 180) }))),
	}
}

// realFunction computes a function whose arguments are all DOUBLE.
type realFunction func(Args) (float64, error)

func outsideDomain() error { return invalid("the function is not defined for this argument") }

// unary returns a function that fails instead of turning a number into NaN or infinity.
func unary(f func(float64) float64) realFunction {
	return func(a Args) (float64, error) {
		switch x, result := a.float(0), f(a.float(0)); {
		case math.IsNaN(result) && !math.IsNaN(x), x == 0 && !isFinite(result):
			return 0, outsideDomain()
		case isFinite(x) && !isFinite(result):
			return 0, doubleOutOfRange()
		default:
			return result, nil
		}
	}
}

// nonZero returns a function that fails if the result for a finite argument is 0, which is an underflow.
func nonZero(f realFunction) realFunction {
	return func(a Args) (float64, error) {
		result, err := f(a)
		if err == nil && result == 0 && isFinite(a.float(0)) {
			err = doubleOutOfRange()
		}
		return result, err
	}
}

func power(a Args) (float64, error) {
	base, exponent := a.float(0), a.float(1)
	switch result := math.Pow(base, exponent); {
	case base == 0 && exponent < 0, base < 0 && exponent != math.Floor(exponent) && !math.IsNaN(exponent):
		return 0, outsideDomain()
	case isFinite(base) && isFinite(exponent) && (!isFinite(result) || result == 0 && base != 0):
		return 0, doubleOutOfRange()
	default:
		return result, nil
	}
}

func realVariants(f realFunction) []Variant {
	return []Variant{viaDouble("x DECIMAL", f), ofDoubles("x DOUBLE", f)}
}

func ofDoubles(parameters string, f realFunction) Variant {
	return fallible(parameters+" -> DOUBLE", func(_ *Budget, a Args) (any, error) { return f(a) })
}

// viaDouble returns a variant for numeric arguments that has only the precision of a DOUBLE.
func viaDouble(parameters string, f realFunction) Variant {
	return fallible(parameters+" -> NUMERIC", f.ofDecimals)
}

func (f realFunction) ofDecimals(_ *Budget, a Args) (_ any, err error) {
	doubles := make(Args, len(a))
	for i := range a {
		if doubles[i], err = decimalToDouble(a.decimal(i)); err != nil {
			return nil, err
		}
	}
	result, err := f(doubles)
	if err != nil {
		return nil, err
	}
	return doubleToDecimal(result, types.Numeric)
}

// postgresRounding returns the functions for signs and rounding. Except in ABS, an integer becomes a DOUBLE. The type
// matters, because a division of integers would drop the fraction.
func postgresRounding() []*Function {
	whole := func(ofDecimal func(decimal.Decimal) decimal.Decimal, ofDouble func(float64) float64) []Variant {
		return []Variant{mapDecimal(ofDecimal), mapDouble(ofDouble)}
	}
	sign := func(x float64) float64 {
		if math.IsNaN(x) {
			return 0
		}
		return float64(cmp.Compare(x, 0))
	}
	return []*Function{
		postgres("ABS", fallible("x INTEGER -> INTEGER", checkedAbs[int32]),
			fallible("x BIGINT -> BIGINT", checkedAbs[int64]), mapDecimal(decimal.Decimal.Abs), mapDouble(math.Abs)),
		postgres("SIGN", whole(func(d decimal.Decimal) decimal.Decimal { return ToDecimal(int64(d.Sign())) }, sign)...),
		postgres("CEIL CEILING", whole(decimal.Decimal.Ceil, math.Ceil)...),
		postgres("FLOOR", whole(decimal.Decimal.Floor, math.Floor)...),
		postgres("ROUND", postgresPlaces(decimal.Decimal.Round, math.RoundToEven)...),
		postgres("TRUNC", postgresPlaces(decimal.Decimal.RoundDown, math.Trunc)...),
	}
}

func mapDecimal(f func(decimal.Decimal) decimal.Decimal) Variant {
	return fallible("x DECIMAL -> NUMERIC", func(_ *Budget, a Args) (any, error) { return fitNumeric(f(a.decimal(0))) })
}

// postgresPlaces returns the variants of ROUND and TRUNC. PostgreSQL lacks the last one, which acts like a cast to
// numeric.
func postgresPlaces(ofDecimal func(decimal.Decimal, int32) decimal.Decimal, ofDouble func(float64) float64) []Variant {
	round := func(_ *Budget, a Args) (any, error) {
		places := min(max(optional[int32](a, 1, 0), -MaxPrecision-1), MaxPrecision+1)
		return fitNumeric(ofDecimal(a.decimal(0), places).Round(max(places, 0)))
	}
	return []Variant{
		fallible("x DECIMAL -> NUMERIC", round),
		mapDouble(ofDouble),
		fallible("x NUMERIC, places INTEGER -> NUMERIC", round),
		fallible("x DOUBLE, places INTEGER -> NUMERIC", func(b *Budget, a Args) (any, error) {
			d, err := doubleToDecimal(a.float(0), types.Numeric)
			if err != nil {
				return nil, err
			}
			return round(b, Args{d, a[1]})
		}),
	}
}
