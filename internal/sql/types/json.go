package types

import (
	"encoding/base64"
	"fmt"
	"math"
	"strconv"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/schema/jsontree"
)

// Text returns a value of type t for display. A DOUBLE is written as in Java, BYTES are in Base64, and a compound
// value is JSON. NULL is "null".
func Text(t *Type, v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []byte:
		return base64.StdEncoding.EncodeToString(v)
	case float64:
		return jdk.FormatFloat(v, 64)
	case DateValue, TimeValue, TimestampValue, IntervalValue:
		return fmt.Sprint(v)
	}
	return string(AppendJSON(nil, t, v))
}

// AppendJSON appends a value of type t as it appears in the result of a query. A value that has no counterpart in JSON,
// such as a DATE or NaN, is a string with its Text.
func AppendJSON(dst []byte, t *Type, v any) []byte {
	switch v := v.(type) {
	case nil:
		return append(dst, "null"...)
	case bool:
		return strconv.AppendBool(dst, v)
	case int32:
		return strconv.AppendInt(dst, int64(v), 10)
	case int64:
		return strconv.AppendInt(dst, v, 10)
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return jsontree.AppendString(dst, Text(t, v))
		}
		return jdk.AppendFloat(dst, v, 64)
	case decimal.Decimal:
		return append(dst, v.StringFixed(max(0, -v.Exponent()))...)
	case string, []byte, DateValue, TimeValue, TimestampValue, IntervalValue:
		return jsontree.AppendString(dst, Text(t, v))
	case []any:
		dst = append(dst, '[')
		for _, elem := range v {
			dst = AppendJSON(jsontree.AppendComma(dst), t.Elem, elem)
		}
		return append(dst, ']')
	case StructValue:
		dst = append(dst, '{')
		for i, f := range t.Fields {
			dst = AppendJSON(jsontree.AppendName(dst, f.Name), f.Type, v[i])
		}
		return append(dst, '}')
	case MapValue:
		dst = append(dst, '{')
		for _, e := range v {
			dst = AppendJSON(jsontree.AppendName(dst, Text(t.Key, e.Key)), t.Elem, e.Value)
		}
		return append(dst, '}')
	}
	panic(notAValue(v))
}

// MaxTextSize limits the TextSize of a row that is sent to a client or written to a topic.
const MaxTextSize = 16 << 20

// CheckTextSize returns an error that matches ErrLimit if size exceeds MaxTextSize.
func CheckTextSize(size int) error {
	if size <= MaxTextSize {
		return nil
	}
	return ErrLimit.Errorf("the text of a row is larger than %d MiB", MaxTextSize>>20).
		WithHint("select smaller values, or use shorter names for the fields of a STRUCT")
}

// TextSize estimates the bytes that AppendJSON appends, up to 256 MiB. The text can be far larger than the value: each
// STRUCT repeats the names of its fields, and each level of MAP keys doubles the escape characters.
func TextSize(t *Type, v any) int {
	const ceiling, scalarSize = 256 << 20, 8
	size := scalarSize
	switch v := v.(type) {
	case string:
		size += escapedSize(v)
	case []byte:
		size += base64.StdEncoding.EncodedLen(len(v))
	case decimal.Decimal:
		size += t.Precision
		if t.Precision == 0 {
			size += max(v.NumDigits(), -int(v.Exponent()))
		}
	case []any:
		for i := 0; i < len(v) && size < ceiling; i++ {
			size += TextSize(t.Elem, v[i])
		}
	case StructValue:
		for i := 0; i < len(v) && size < ceiling; i++ {
			size += escapedSize(t.Fields[i].Name) + TextSize(t.Fields[i].Type, v[i])
		}
	case MapValue:
		for i := 0; i < len(v) && size < ceiling; i++ {
			size += 2*TextSize(t.Key, v[i].Key) + TextSize(t.Elem, v[i].Value)
		}
	}
	return min(size, ceiling)
}

func escapedSize(s string) int {
	size := len(s)
	for i := range len(s) {
		if s[i] < ' ' {
			size += len("u0000")
		}
	}
	return size
}
