package connect

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"

	"moldau.dev/moldau/internal/base/sorts"
)

// Type is the physical type of a value. Each type has exactly one Go representation, and nil is the null value.
type Type uint8

// These are the types of Kafka Connect, with their Go representations.
const (
	TypeInt8    Type = iota + 1 // int8
	TypeInt16                   // int16
	TypeInt32                   // int32
	TypeInt64                   // int64
	TypeFloat32                 // float32
	TypeFloat64                 // float64
	TypeBoolean                 // bool
	TypeString                  // string
	TypeBytes                   // []byte
	TypeArray                   // []any
	TypeMap                     // map[string]any if the keys are strings that cannot be null, and otherwise []MapEntry
	TypeStruct                  // *Struct
)

var typeNames = [...]string{
	"NULL", "INT8", "INT16", "INT32", "INT64", "FLOAT32", "FLOAT64", "BOOLEAN", "STRING", "BYTES", "ARRAY", "MAP",
	"STRUCT",
}

// String returns the name of the type in Kafka Connect, such as INT32.
func (t Type) String() string {
	if int(t) >= len(typeNames) {
		return fmt.Sprintf("Type(%d)", t)
	}
	return typeNames[t]
}

// TypeOf returns the type that a Go value represents. It returns 0 for nil, and for a value outside the data model.
func TypeOf(value any) Type {
	switch value.(type) {
	case int8:
		return TypeInt8
	case int16:
		return TypeInt16
	case int32:
		return TypeInt32
	case int64:
		return TypeInt64
	case float32:
		return TypeFloat32
	case float64:
		return TypeFloat64
	case bool:
		return TypeBoolean
	case string:
		return TypeString
	case []byte:
		return TypeBytes
	case []any:
		return TypeArray
	case map[string]any, []MapEntry:
		return TypeMap
	case *Struct:
		return TypeStruct
	}
	return 0
}

// Schema describes a value. Converters and transforms cache their work by the address of a schema, so create each
// schema once, and do not modify it after its first use.
type Schema struct {
	Type Type
	// Optional is true if the value may be null.
	Optional bool
	// Default replaces a missing value, and a null value unless Optional is true. It is nil if there is no default.
	Default any
	// Name is the name of a struct, or of a logical type such as DecimalName. It may be empty.
	Name string
	// Version is the version of the named schema, or 0 if it has none.
	Version int
	Doc     string
	// Parameters holds further properties, such as the scale of a decimal, in the order in which they are serialized.
	Parameters []Parameter
	// Fields lists the fields of a struct.
	Fields []Field
	// Key is the schema of a map's keys.
	Key *Schema
	// Elem is the schema of an array's elements or of a map's values.
	Elem *Schema
}

// Parameter is a named property of a schema.
type Parameter struct{ Name, Value string }

// Field is a field of a struct's schema.
type Field struct {
	Name   string
	Schema *Schema
}

// FieldIndex returns the position of the named field, or -1 if the schema has no such field.
func (s *Schema) FieldIndex(name string) int {
	return slices.IndexFunc(s.Fields, func(f Field) bool { return f.Name == name })
}

// Parameter returns the value of the named parameter, or "" if the schema does not have it.
func (s *Schema) Parameter(name string) string {
	for _, p := range s.Parameters {
		if p.Name == name {
			return p.Value
		}
	}
	return ""
}

// AsOptional returns a copy of the schema that allows null.
func (s *Schema) AsOptional() *Schema {
	optional := *s
	optional.Optional = true
	return &optional
}

// Equal reports whether two schemas are equal in every property. Either may be nil.
func (s *Schema) Equal(other *Schema) bool {
	if s == other || s == nil || other == nil {
		return s == other
	}
	sameField := func(a, b Field) bool { return a.Name == b.Name && a.Schema.Equal(b.Schema) }
	return s.Type == other.Type && s.Optional == other.Optional && s.Name == other.Name && s.Version == other.Version &&
		s.Doc == other.Doc && Equal(s.Default, other.Default) && slices.Equal(s.Parameters, other.Parameters) &&
		slices.EqualFunc(s.Fields, other.Fields, sameField) && s.Key.Equal(other.Key) && s.Elem.Equal(other.Elem)
}

// Validate returns an error that names the first part of value that does not match the schema. A nil schema accepts
// every value.
func (s *Schema) Validate(value any) error {
	switch {
	case s == nil, value == nil && (s.Optional || s.Default != nil):
		return nil
	case value == nil:
		return fmt.Errorf("the value is null, but its %s schema is not optional", s.Type)
	case TypeOf(value) != s.Type:
		return fmt.Errorf("a Go value of type %T does not match the schema type %s", value, s.Type)
	}
	switch value := value.(type) {
	case []any:
		for i, element := range value {
			if err := s.Elem.Validate(element); err != nil {
				return fmt.Errorf("element %d: %w", i, err)
			}
		}
	case map[string]any, []MapEntry:
		for _, entry := range Entries(value) {
			if err := s.Key.Validate(entry.Key); err != nil {
				return fmt.Errorf("map key: %w", err)
			}
			if err := s.Elem.Validate(entry.Value); err != nil {
				return fmt.Errorf("map value: %w", err)
			}
		}
	case *Struct:
		if len(value.Values) != len(s.Fields) {
			return fmt.Errorf("the struct has %d values for %d fields", len(value.Values), len(s.Fields))
		}
		for i, field := range s.Fields {
			if err := field.Schema.Validate(value.Values[i]); err != nil {
				return fmt.Errorf("field %s: %w", field.Name, err)
			}
		}
	}
	return nil
}

// Struct is a value of TypeStruct.
type Struct struct {
	Schema *Schema
	// Values has one value for each element of Schema.Fields, in the same order.
	Values []any
}

// NewStruct returns a struct with the given values. Fields after the last value are null.
func NewStruct(schema *Schema, values ...any) *Struct {
	if missing := len(schema.Fields) - len(values); missing > 0 {
		values = append(slices.Clip(values), make([]any, missing)...)
	}
	return &Struct{Schema: schema, Values: values}
}

// Get returns the value of the named field. It returns nil if the field is null or does not exist, and never applies
// the field's default.
func (s *Struct) Get(name string) any {
	if i := s.Schema.FieldIndex(name); i >= 0 {
		return s.Values[i]
	}
	return nil
}

// MapEntry is an entry of a map whose keys are not strings.
type MapEntry struct{ Key, Value any }

// Entries returns the entries of a value of TypeMap in either representation. Those of a map[string]any are sorted by
// key. Entries returns nil for other values.
func Entries(value any) []MapEntry {
	m, ok := value.(map[string]any)
	if !ok {
		entries, _ := value.([]MapEntry)
		return entries
	}
	entries := make([]MapEntry, 0, len(m))
	for _, key := range sorts.SortedKeys(m) {
		entries = append(entries, MapEntry{key, m[key]})
	}
	return entries
}

// Equal reports whether two values have the same types and contents. Structs must also have the same field names.
func Equal(a, b any) bool {
	if TypeOf(a) != TypeOf(b) {
		return false
	}
	switch a := a.(type) {
	case []byte:
		return bytes.Equal(a, b.([]byte))
	case []any:
		return slices.EqualFunc(a, b.([]any), Equal)
	case map[string]any, []MapEntry:
		return slices.EqualFunc(Entries(a), Entries(b), func(x, y MapEntry) bool {
			return Equal(x.Key, y.Key) && Equal(x.Value, y.Value)
		})
	case *Struct:
		other := b.(*Struct)
		return slices.EqualFunc(a.Values, other.Values, Equal) &&
			slices.EqualFunc(a.Schema.Fields, other.Schema.Fields, func(x, y Field) bool { return x.Name == y.Name })
	}
	return reflect.DeepEqual(a, b)
}
