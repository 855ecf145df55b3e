package function

import (
	"math"
	"strconv"
	"strings"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/pgtext"
	"moldau.dev/moldau/internal/sql/types"
)

// Conversion converts a value to another type. The conversions that Cast and Coerce return leave NULL unchanged.
type Conversion = func(any) (any, error)

// Cast returns the conversion of CAST. Compound values are converted element by element, and fields by their names.
func Cast(from, to *types.Type) (Conversion, error) { return cast(from, to, castScalar) }

func cast(from, to *types.Type, rule scalarRule) (Conversion, error) {
	if convert := conversion(from, to, rule); convert != nil {
		return convert, nil
	}
	err := types.ErrInvalid.Errorf("cannot cast %s to %s", from, to)
	switch {
	case from.Kind == types.BytesKind:
		err = err.WithHint("use a function such as FROM_BYTES or INT_FROM_BYTES")
	case from.Kind == types.TimestampKind, to.Kind == types.TimestampKind:
		err = err.WithHint("UNIX_TIMESTAMP and FROM_UNIXTIME convert between timestamps and milliseconds")
	}
	return nil, err
}

// scalarRule returns the conversion of values that are not NULL, or nil if there is none.
type scalarRule func(from, to *types.Type) Conversion

func conversion(from, to *types.Type, rule scalarRule) Conversion {
	var convert Conversion
	switch {
	case from.Kind == types.NullKind || from.Equal(to):
		return unchanged
	case from.Kind != to.Kind || !from.IsCompound():
		convert = rule(from, to)
	case from.Kind == types.ArrayKind:
		convert = arrayConversion(conversion(from.Elem, to.Elem, rule))
	case from.Kind == types.MapKind:
		convert = mapConversion(conversion(from.Key, to.Key, rule), conversion(from.Elem, to.Elem, rule))
	default:
		convert = structConversion(from, to, rule)
	}
	if convert == nil {
		return nil
	}
	return func(v any) (any, error) {
		if v == nil {
			return nil, nil
		}
		return convert(v)
	}
}

func unchanged(v any) (any, error) { return v, nil }

// growth measures the elements of one converted value. They can be much larger than the original ones, for example if
// the conversion adds fields to each STRUCT of an ARRAY.
type growth struct {
	size int
	err  error
}

// convert converts an element. It does nothing after an error.
func (g *growth) convert(convert Conversion, v any) (result any) {
	if g.err != nil {
		return nil
	}
	result, g.err = convert(v)
	if g.err == nil {
		g.size += types.Size(result)
		g.err = (&Budget{Memory: MaxRowMemory}).fits(g.size)
	}
	return result
}

func arrayConversion(elem Conversion) Conversion {
	if elem == nil {
		return nil
	}
	return func(v any) (any, error) {
		var g growth
		result := make([]any, len(v.([]any)))
		for i, e := range v.([]any) {
			result[i] = g.convert(elem, e)
		}
		return result, g.err
	}
}

func mapConversion(key, value Conversion) Conversion {
	if key == nil || value == nil {
		return nil
	}
	return func(v any) (any, error) {
		var g growth
		result := make([]types.Entry, len(v.(types.MapValue)))
		for i, e := range v.(types.MapValue) {
			result[i] = types.Entry{Key: g.convert(key, e.Key), Value: g.convert(value, e.Value)}
		}
		if g.err != nil {
			return nil, g.err
		}
		return types.NewMap(result), nil
	}
}

func structConversion(from, to *types.Type, rule scalarRule) Conversion {
	indexes := fieldIndexes(from)
	sources, conversions := make([]int, len(to.Fields)), make([]Conversion, len(to.Fields))
	for i, f := range to.Fields {
		if source, ok := indexes[f.Name]; ok {
			sources[i], conversions[i] = source, conversion(from.Fields[source].Type, f.Type, rule)
			if conversions[i] == nil {
				return nil
			}
		}
	}
	return func(v any) (any, error) {
		var g growth
		result := make(types.StructValue, len(sources))
		for i, convert := range conversions {
			if convert != nil {
				result[i] = g.convert(convert, v.(types.StructValue)[sources[i]])
			}
		}
		return result, g.err
	}
}

func castScalar(from, to *types.Type) Conversion {
	switch {
	case to.Kind == types.StringKind && from.Kind != types.BytesKind:
		return func(v any) (any, error) { return javaText(from, v) }
	case from.Kind == types.StringKind && !to.IsCompound():
		return func(v any) (any, error) { return parse(trimControl(v.(string)), to) }
	case from.IsNumeric() && to.IsNumeric():
		return numberConversion(to)
	case from.Kind == types.TimestampKind && to.Kind == types.TimestampKind:
		return unchanged // Local times are in UTC.
	case from.Kind == types.TimestampKind && to.Kind == types.DateKind:
		return func(v any) (any, error) { return dateOf(millis(v)), nil }
	case from.Kind == types.TimestampKind && to.Kind == types.TimeKind:
		return func(v any) (any, error) { return timeOf(millis(v)), nil }
	case from.Kind == types.DateKind && to.Kind == types.TimestampKind:
		return func(v any) (any, error) { return types.TimestampValue(millis(v)), nil }
	}
	return nil
}

func numberConversion(to *types.Type) Conversion {
	switch to.Kind {
	case types.IntegerKind:
		return toInteger[int32]
	case types.BigintKind:
		return toInteger[int64]
	case types.DoubleKind:
		return func(v any) (any, error) {
			if d, ok := v.(decimal.Decimal); ok {
				return d.InexactFloat64(), nil
			}
			return float64(toBigint(v)), nil
		}
	}
	return func(v any) (any, error) {
		if f, ok := v.(float64); ok && !isFinite(f) {
			return nil, invalid("cannot cast %v to %s", f, to)
		}
		return FitDecimal(ToDecimal(v), to)
	}
}

// toInteger drops the fraction of a number. It fails if the result does not fit.
func toInteger[N int32 | int64](v any) (any, error) {
	var n int64
	fits := true
	switch x := v.(type) {
	case float64:
		n, fits = int64(x), x >= math.MinInt64 && x < math.MaxInt64
	case decimal.Decimal:
		whole := x.BigInt()
		n, fits = whole.Int64(), whole.IsInt64()
	default:
		n = toBigint(v)
	}
	if !fits || int64(N(n)) != n {
		return nil, integerOutOfRange()
	}
	return N(n), nil
}

// toBigint widens an INTEGER or a BIGINT.
func toBigint(v any) int64 {
	if n, ok := v.(int32); ok {
		return int64(n)
	}
	return v.(int64)
}

func saturate(f float64) int64 {
	switch {
	case math.IsNaN(f):
		return 0
	case f >= math.MaxInt64:
		return math.MaxInt64
	}
	return int64(max(f, math.MinInt64))
}

func isFinite(f float64) bool { return !math.IsNaN(f) && !math.IsInf(f, 0) }

func parse(text string, to *types.Type) (any, error) {
	switch to.Kind {
	case types.BooleanKind:
		value, _ := ParseBoolean(text)
		return value, nil
	case types.IntegerKind:
		if n, err := strconv.ParseInt(text, 10, 32); err == nil {
			return int32(n), nil
		}
	case types.BigintKind:
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return n, nil
		}
	case types.DoubleKind:
		if f, err := strconv.ParseFloat(text, 64); err == nil && isFinite(f) {
			return f, nil
		}
	case types.DecimalKind:
		if d, err := ParseDecimal(text); err == nil {
			return FitDecimal(d, to)
		}
	case types.BytesKind:
		return toBytes(text, "base64")
	case types.DateKind, types.TimeKind, types.TimestampKind:
		return parseISO(text, to)
	case types.IntervalKind:
		return pgtext.Parse(to, text)
	}
	return nil, invalid("the text is not a valid %s", to)
}

// ParseBoolean parses a prefix of true, yes, false or no in any case. Other texts give false, and ok is false.
func ParseBoolean(text string) (value, ok bool) {
	abbreviates := func(word string) bool {
		return text != "" && strings.EqualFold(text, word[:min(len(text), len(word))])
	}
	value = abbreviates("true") || abbreviates("yes")
	return value, value || abbreviates("false") || abbreviates("no")
}
