// Package jackson decodes JSON with the scalar conversions that Java's Jackson makes by default. Confluent's services
// use Jackson, so their clients send "1" for a number and 1 for a string, and expect both to work.
package jackson

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"strconv"
	"strings"
)

// Unmarshal is json.Unmarshal, but it skips a UTF-8 byte order mark and also accepts these values:
//
//	for an integer  a string with an integer, or a number with a fraction, which is truncated
//	for a boolean   an integer, "true", "True" or "TRUE", or the same spellings of false
//	for either      "" or "null", which count as null
//	for a string    a number or a boolean, as it is written
//
// A type with its own UnmarshalJSON or UnmarshalText gets its value unchanged. The errors are those of json.Unmarshal.
func Unmarshal(data []byte, v any) error {
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	err := json.Unmarshal(data, v)
	if _, mismatch := errors.AsType[*json.UnmarshalTypeError](err); !mismatch {
		return err
	}
	return json.Unmarshal(appendConverted(nil, bytes.TrimSpace(data), reflect.TypeOf(v)), v)
}

// appendConverted appends the valid JSON value to dst, and converts its scalars to match the Go type t, for example "1"
// to 1 for an int. A value that cannot be converted is appended unchanged, so that json.Unmarshal reports the error. If
// t is nil, nothing is converted.
func appendConverted(dst, value []byte, t reflect.Type) []byte {
	if t == nil || hasCustomUnmarshaler(t) {
		return append(dst, value...)
	}
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		return appendConverted(dst, value, t.Elem())
	case value[0] == '{' && (kind == reflect.Struct || kind == reflect.Map), value[0] == '[' && kind == reflect.Slice:
		return appendMembers(dst, value, t)
	case value[0] == '{' || value[0] == '[' || value[0] == 'n':
	case kind == reflect.String && value[0] != '"':
		return strconv.AppendQuote(dst, string(value))
	case kind == reflect.Bool:
		return append(dst, toBoolean(string(value))...)
	case reflect.Int <= kind && kind <= reflect.Uint64:
		return append(dst, toInteger(string(value))...)
	}
	return append(dst, value...)
}

func hasCustomUnmarshaler(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	return p.Implements(reflect.TypeFor[json.Unmarshaler]()) ||
		p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// appendMembers is like appendConverted, but for a JSON object or array. The value is valid JSON, so decoding it cannot
// fail.
func appendMembers(dst, value []byte, t reflect.Type) []byte {
	in := json.NewDecoder(bytes.NewReader(value))
	_, _ = in.Token()
	copied := 0
	for in.More() {
		var key json.Token
		if value[0] == '{' {
			key, _ = in.Token()
		}
		var member json.RawMessage
		_ = in.Decode(&member)
		end := int(in.InputOffset())
		dst = append(dst, value[copied:end-len(member)]...)
		if t.Kind() == reflect.Struct {
			dst = appendConverted(dst, member, fieldType(t, key.(string)))
		} else {
			dst = appendConverted(dst, member, t.Elem())
		}
		copied = end
	}
	return append(dst, value[copied:]...)
}

// fieldType returns the type of the field of a struct into which json.Unmarshal decodes a key, or nil.
func fieldType(t reflect.Type, key string) (embedded reflect.Type) {
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "" && f.Type.Kind() == reflect.Struct:
			embedded = cmp.Or(embedded, fieldType(f.Type, key))
		case f.IsExported() && strings.EqualFold(cmp.Or(name, f.Name), key):
			return f.Type
		}
	}
	return embedded
}

// unquote returns the content of a JSON string without surrounding white space, or the text "null" if nothing remains.
// It returns false if scalar is not a JSON string.
func unquote(scalar string) (string, bool) {
	var s string
	if scalar[0] != '"' || json.Unmarshal([]byte(scalar), &s) != nil {
		return "", false
	}
	return cmp.Or(strings.TrimSpace(s), "null"), true
}

func toBoolean(scalar string) string {
	if n, err := strconv.ParseInt(scalar, 10, 64); err == nil {
		return strconv.FormatBool(n != 0)
	}
	switch s, _ := unquote(scalar); s {
	case "true", "True", "TRUE", "false", "False", "FALSE", "null":
		return strings.ToLower(s)
	}
	return scalar
}

func toInteger(scalar string) string {
	if s, quoted := unquote(scalar); s == "null" {
		return s
	} else if n, err := strconv.ParseInt(s, 10, 64); quoted && err == nil {
		return strconv.FormatInt(n, 10)
	}
	x, err := strconv.ParseFloat(scalar, 64)
	if err == nil && strings.ContainsAny(scalar, ".eE") && math.Abs(x) < math.MaxInt64 {
		return strconv.FormatInt(int64(x), 10)
	}
	return scalar
}
