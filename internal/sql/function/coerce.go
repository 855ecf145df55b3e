package function

import (
	"slices"

	"moldau.dev/moldau/internal/sql/types"
)

// CommonType returns the narrowest type to which both types convert implicitly, and reports whether there is one.
// Numbers widen from INTEGER through BIGINT and DECIMAL to DOUBLE. Two STRUCT types give the union of their fields.
func CommonType(a, b *types.Type) (*types.Type, bool) {
	switch {
	case b.Kind == types.NullKind, a.Equal(b):
		return a, true
	case a.Kind == types.NullKind:
		return b, true
	case a.Kind == types.TimestampKind && b.Kind == types.TimestampKind:
		return types.Timestamp, true
	case a.IsNumeric() && b.IsNumeric() && max(numericRank(a), numericRank(b)) == decimalRank:
		if a.Equal(types.Numeric) || b.Equal(types.Numeric) {
			return types.Numeric, true
		}
		a, b = AsDecimal(a), AsDecimal(b)
		scale := max(a.Scale, b.Scale)
		return types.Decimal(max(a.Precision-a.Scale, b.Precision-b.Scale)+scale, scale), true
	case isWidening(a, b):
		return b, true
	case isWidening(b, a):
		return a, true
	case a.Kind != b.Kind:
		return nil, false
	case a.Kind == types.StructKind:
		return commonStruct(a, b)
	}
	elem, ok := CommonType(a.Elem, b.Elem)
	if !ok || a.Kind == types.ArrayKind {
		return types.Array(elem), ok
	}
	key, ok := CommonType(a.Key, b.Key)
	return types.Map(key, elem), ok
}

func commonStruct(a, b *types.Type) (*types.Type, bool) {
	fields, indexes := slices.Clone(a.Fields), fieldIndexes(a)
	for _, f := range b.Fields {
		if i, ok := indexes[f.Name]; !ok {
			fields = append(fields, f)
		} else if fields[i].Type, ok = CommonType(fields[i].Type, f.Type); !ok {
			return nil, false
		}
	}
	return types.Struct(fields...), true
}

func fieldIndexes(t *types.Type) map[string]int {
	indexes := make(map[string]int, len(t.Fields))
	for i, f := range t.Fields {
		indexes[f.Name] = i
	}
	return indexes
}

// isWidening reports whether one scalar kind converts implicitly to another.
func isWidening(from, to *types.Type) bool {
	switch from.Kind {
	case types.StringKind:
		return to.Kind == types.DateKind || to.Kind == types.TimeKind || to.Kind == types.TimestampKind ||
			to.Kind == types.IntervalKind
	case types.DateKind:
		return to.Kind == types.TimestampKind
	}
	return from.IsNumeric() && numericRank(from) < numericRank(to)
}

// decimalRank is the numericRank of DECIMAL.
const decimalRank = 2

// numericRank orders the numeric types by their range. It is -1 for other types.
func numericRank(t *types.Type) int {
	return slices.Index([]types.Kind{types.IntegerKind, types.BigintKind, types.DecimalKind, types.DoubleKind}, t.Kind)
}

// Coerce returns the implicit conversion that applies when a value is stored in a column. It widens numbers, and
// parses times and Base64 from strings. The conversion fails if a DECIMAL would be rounded.
func Coerce(from, to *types.Type) (Conversion, error) {
	if convert := conversion(from, to, coerceScalar); convert != nil {
		return convert, nil
	}
	return nil, types.ErrInvalid.Errorf("expected a value of type %s, but got %s", to, from).
		WithHint("convert the value with CAST")
}

func coerceScalar(from, to *types.Type) Conversion {
	switch {
	case to.Kind == types.TimestampKind && from.Kind == types.TimestampKind:
		return unchanged
	case to.Kind == types.DecimalKind && from.IsNumeric() && from.Kind != types.DoubleKind:
		return func(v any) (any, error) {
			d := ToDecimal(v)
			if !to.Equal(types.Numeric) && !d.Truncate(int32(to.Scale)).Equal(d) {
				return nil, invalid("the number has too many decimal places for %s", to)
			}
			return FitDecimal(d, to)
		}
	case isWidening(from, to), from.Kind == types.StringKind && to.Kind == types.BytesKind:
		return castScalar(from, to)
	}
	return nil
}
