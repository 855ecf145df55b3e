// Package rowdata converts Connect's schemas and values to those of package row, for writers of formats such as
// Parquet and Protobuf.
package rowdata

import (
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/connect/avrodata"
	"moldau.dev/moldau/internal/connect/values"
	"moldau.dev/moldau/internal/schema/row"
)

// defaultPrecision is that of Confluent's Avro and Parquet formats.
const defaultPrecision = 64

// Type returns the row type for a schema. Only Kafka's four logical types become logical row types. A map with keys
// that package row does not allow becomes a list of structs with the fields key and value.
func Type(s *connect.Schema) (*row.Type, error) {
	if s == nil {
		return nil, errors.New("the record has no schema. Use a converter that keeps schemas, such as AvroConverter, " +
			"or JsonConverter with schemas.enable=true")
	}
	t := typeOf(s)
	return t, t.Check()
}

func typeOf(s *connect.Schema) *row.Type {
	t := &row.Type{Nullable: s.Optional, Kind: [...]row.Kind{
		0, row.Int8, row.Int16, row.Int32, row.Int64, row.Float32, row.Float64, row.Boolean, row.String, row.Bytes,
		row.List, row.Map, row.Struct,
	}[s.Type]}
	switch {
	case s.Name == connect.DecimalName:
		precision, err := strconv.Atoi(s.Parameter(avrodata.PrecisionParameter))
		if err != nil {
			precision = defaultPrecision
		}
		// A negative scale becomes further digits before the decimal point.
		t.Kind, t.Scale = row.Decimal, max(s.Scale(), 0)
		t.Precision = max(precision-min(s.Scale(), 0), t.Scale)
	case s.Name == connect.DateName:
		t.Kind = row.Date
	case s.Name == connect.TimeName:
		t.Kind, t.Unit = row.Time, time.Millisecond
	case s.Name == connect.TimestampName:
		t.Kind, t.Unit = row.TimestampTZ, time.Millisecond
	case s.Type == connect.TypeStruct:
		t.Name = s.Name
		for _, field := range s.Fields {
			t.Fields = append(t.Fields, row.Field{Name: field.Name, Type: typeOf(field.Schema), Doc: field.Schema.Doc})
		}
	case s.Type == connect.TypeArray:
		t.Elem = typeOf(s.Elem)
	case s.Type == connect.TypeMap:
		if t.Key, t.Elem = typeOf(s.Key), typeOf(s.Elem); t.Check() != nil {
			entry := []row.Field{{Name: "key", Type: t.Key}, {Name: "value", Type: t.Elem}}
			t.Kind, t.Key, t.Elem = row.List, nil, &row.Type{Kind: row.Struct, Fields: entry}
		}
	}
	return t
}

// Value converts data to a value of the type t, which must be the result of Type for its schema. A default replaces
// null. The result is not validated against the limits of t, such as the precision of a decimal.
func Value(t *row.Type, data connect.Data) (any, error) {
	s, value := data.Schema, data.Value
	if value == nil {
		value = s.Default
	}
	if value == nil && s.Optional {
		return nil, nil
	}
	if connect.TypeOf(value) != s.Type {
		return nil, s.Validate(value)
	}
	switch s.Type {
	case connect.TypeStruct:
		return structValue(t, s, value.(*connect.Struct).Values)
	case connect.TypeArray:
		return listValue(t, s, value.([]any))
	case connect.TypeMap:
		return mapValue(t, s, connect.Entries(value))
	}
	return Scalar(t, connect.Data{Schema: s, Value: value})
}

// Scalar converts a value that has no children and is not null. t may come from another schema, but then the caller
// must validate the result.
func Scalar(t *row.Type, data connect.Data) (any, error) {
	switch t.Kind {
	case row.String:
		if text, ok := data.Value.(string); ok {
			return strings.ToValidUTF8(text, "\uFFFD"), nil
		}
	case row.Int32:
		if n, ok := values.Int64(data.Value); ok && n == int64(int32(n)) {
			return int32(n), nil
		}
	case row.Int64:
		if n, ok := values.Int64(data.Value); ok {
			return n, nil
		}
	case row.Decimal:
		return decimalValue(t, data)
	case row.Date, row.Timestamp, row.TimestampTZ:
		if instant, ok := data.Time(); ok {
			return instant, nil
		}
	case row.Time:
		if millis, ok := data.Value.(int32); ok {
			return time.Duration(millis) * time.Millisecond, nil
		}
	}
	return data.Value, nil
}

func decimalValue(t *row.Type, data connect.Data) (*big.Int, error) {
	decimal, ok := values.DecimalOf(data)
	if !ok {
		return nil, fmt.Errorf("a value of type %s is not a decimal", connect.TypeOf(data.Value))
	}
	if decimal.Scale == t.Scale {
		return decimal.Unscaled, nil
	}
	unscaled, isExact := decimal.Rescale(t.Scale)
	if !isExact {
		return nil, fmt.Errorf("the number has more than %d digits after the decimal point", t.Scale)
	}
	return unscaled, nil
}

func structValue(t *row.Type, s *connect.Schema, fields []any) (_ []any, err error) {
	if len(fields) != len(s.Fields) {
		return nil, fmt.Errorf("the struct has %d values for %d fields", len(fields), len(s.Fields))
	}
	result := make([]any, len(fields))
	for i, field := range s.Fields {
		if result[i], err = Value(t.Fields[i].Type, connect.Data{Schema: field.Schema, Value: fields[i]}); err != nil {
			return nil, row.InField(field.Name, err)
		}
	}
	return result, nil
}

func listValue(t *row.Type, s *connect.Schema, elements []any) (_ []any, err error) {
	result := make([]any, len(elements))
	for i, element := range elements {
		if result[i], err = Value(t.Elem, connect.Data{Schema: s.Elem, Value: element}); err != nil {
			return nil, row.AtIndex(i, err)
		}
	}
	return result, nil
}

func mapValue(t *row.Type, s *connect.Schema, entries []connect.MapEntry) (any, error) {
	keyType, valueType := t.Key, t.Elem
	if t.Kind == row.List {
		keyType, valueType = t.Elem.Fields[0].Type, t.Elem.Fields[1].Type
	}
	result := make([]row.Entry, len(entries))
	for i, entry := range entries {
		key, keyErr := Value(keyType, connect.Data{Schema: s.Key, Value: entry.Key})
		value, valueErr := Value(valueType, connect.Data{Schema: s.Elem, Value: entry.Value})
		if err := errors.Join(keyErr, valueErr); err != nil {
			return nil, row.AtIndex(i, err)
		}
		result[i] = row.Entry{Key: key, Value: value}
	}
	return Map(t, result), nil
}

// Map returns entries as a value of t, which is a map or a list of structs with a key and a value.
func Map(t *row.Type, entries []row.Entry) any {
	if t.Kind == row.Map {
		return entries
	}
	pairs := make([]any, len(entries))
	for i, entry := range entries {
		pairs[i] = []any{entry.Key, entry.Value}
	}
	return pairs
}
