// Package pgtext writes and parses values in PostgreSQL's text format. The protocol uses this format for results and
// parameters, and the PostgreSQL dialect uses it for casts from and to text. The time zone is always UTC.
package pgtext

import (
	"encoding/hex"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/sql/types"
)

// Append appends a value that is not NULL. A MAP, a STRUCT and an ARRAY of compound values are JSON.
func Append(dst []byte, t *types.Type, v any) []byte {
	switch v := v.(type) {
	case bool:
		return append(dst, strconv.FormatBool(v)[0])
	case float64:
		return appendFloat(dst, v)
	case string:
		return append(dst, Sanitize(v)...)
	case []byte:
		return hex.AppendEncode(append(dst, `\x`...), v)
	case types.DateValue:
		return appendDate(dst, v.UTC(), "-01-02")
	case types.TimeValue:
		return v.UTC().AppendFormat(dst, "15:04:05.999")
	case types.TimestampValue:
		if t.IsLocal {
			return appendDate(dst, v.UTC(), "-01-02 15:04:05.999")
		}
		return appendDate(dst, v.UTC(), "-01-02 15:04:05.999-07")
	case types.IntervalValue:
		return append(dst, v.String()...)
	case []any:
		if !t.Elem.IsCompound() {
			return appendArray(dst, t.Elem, v)
		}
	}
	return types.AppendJSON(dst, t, v)
}

func appendFloat(dst []byte, v float64) []byte {
	switch size := math.Abs(v); {
	case math.IsInf(v, 0):
		return append(dst, types.Text(types.Double, v)...)
	case size >= 1e15 || size > 0 && size < 1e-4:
		return strconv.AppendFloat(dst, v, 'e', -1, 64)
	}
	return strconv.AppendFloat(dst, v, 'f', -1, 64)
}

// appendDate appends the year and then the rest of t in a layout. PostgreSQL has no year 0 and no negative years.
func appendDate(dst []byte, t time.Time, layout string) []byte {
	year, era := t.Year(), ""
	if year < 1 {
		year, era = 1-year, " BC"
	}
	return append(t.AppendFormat(fmt.Appendf(dst, "%04d", year), layout), era...)
}

func appendArray(dst []byte, elem *types.Type, elements []any) []byte {
	dst = append(dst, '{')
	for i, v := range elements {
		if i > 0 {
			dst = append(dst, ',')
		}
		if v == nil {
			dst = append(dst, "NULL"...)
			continue
		}
		text := string(Append(nil, elem, v))
		if text == "" || strings.EqualFold(text, "NULL") || strings.ContainsAny(text, "{},\"\\ \t\n\r\v\f") {
			text = `"` + strings.ReplaceAll(strings.ReplaceAll(text, `\`, `\\`), `"`, `\"`) + `"`
		}
		dst = append(dst, text...)
	}
	return append(dst, '}')
}

// Sanitize makes text valid UTF-8 without NUL, which would end a string of the protocol early.
func Sanitize(text string) string {
	return strings.ReplaceAll(strings.ToValidUTF8(text, "\uFFFD"), "\x00", "\uFFFD")
}
