package rowjson

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"time"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// encoder writes valid values as JSON.
type encoder struct {
	out []byte
	// limit is the maximum length of out in bytes. It is needed because JSON repeats the field names in every list
	// element, so the output can be much larger than the value in memory.
	limit int
}

func (e *encoder) encode(t *row.Type, value any) error {
	if len(e.out) > e.limit {
		return row.ErrValueTooLarge
	}
	switch value := value.(type) {
	case nil:
		e.out = append(e.out, "null"...)
	case bool:
		e.out = strconv.AppendBool(e.out, value)
	case float32:
		e.float(float64(value), 32)
	case float64:
		e.float(value, 64)
	case *big.Int:
		e.out = append(e.out, row.FormatDecimal(value, t.Scale)...)
	case string:
		if t.Kind == row.JSON {
			out := bytes.NewBuffer(e.out)
			err := json.Compact(out, []byte(value))
			e.out = out.Bytes()
			return err
		}
		e.quote(value)
	case []byte:
		e.quote(base64.StdEncoding.EncodeToString(value))
	case [16]byte:
		e.quote(codec.FormatUUID(value))
	case time.Duration:
		e.quote(midnight().Add(value).Format(layout(t.Kind)))
	case time.Time:
		if !hasFourDigitYear(value.UTC()) {
			return errors.New("JSON supports only dates and timestamps in the years 0 to 9999")
		}
		e.quote(value.UTC().Format(layout(t.Kind)))
	case []any:
		return e.encodeSlice(t, value)
	case []row.Entry:
		return e.members('{', '}', len(value), func(i int) error {
			e.key(fmt.Sprint(value[i].Key))
			return row.AtIndex(i, e.encode(t.Elem, value[i].Value))
		})
	default:
		e.out = strconv.AppendInt(e.out, codec.ToInt64(value), 10)
	}
	return nil
}

func (e *encoder) encodeSlice(t *row.Type, values []any) error {
	if t.Kind == row.List {
		return e.members('[', ']', len(values), func(i int) error {
			return row.AtIndex(i, e.encode(t.Elem, values[i]))
		})
	}
	return e.members('{', '}', len(values), func(i int) error {
		e.key(t.Fields[i].Name)
		return row.InField(t.Fields[i].Name, e.encode(t.Fields[i].Type, values[i]))
	})
}

// members writes an object or array, and calls write for each of its n members.
func (e *encoder) members(opening, closing byte, n int, write func(i int) error) error {
	e.out = append(e.out, opening)
	for i := range n {
		if i > 0 {
			e.out = append(e.out, ',')
		}
		if err := write(i); err != nil {
			return err
		}
	}
	e.out = append(e.out, closing)
	return nil
}

func (e *encoder) quote(s string) { e.out = schema.AppendQuoted(e.out, s) }

func (e *encoder) key(name string) { e.out = append(schema.AppendQuoted(e.out, name), ':') }

func (e *encoder) float(f float64, bits int) {
	switch {
	case math.IsNaN(f):
		e.quote("NaN")
	case math.IsInf(f, 1):
		e.quote("Infinity")
	case math.IsInf(f, -1):
		e.quote("-Infinity")
	default:
		e.out = strconv.AppendFloat(e.out, f, 'g', -1, bits)
	}
}

// layout returns the format of a date, time or timestamp for package time.
func layout(kind row.Kind) string {
	switch kind {
	case row.Date:
		return time.DateOnly
	case row.Time:
		return "15:04:05.999999999"
	case row.Timestamp:
		return "2006-01-02T15:04:05.999999999"
	}
	return time.RFC3339Nano
}

// midnight returns the start of the day that time.Parse assumes for a time without a date.
func midnight() time.Time { return time.Date(0, time.January, 1, 0, 0, 0, 0, time.UTC) }

func hasFourDigitYear(t time.Time) bool { return t.Year() >= 0 && t.Year() <= 9999 }
