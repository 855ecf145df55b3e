package rowproto

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// These well-known Protobuf message types are converted to scalar row types instead of structs.
const (
	timestampMessage = "google.protobuf.Timestamp"
	dateMessage      = "google.type.Date"
	timeMessage      = "google.type.TimeOfDay"
	decimalMessage   = "confluent.type.Decimal"
)

var errYear = errors.New("the value is not a valid date or timestamp in the years 1 to 9999")

// isStandardWrapper reports whether desc is one of the messages in google/protobuf/wrappers.proto.
func isStandardWrapper(desc protoreflect.MessageDescriptor) bool {
	return desc.FullName().Parent() == "google.protobuf" && strings.HasSuffix(string(desc.Name()), "Value") &&
		desc.Fields().ByName("value") != nil
}

// unwrap returns a converter that represents a message with one field by the value of that field.
func unwrap(wrapper *converter) *converter {
	return &converter{
		typ: wrapper.typ.Fields[0].Type,
		decode: func(budget *codec.Budget, w wireValue) (any, error) {
			value, err := wrapper.decode(budget, w)
			if err != nil {
				return nil, err
			}
			return value.([]any)[0], nil
		},
		encode: func(value any) (wireValue, error) { return wrapper.encode([]any{value}) },
	}
}

// wellKnown returns a converter that maps a well-known Protobuf message, such as google.protobuf.Timestamp, to a scalar
// row type. For any other message it returns base, the converter to a struct. declared is the row type that the field's
// options specify, or nil.
func wellKnown(base *converter, declared *row.Type) (*converter, error) {
	// A schema can define its own message with a well-known name, so the fields must be checked too.
	is := func(name string, kinds ...row.Kind) bool {
		return base.typ.Name == name && slices.EqualFunc(base.typ.Fields, kinds, func(f row.Field, k row.Kind) bool {
			return f.Type.Kind == k && !f.Type.Nullable
		})
	}
	switch {
	case is(timestampMessage, row.Int64, row.Int32):
		if !declares(declared, row.Timestamp, row.TimestampTZ) {
			declared = &row.Type{Kind: row.TimestampTZ, Unit: time.Nanosecond}
		}
		return derive(base, declared, fromTimestamp, toTimestamp), nil
	case is(dateMessage, row.Int32, row.Int32, row.Int32):
		return derive(base, &row.Type{Kind: row.Date}, fromDate, toDate), nil
	case is(timeMessage, row.Int32, row.Int32, row.Int32, row.Int32):
		if !declares(declared, row.Time) {
			declared = &row.Type{Kind: row.Time, Unit: time.Nanosecond}
		}
		return derive(base, declared, fromTimeOfDay, toTimeOfDay), nil
	case is(decimalMessage, row.Bytes, row.Int64, row.Int32):
		if !declares(declared, row.Decimal) {
			declared = &row.Type{Kind: row.Decimal, Precision: DefaultPrecision, Scale: 9}
		}
		return decimal(base, declared), declared.Check()
	}
	return base, nil
}

func isValidTimestamp(seconds int64) bool {
	const first, last = -62135596800, 253402300799
	return seconds >= first && seconds <= last
}

func fromTimestamp(fields []any) (any, error) {
	seconds, nanos := fields[0].(int64), fields[1].(int32)
	if !isValidTimestamp(seconds) || nanos < 0 || nanos >= 1e9 {
		return nil, errYear
	}
	return time.Unix(seconds, int64(nanos)).UTC(), nil
}

func toTimestamp(value any) ([]any, error) {
	t := value.(time.Time)
	if !isValidTimestamp(t.Unix()) {
		return nil, errYear
	}
	return []any{t.Unix(), int32(t.Nanosecond())}, nil
}

func fromDate(fields []any) (any, error) {
	year := int(fields[0].(int32))
	month := time.Month(fields[1].(int32))
	day := int(fields[2].(int32))
	t := time.Date(year, month, day, 0, 0, 0, 0, time.UTC)
	// Detect an invalid date, such as one with the day 0, by checking whether time.Date has normalized it.
	if t.Month() != month || t.Day() != day || t.Year() != year || !isValidTimestamp(t.Unix()) {
		return nil, errYear
	}
	return t, nil
}

func toDate(value any) ([]any, error) {
	t := value.(time.Time)
	if !isValidTimestamp(t.Unix()) {
		return nil, errYear
	}
	return []any{int32(t.Year()), int32(t.Month()), int32(t.Day())}, nil
}

// timeOfDayUnits are the units of the fields of google.type.TimeOfDay.
var timeOfDayUnits = [...]time.Duration{time.Hour, time.Minute, time.Second, time.Nanosecond}

func fromTimeOfDay(fields []any) (any, error) {
	var total time.Duration
	limit := 24 * time.Hour
	for i, unit := range timeOfDayUnits {
		n := time.Duration(fields[i].(int32))
		if n < 0 || n >= limit/unit {
			return nil, errors.New("the value is not a valid time of day")
		}
		total += n * unit
		limit = unit
	}
	return total, nil
}

func toTimeOfDay(value any) (fields []any, _ error) {
	remaining := value.(time.Duration)
	for _, unit := range timeOfDayUnits {
		fields = append(fields, int32(remaining/unit))
		remaining %= unit
	}
	return fields, nil
}

// decimal returns the converter for confluent.type.Decimal. Each message has its own scale, so decoding converts the
// number to the scale of typ.
func decimal(base *converter, typ *row.Type) *converter {
	from := func(fields []any) (any, error) {
		content, scale := fields[0].([]byte), int(fields[2].(int32))
		if len(content) > row.MaxPrecision {
			return nil, errors.New("the decimal has too many digits")
		}
		unscaled := connect.UnscaledDecimal(content)
		if scale == typ.Scale {
			return unscaled, nil
		}
		return row.ParseDecimal(fmt.Sprintf("%se%d", unscaled, -scale), typ.Precision, typ.Scale)
	}
	to := func(value any) ([]any, error) {
		// As in Confluent's serializers, the precision is that of the number and not that of its type.
		unscaled := value.(*big.Int)
		digits := len(strings.TrimPrefix(unscaled.String(), "-"))
		return []any{connect.DecimalBytes(unscaled), int64(digits), int32(typ.Scale)}, nil
	}
	return derive(base, typ, from, to)
}
