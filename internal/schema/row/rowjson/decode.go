package rowjson

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// decoder reads a value from a document that is known to be valid JSON.
type decoder struct {
	codec  *Codec
	in     *json.Decoder
	budget *codec.Budget
}

func (d *decoder) decode(t *row.Type) (any, error) {
	if t.Kind == row.JSON {
		return d.decodeJSON(t)
	}
	token, err := d.in.Token()
	text, _ := token.(string)
	if err := cmp.Or(err, d.budget.Spend(codec.ValueOverhead+len(text)+t.Precision/2)); err != nil {
		return nil, err
	}
	switch {
	case token == nil:
		return nil, t.Validate(nil)
	case t.Kind == row.Struct && token == json.Delim('{'):
		return d.decodeStruct(t)
	case t.Kind == row.Map && token == json.Delim('{'):
		return d.decodeMap(t)
	case t.Kind == row.List && token == json.Delim('['):
		return d.decodeList(t)
	case t.Kind == row.Enum:
		if i, ok := d.codec.indexes[t][text]; ok {
			return t.Symbols[i], nil
		}
		return nil, errors.New("the value is not a symbol of the enum")
	}
	value, err := parseScalar(t, token)
	if err != nil {
		return nil, err
	}
	return value, t.Validate(value)
}

// decodeJSON reads any JSON value as compact text. The JSON null is the null value only if the type is nullable.
func (d *decoder) decodeJSON(t *row.Type) (value any, _ error) {
	var raw json.RawMessage
	var text bytes.Buffer
	if err := d.in.Decode(&raw); err != nil {
		return nil, err
	}
	err := cmp.Or(json.Compact(&text, raw), d.budget.Spend(codec.ValueOverhead+len(raw)))
	if !t.Nullable || string(raw) != "null" {
		value = text.String()
	}
	return value, err
}

// members calls read for each member of an object or element of an array, and then consumes the closing delimiter.
// For arrays the key is empty.
func (d *decoder) members(hasKeys bool, read func(key string) error) error {
	for d.in.More() {
		var key string
		if hasKeys {
			token, err := d.in.Token()
			if err != nil {
				return err
			}
			key, _ = token.(string)
		}
		if err := read(key); err != nil {
			return err
		}
	}
	_, err := d.in.Token()
	return err
}

func (d *decoder) decodeStruct(t *row.Type) (any, error) {
	values := make([]any, len(t.Fields))
	present := make([]bool, len(t.Fields))
	err := d.members(true, func(name string) (err error) {
		i, known := d.codec.indexes[t][name]
		if !known {
			return d.in.Decode(new(json.RawMessage))
		}
		present[i] = true
		values[i], err = d.decode(t.Fields[i].Type)
		return row.InField(name, err)
	})
	for i := 0; i < len(t.Fields) && err == nil; i++ {
		f := &t.Fields[i]
		switch {
		case present[i]:
			continue
		case f.HasDefault:
			values[i] = f.Default
		case !f.Type.Nullable:
			return nil, row.InField(f.Name,
				errors.New("the field is missing, and it has no default and is not nullable"))
		}
		// Count the size of the default toward the size limit of the decoded value on each use. The uses share memory,
		// but the caller has to process each of them.
		err = d.budget.Spend(d.codec.defaultSizes[f])
	}
	return values, err
}

func (d *decoder) decodeList(t *row.Type) (any, error) {
	elements := []any{}
	err := d.members(false, func(string) error {
		element, err := d.decode(t.Elem)
		elements = append(elements, element)
		return row.AtIndex(len(elements)-1, err)
	})
	return elements, err
}

func (d *decoder) decodeMap(t *row.Type) (any, error) {
	entries := []row.Entry{}
	err := d.members(true, func(name string) error {
		var token json.Token = name
		if t.Key.Kind == row.Boolean && (name == "true" || name == "false") {
			token = name == "true"
		}
		key, err := parseScalar(t.Key, token)
		if err := cmp.Or(row.InField("key", err), d.budget.Spend(codec.ValueOverhead+len(name))); err != nil {
			return row.AtIndex(len(entries), err)
		}
		value, err := d.decode(t.Elem)
		entries = append(entries, row.Entry{Key: key, Value: value})
		return row.AtIndex(len(entries)-1, err)
	})
	return codec.MergeDuplicateKeys(entries), err
}

// parseScalar converts a JSON token. Its errors do not quote the token, because the data may be confidential.
func parseScalar(t *row.Type, token json.Token) (any, error) {
	switch token := token.(type) {
	case bool:
		if t.Kind == row.Boolean {
			return token, nil
		}
	case json.Number:
		return parseNumber(t, string(token))
	case string:
		return parseString(t, token)
	}
	return nil, mismatch(t)
}

func mismatch(t *row.Type) error {
	if t.Kind >= row.Struct {
		return fmt.Errorf("the JSON value is not a %s", t.Kind)
	}
	return fmt.Errorf("the JSON value is not a valid %s", codec.ScalarName(t))
}

func parseNumber(t *row.Type, text string) (any, error) {
	switch t.Kind {
	case row.Int8, row.Int16, row.Int32, row.Int64:
		if n, err := strconv.ParseInt(text, 10, 64); err == nil {
			return codec.FromInt64(t.Kind, n)
		}
		// JSON Schema also counts numbers such as 1.0 and 1e3 as integers.
		const maxInt64Digits = 19
		if n, err := row.ParseDecimal(text, maxInt64Digits, 0); err == nil && n.IsInt64() {
			return codec.FromInt64(t.Kind, n.Int64())
		}
	case row.Decimal:
		return row.ParseDecimal(text, t.Precision, t.Scale)
	case row.Float32:
		if f, err := strconv.ParseFloat(text, 32); err == nil {
			return float32(f), nil
		}
	case row.Float64:
		if row.IsRoundedInteger(text) {
			return nil, errors.New("a float64 would round the integer; use the type integer or string in the schema")
		}
		if f, err := strconv.ParseFloat(text, 64); err == nil {
			return f, nil
		}
	}
	return nil, mismatch(t)
}

func parseString(t *row.Type, text string) (any, error) {
	switch t.Kind {
	case row.String:
		return text, nil
	case row.UUID:
		return codec.ParseUUID(text)
	case row.Bytes, row.Fixed:
		if b, err := base64.StdEncoding.DecodeString(text); err == nil {
			return b, nil
		}
	case row.Date, row.Time, row.Timestamp, row.TimestampTZ:
		return parseTime(t, text)
	case row.Float32, row.Float64:
		if text == "NaN" || text == "Infinity" || text == "-Infinity" {
			return parseNumber(t, text)
		}
	default:
		return parseNumber(t, text)
	}
	return nil, mismatch(t)
}

func parseTime(t *row.Type, text string) (any, error) {
	// Limit the digits of a fraction of a second, because time.Parse silently drops those after the ninth.
	const maxFractionDigits = 9
	_, fraction, _ := strings.Cut(strings.ReplaceAll(text, ",", "."), ".")
	fraction = fraction[:len(fraction)-len(strings.TrimLeft(fraction, "0123456789"))]
	// RFC 3339 allows the letters T and Z in lower case.
	parsed, err := parseLeniently(t.Kind, strings.ToUpper(text))
	parsed = parsed.UTC()
	switch {
	case err != nil || len(strings.TrimRight(fraction, "0")) > maxFractionDigits || !hasFourDigitYear(parsed):
		return nil, mismatch(t)
	case t.Kind == row.Time:
		return parsed.Sub(midnight()), nil
	}
	return parsed, nil
}

// parseLeniently also accepts the common variants of a timestamp, because few producers validate the format.
func parseLeniently(kind row.Kind, text string) (time.Time, error) {
	const separator, seconds = len(time.DateOnly), len("2006-01-02T15:04:")
	parsed, err := time.ParseInLocation(layout(kind), text, time.UTC)
	if err == nil || kind != row.Timestamp && kind != row.TimestampTZ || len(text) < seconds {
		return parsed, err
	}
	if text[separator] == ' ' {
		text = text[:separator] + "T" + text[separator+1:]
	}
	var leap time.Duration
	if rest, ok := strings.CutPrefix(text[seconds:], "60"); ok {
		text, leap = text[:seconds]+"59"+rest, time.Second
	}
	zones := []string{""}
	if kind == row.TimestampTZ {
		zones = append(zones, "Z07:00", "Z0700", "Z07")
	}
	for _, zone := range zones {
		if parsed, err = time.ParseInLocation(layout(row.Timestamp)+zone, text, time.UTC); err == nil {
			break
		}
	}
	parsed = parsed.Add(leap)
	if hour, minute, _ := parsed.UTC().Clock(); leap > 0 && (hour != 0 || minute != 0) {
		return time.Time{}, errors.New("a leap second must be the last second of a day in UTC")
	}
	return parsed, err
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
