package function

import (
	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/sql/types"
)

// MaxPrecision is the maximum number of digits of a DECIMAL.
//
// Differs from ksqlDB: a DECIMAL has at most 1,000 digits, as in PostgreSQL. ksqlDB has no limit, although the time for
// arithmetic grows faster than the number of digits.
const MaxPrecision = 1000

// DecimalType returns DECIMAL(precision, scale), or an error if that is not a valid type.
func DecimalType(precision, scale int) (*types.Type, error) {
	t := types.Decimal(precision, scale)
	switch {
	case precision < 1 || scale < 0 || scale > precision:
		return nil, types.ErrInvalid.Errorf("%s is not a valid type", t).
			WithHint("use a precision of at least 1, and a scale between 0 and the precision")
	case precision > MaxPrecision:
		return nil, types.ErrLimit.Errorf("%s has more than %d digits", t, MaxPrecision).
			WithHint("use a smaller DECIMAL, or DOUBLE")
	}
	return t, nil
}

// AsDecimal returns the DECIMAL type that holds all values of an INTEGER, BIGINT or DECIMAL type.
func AsDecimal(t *types.Type) *types.Type {
	switch t.Kind {
	case types.IntegerKind:
		return types.Decimal(10, 0)
	case types.BigintKind:
		return types.Decimal(19, 0)
	}
	return t
}

// ToDecimal converts a number, which must be finite.
func ToDecimal(v any) decimal.Decimal {
	switch v := v.(type) {
	case int32:
		return decimal.NewFromInt32(v)
	case int64:
		return decimal.NewFromInt(v)
	case float64:
		return decimal.NewFromFloat(v)
	}
	return v.(decimal.Decimal)
}

// ParseDecimal parses a number. It rejects a text such as 1e999999999 before that takes time or memory. The error is
// types.ErrData, so that one such record does not stop a query.
func ParseDecimal(text string) (decimal.Decimal, error) {
	if len(text) <= 2*MaxPrecision {
		d, err := decimal.NewFromString(text)
		if err == nil && d.Exponent() >= -MaxPrecision && d.Exponent() <= MaxPrecision {
			return d, nil
		}
	}
	return decimal.Decimal{}, invalid("the text is not a number with at most %d digits", MaxPrecision)
}

// FitDecimal rounds half away from zero to the scale of t. It fails if the result exceeds the precision of t.
func FitDecimal(d decimal.Decimal, t *types.Type) (any, error) {
	if t.Equal(types.Numeric) {
		return fitNumeric(d)
	}
	d = d.Round(int32(t.Scale))
	if Digits(d) > t.Precision {
		return nil, types.ErrData.Errorf("the number is too large for %s", t).
			WithHint("cast it to a DECIMAL with a higher precision")
	}
	return d, nil
}

// fitNumeric returns a value of the type types.Numeric, whose exponent is never positive.
func fitNumeric(d decimal.Decimal) (any, error) {
	if d.Exponent() > 0 {
		d = d.Round(0)
	}
	if max(Digits(d), -int(d.Exponent())) > MaxPrecision {
		return nil, types.ErrData.Errorf("the number has more than %d digits", MaxPrecision).
			WithHint("round it, or cast it to double precision")
	}
	return d, nil
}

// Digits returns the number of digits of the coefficient.
func Digits(d decimal.Decimal) int {
	// NumDigits uses a floating-point logarithm, which can be off by one for numbers near 1e15.
	if n := d.NumDigits(); n < 14 || n > 17 {
		return n
	}
	return len(d.Abs().Coefficient().String())
}
