package function

import (
	"cmp"
	"math"
	"math/rand/v2"
	"strings"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/types"
)

func mathFunctions() []*Function {
	return []*Function{
		define("ABS", "Returns the absolute value.", `ABS(-1.50)`, `1.50`,
			fallible("x INTEGER -> INTEGER", checkedAbs[int32]), fallible("x BIGINT -> BIGINT", checkedAbs[int64]),
			simple("x DECIMAL -> DECIMAL", func(a Args) any { return a.decimal(0).Abs() }), mapDouble(math.Abs)),
		define("SIGN", "Returns -1 for a negative number, 1 for a positive one, and otherwise 0.", `SIGN(-8)`, `-1`,
			simple("x DOUBLE -> INTEGER", func(a Args) any {
				if math.IsNaN(a.float(0)) {
					return int32(0)
				}
				return int32(cmp.Compare(a.float(0), 0))
			})),
		// Package expr compiles MOD as the operator %.
		define("MOD", "Returns x % y, the remainder of a division. It has the sign of x.", `MOD(-7, 3)`, `-1`,
			declared("x INTEGER, y INTEGER -> INTEGER"), declared("x BIGINT, y BIGINT -> BIGINT"),
			declared("x DECIMAL, y DECIMAL -> DECIMAL"), declared("x DOUBLE, y DOUBLE -> DOUBLE")),
		define("SQRT", "Returns the square root.", `SQRT(6.25)`, `2.5`, mapDouble(math.Sqrt)),
		define("CBRT", "Returns the cube root.", `CBRT(-27)`, `-3.0`, mapDouble(math.Cbrt)),
		define("EXP", "Raises Euler's number to a power.", `ROUND(EXP(1), 3)`, `2.718`, mapDouble(math.Exp)),
		define("LN", "Returns the natural logarithm.", `ROUND(LN(10), 3)`, `2.303`, mapDouble(math.Log)),
		define("LOG", "Returns the logarithm. Without a base it is the natural one. "+
			"Over the PostgreSQL protocol, the default base is 10.",
			`LOG(2, 16)`, `4.0`, mapDouble(math.Log),
			simple("base DOUBLE, x DOUBLE -> DOUBLE", func(a Args) any {
				if a.float(0) <= 0 || a.float(0) == 1 {
					return math.NaN()
				}
				return math.Log(a.float(1)) / math.Log(a.float(0))
			})),
		define("POWER POW", "Raises a number to a power.", `POWER(2, 10)`, `1024.0`,
			simple("base DOUBLE, exponent DOUBLE -> DOUBLE", func(a Args) any {
				return math.Pow(a.float(0), a.float(1))
			})),
		define("RANDOM", "Returns a random number that is at least 0 and less than 1.", `FLOOR(RANDOM())`, `0.0`,
			volatile("-> DOUBLE", func() any { return rand.Float64() })),
		define("GEO_DISTANCE", "Returns the great-circle distance between two points that are given in degrees. "+
			"The unit is KM, which is the default, or MILES.", `ROUND(GEO_DISTANCE(50, 14, 49, 14))`, `111`,
			fallible("lat1 DOUBLE, lon1 DOUBLE, lat2 DOUBLE, lon2 DOUBLE, unit STRING? -> DOUBLE", distance).
				withNulls()),
	}
}

func trigonometricFunctions() []*Function {
	return []*Function{
		define("PI", "Returns π.", `PI()`, `3.141592653589793`, simple("-> DOUBLE", func(Args) any { return math.Pi })),
		define("DEGREES", "Converts radians to degrees.", `DEGREES(PI())`, `180.0`,
			mapDouble(func(x float64) float64 { return x * (180 / math.Pi) })),
		define("RADIANS", "Converts degrees to radians.", `RADIANS(90) / PI()`, `0.5`, mapDouble(radians)),
		define("SIN", "Returns the sine of an angle in radians.", `ROUND(SIN(1), 3)`, `0.841`, mapDouble(math.Sin)),
		define("COS", "Returns the cosine of an angle in radians.", `ROUND(COS(1), 3)`, `0.54`, mapDouble(math.Cos)),
		define("TAN", "Returns the tangent of an angle in radians.", `ROUND(TAN(1), 3)`, `1.557`, mapDouble(math.Tan)),
		define("COT", "Returns the cotangent of an angle in radians.", `ROUND(COT(1), 3)`, `0.642`,
			mapDouble(func(x float64) float64 { return 1 / math.Tan(x) })),
		define("ASIN", "Returns the inverse sine in radians.", `DEGREES(ASIN(1))`, `90.0`, mapDouble(math.Asin)),
		define("ACOS", "Returns the inverse cosine in radians.", `DEGREES(ACOS(-1))`, `180.0`, mapDouble(math.Acos)),
		define("ATAN", "Returns the inverse tangent in radians.", `DEGREES(ATAN(1))`, `45.0`, mapDouble(math.Atan)),
		define("ATAN2", "Returns the angle of the point (x, y) in radians.", `DEGREES(ATAN2(1, 0))`, `90.0`,
			simple("y DOUBLE, x DOUBLE -> DOUBLE", func(a Args) any { return math.Atan2(a.float(0), a.float(1)) })),
		define("SINH", "Returns the hyperbolic sine.", `ROUND(SINH(1), 3)`, `1.175`, mapDouble(math.Sinh)),
		define("COSH", "Returns the hyperbolic cosine.", `ROUND(COSH(1), 3)`, `1.543`, mapDouble(math.Cosh)),
		define("TANH", "Returns the hyperbolic tangent.", `ROUND(TANH(1), 3)`, `0.762`, mapDouble(math.Tanh)),
	}
}

func roundingFunctions() []*Function {
	const places = " Negative places are before the decimal point. With places, a DECIMAL keeps its scale."
	return []*Function{
		define("CEIL CEILING", "Rounds up to a whole number.", `CEIL(1.2)`, `2.0`,
			wholeVariants(math.Ceil, decimal.Decimal.Ceil)...),
		define("FLOOR", "Rounds down to a whole number.", `FLOOR(-1.2)`, `-2.0`,
			wholeVariants(math.Floor, decimal.Decimal.Floor)...),
		define("ROUND", "Rounds to the nearest number, and a half towards positive infinity."+places,
			`ROUND(2.345, 2)`, `2.350`, placesVariants(roundDouble, roundDecimal, 1)...),
		define("TRUNC", "Rounds towards zero."+places, `TRUNC(-2.7)`, `-2`,
			placesVariants(math.Trunc, decimal.Decimal.RoundDown, 0)...),
	}
}

func mapDouble(f func(float64) float64) Variant {
	return simple("x DOUBLE -> DOUBLE", func(a Args) any { return f(a.float(0)) })
}

func radians(degrees float64) float64 { return degrees * (math.Pi / 180) }

// distance uses the haversine formula.
func distance(_ *Budget, a Args) (any, error) {
	if hasNull(a[:4]) {
		return nil, nil
	}
	lat1, lon1, lat2, lon2 := a.float(0), a.float(1), a.float(2), a.float(3)
	if max(lat1, -lat1, lat2, -lat2) > 90 || max(lon1, -lon1, lon2, -lon2) > 180 {
		return nil, invalid("a latitude must be between -90 and 90, and a longitude between -180 and 180")
	}
	north, east := math.Sin(radians(lat2-lat1)/2), math.Sin(radians(lon2-lon1)/2)
	angle := 2 * math.Asin(math.Sqrt(min(1, north*north+east*east*math.Cos(radians(lat1))*math.Cos(radians(lat2)))))
	const earthRadiusKm, earthRadiusMiles = 6371, 3959
	switch strings.ToLower(trimControl(optional(a, 4, ""))) {
	case "", "km", "kilometer", "kilometers", "kilometre", "kilometres":
		return angle * earthRadiusKm, nil
	case "mi", "mile", "miles":
		return angle * earthRadiusMiles, nil
	}
	return nil, invalid("the unit must be KM or MILES")
}

// withCarry returns a DECIMAL type that also holds the values of t after they are rounded away from zero.
//
// Differs from ksqlDB: ROUND, CEIL and FLOOR of a DECIMAL have one more digit before the decimal point than their
// argument. In ksqlDB, a result such as ROUND(9.5) does not fit into its type.
func withCarry(t *types.Type, digits int) *types.Type {
	return types.Decimal(min(t.Precision+digits, MaxPrecision), t.Scale)
}

func wholeVariants(ofDouble func(float64) float64, ofDecimal func(decimal.Decimal) decimal.Decimal) []Variant {
	return []Variant{
		simple("x INTEGER -> INTEGER", firstArg),
		simple("x BIGINT -> BIGINT", firstArg),
		prepared("x DECIMAL -> DECIMAL", func(c *Call) error {
			c.Type = withCarry(c.Type, 1)
			c.Eval = func(_ *Budget, a Args) (any, error) { return FitDecimal(ofDecimal(a.decimal(0)), c.Type) }
			return nil
		}),
		mapDouble(ofDouble),
	}
}

// placesVariants returns the variants of ROUND and TRUNC. carry is the number of digits by which a result can grow.
func placesVariants(
	ofDouble func(float64) float64, ofDecimal func(decimal.Decimal, int32) decimal.Decimal, carry int,
) []Variant {
	round := func(a Args) decimal.Decimal {
		// Places outside the digits of the number all give the same result, but would need huge powers of ten.
		d := ToDecimal(a[0])
		return ofDecimal(d, min(max(optional[int32](a, 1, 0), -d.Exponent()-int32(Digits(d))-1), -d.Exponent()))
	}
	return []Variant{
		simple("x BIGINT -> BIGINT", firstArg),
		prepared("x DECIMAL, places INTEGER? -> DECIMAL", func(c *Call) error {
			if len(c.Parameters) == 1 {
				c.Type = types.Decimal(max(1, c.Type.Precision-c.Type.Scale), 0)
			}
			c.Type = withCarry(c.Type, carry)
			c.Eval = func(_ *Budget, a Args) (any, error) { return FitDecimal(round(a), c.Type) }
			return nil
		}),
		fallible("x DOUBLE -> BIGINT", func(_ *Budget, a Args) (any, error) {
			return toInteger[int64](ofDouble(a.float(0)))
		}),
		fallible("x DOUBLE, places INTEGER -> DOUBLE", func(b *Budget, a Args) (any, error) {
			const conversionWork = 512
			if !isFinite(a.float(0)) {
				return a[0], nil
			}
			return round(a).InexactFloat64(), b.Spend(conversionWork)
		}),
	}
}

func roundDouble(x float64) float64 {
	if x-math.Floor(x) >= 0.5 {
		return math.Ceil(x)
	}
	return math.Floor(x)
}

func roundDecimal(d decimal.Decimal, places int32) decimal.Decimal {
	return d.Add(decimal.New(5, -places-1)).RoundFloor(places)
}
