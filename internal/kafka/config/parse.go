package config

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/invariant"
	"moldau.dev/moldau/internal/base/jdk"
)

// Error describes why a value was rejected, using Kafka's wording.
type Error struct {
	// Name is the configuration key that has the invalid value. It is empty for errors that do not use Kafka's standard
	// message "Invalid value ... for configuration ...".
	Name string
	// Value is the rejected value as shown in the message, or "null".
	Value string
	// Reason is the last part of the error message, or the whole message if Name is empty.
	Reason string
	// Keys lists the keys involved, for errors about conflicting values.
	Keys []string
	// Hint suggests how to fix the error. It is not part of Kafka's message.
	Hint string
}

func (e *Error) Error() string {
	if e.Name == "" {
		return e.Reason
	}
	s := "Invalid value " + e.Value + " for configuration " + e.Name
	if e.Reason != "" {
		s += ": " + e.Reason
	}
	return s
}

func valueError(name string, value any, reason string) error {
	return &Error{Name: name, Value: javaString(value), Reason: reason}
}

func messageError(format string, args ...any) error {
	return &Error{Reason: fmt.Sprintf(format, args...)}
}

// javaString formats a parsed value in the same way as Java's string concatenation.
func javaString(value any) string {
	switch v := value.(type) {
	case nil:
		return "null"
	case []string:
		return "[" + strings.Join(v, ", ") + "]"
	default:
		return format(v)
	}
}

// Parse parses a raw value and checks it with the key's validator. The Go type of the result is documented at the Type
// constants. As in Kafka, duplicate list entries are removed before validation.
func (k *Key) Parse(raw string) (any, error) {
	v, err := parseType(k.Name, raw, k.Type)
	if err != nil {
		return nil, err
	}
	if l, ok := v.([]string); ok {
		if _, ok := k.Validator.(listOf); ok {
			v = distinct(l)
		}
	}
	if k.Validator != nil {
		if err := k.Validator.Check(k.Name, v); err != nil {
			return nil, err
		}
	}
	return v, nil
}

func parseType(name, raw string, t Type) (any, error) {
	s := javaTrim(raw)
	notANumber := func(err error) error {
		if err == nil {
			return nil
		}
		return valueError(name, raw, "Not a number of type "+t.String())
	}
	switch t {
	case Boolean:
		switch {
		case strings.EqualFold(s, "true"):
			return true, nil
		case strings.EqualFold(s, "false"):
			return false, nil
		}
		return nil, valueError(name, raw, "Expected value to be either true or false")
	case Int:
		n, err := parseInt(s, 32)
		return int32(n), notANumber(err)
	case Short:
		n, err := parseInt(s, 16)
		return int16(n), notANumber(err)
	case Long:
		n, err := parseInt(s, 64)
		return n, notANumber(err)
	case Double:
		f, err := parseDouble(s)
		return f, notANumber(err)
	case List:
		return splitList(s), nil
	case String, Class, Password:
		return s, nil
	}
	invariant.Assert(false, "config %s has type %v", name, t)
	return nil, nil
}

// javaTrim trims like Java's String.trim, which removes leading and trailing characters up to U+0020.
func javaTrim(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' })
}

// parseInt parses like Java's Integer.parseInt. It accepts an optional sign, but no underscores or base prefix.
func parseInt(s string, bits int) (int64, error) {
	return strconv.ParseInt(s, 10, bits)
}

// parseDouble parses like Java's Double.parseDouble, except that it rejects hexadecimal numbers.
func parseDouble(s string) (float64, error) {
	switch s {
	case "NaN", "+NaN", "-NaN":
		return math.NaN(), nil
	case "Infinity", "+Infinity":
		return math.Inf(1), nil
	case "-Infinity":
		return math.Inf(-1), nil
	}
	if strings.ContainsAny(s, "_xXiInN") {
		return 0, strconv.ErrSyntax
	}
	s = strings.TrimRight(s, "fFdD")
	f, err := strconv.ParseFloat(s, 64)
	if err != nil && math.IsInf(f, 0) {
		// Like Java, parse a number that overflows float64 as infinity, without an error.
		err = nil
	}
	return f, err
}

// splitList splits s at commas and removes the white space around them. For an empty string it returns an empty,
// non-nil slice, because nil represents null.
func splitList(s string) []string {
	if s == "" {
		return []string{}
	}
	items := strings.Split(s, ",")
	for i, item := range items {
		if i > 0 {
			item = strings.TrimLeft(item, " \t\n\v\f\r")
		}
		if i < len(items)-1 {
			item = strings.TrimRight(item, " \t\n\v\f\r")
		}
		items[i] = item
	}
	return items
}

// splitCSV is like splitList, but drops the empty items at the end. Kafka splits maps and some lists with Java's
// String.split, which does the same.
func splitCSV(s string) []string {
	items := splitList(s)
	for len(items) > 0 && items[len(items)-1] == "" {
		items = items[:len(items)-1]
	}
	return items
}

func distinct(l []string) []string {
	seen := make(map[string]bool, len(l))
	out := make([]string, 0, len(l))
	for _, s := range l {
		if !seen[s] {
			seen[s] = true
			out = append(out, s)
		}
	}
	return out
}

// format returns a parsed value as DescribeConfigs shows it. The value must not be nil.
func format(value any) string {
	switch v := value.(type) {
	case string:
		return v
	case bool:
		return strconv.FormatBool(v)
	case int16:
		return strconv.FormatInt(int64(v), 10)
	case int32:
		return strconv.FormatInt(int64(v), 10)
	case int64:
		return strconv.FormatInt(v, 10)
	case float64:
		return jdk.FormatFloat(v, 64)
	case []string:
		return strings.Join(v, ",")
	}
	invariant.Assert(false, "a config value of type %T", value)
	return ""
}

// Forever is the largest time.Duration, about 292 years. Larger configured durations are clamped to it.
const Forever = time.Duration(math.MaxInt64)

// duration converts n units to a time.Duration, clamped to ±Forever. Negative values, which often mean "no limit" in
// Kafka, stay negative.
func duration(n int64, unit time.Duration) time.Duration {
	switch {
	case n > int64(Forever/unit):
		return Forever
	case n < -int64(Forever/unit):
		return -Forever
	}
	return time.Duration(n) * unit
}
