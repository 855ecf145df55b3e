package types

import (
	"encoding/base64"
	"fmt"
	"math"
	"strconv"

	"github.com/shopspring/decimal"

	"moldau.dev/moldau/internal/connect/jsontree"
	"moldau.dev/moldau/internal/connect/values"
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
		return string(values.AppendFloat(nil, v, 64))
	case DateValue, TimeValue, TimestampValue:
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
		return values.AppendFloat(dst, v, 64)
	case decimal.Decimal:
		return append(dst, v.StringFixed(max(0, -v.Exponent()))...)
	case string, []byte, DateValue, TimeValue, TimestampValue:
		return jsontree.AppendString(dst, Text(t, v))
	case []any:
		dst = append(dst, '[')
		for i, elem := range v {
			dst = AppendJSON(appendComma(dst, i), t.Elem, elem)
		}
		return append(dst, ']')
	case StructValue:
		dst = append(dst, '{')
		for i, f := range t.Fields {
			dst = appendMember(appendComma(dst, i), f.Name, f.Type, v[i])
		}
		return append(dst, '}')
	case MapValue:
		dst = append(dst, '{')
		for i, e := range v {
			dst = appendMember(appendComma(dst, i), Text(t.Key, e.Key), t.Elem, e.Value)
		}
		return append(dst, '}')
	}
	panic(notAValue(v))
}

func appendComma(dst []byte, index int) []byte {
	if index > 0 {
		return append(dst, ',')
	}
	return dst
}

func appendMember(dst []byte, name string, t *Type, v any) []byte {
	return AppendJSON(append(jsontree.AppendString(dst, name), ':'), t, v)
}
