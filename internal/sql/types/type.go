// Package types defines the types, the values and the errors of SQL.
//
// A value is held in an interface of type any. Each Kind has exactly one Go representation, and nil is the NULL of
// every type. Values and types may be shared, so they must not be modified after they are passed on.
//
//	SQL type   Go type
//	BOOLEAN    bool
//	INTEGER    int32
//	BIGINT     int64
//	DOUBLE     float64
//	DECIMAL    decimal.Decimal, whose exponent is the negated scale, except in the type Numeric
//	STRING     string
//	BYTES      []byte
//	DATE       DateValue
//	TIME       TimeValue
//	TIMESTAMP  TimestampValue
//	INTERVAL   IntervalValue, only in the PostgreSQL dialect
//	ARRAY      []any
//	MAP        MapValue
//	STRUCT     StructValue
//
// In ksqlDB: SqlType.
package types

import (
	"fmt"
	"slices"
	"strings"
)

// Kind is the category of a type. Its value is the name in SQL.
type Kind string

// These are the kinds of types. Only the literal NULL has NullKind.
const (
	NullKind      Kind = "NULL"
	BooleanKind   Kind = "BOOLEAN"
	IntegerKind   Kind = "INTEGER"
	BigintKind    Kind = "BIGINT"
	DoubleKind    Kind = "DOUBLE"
	DecimalKind   Kind = "DECIMAL"
	StringKind    Kind = "STRING"
	BytesKind     Kind = "BYTES"
	DateKind      Kind = "DATE"
	TimeKind      Kind = "TIME"
	TimestampKind Kind = "TIMESTAMP"
	IntervalKind  Kind = "INTERVAL"
	ArrayKind     Kind = "ARRAY"
	MapKind       Kind = "MAP"
	StructKind    Kind = "STRUCT"
)

// Type is a SQL type. Compare types with Equal or by their Kind, because equal types may have different addresses.
type Type struct {
	Kind Kind `json:"kind"`
	// Precision is the number of digits of a DECIMAL, and Scale is the number of those after the decimal point.
	Precision int `json:"precision,omitempty"`
	Scale     int `json:"scale,omitempty"`
	// IsLocal is true for PostgreSQL's timestamp without time zone, whose value is a wall-clock time.
	IsLocal bool `json:"isLocal,omitempty"`
	// Key is the key type of a MAP.
	Key *Type `json:"key,omitempty"`
	// Elem is the element type of an ARRAY, or the value type of a MAP.
	Elem *Type `json:"elem,omitempty"`
	// Fields lists the fields of a STRUCT.
	Fields []Field `json:"fields,omitempty"`
}

// Field is a name with a type, such as a field of a STRUCT.
type Field struct {
	Name string `json:"name"`
	Type *Type  `json:"type"`
}

// These are the types without parameters.
var (
	Null      = &Type{Kind: NullKind}
	Boolean   = &Type{Kind: BooleanKind}
	Integer   = &Type{Kind: IntegerKind}
	Bigint    = &Type{Kind: BigintKind}
	Double    = &Type{Kind: DoubleKind}
	String    = &Type{Kind: StringKind}
	Bytes     = &Type{Kind: BytesKind}
	Date      = &Type{Kind: DateKind}
	Time      = &Type{Kind: TimeKind}
	Timestamp = &Type{Kind: TimestampKind}
)

// Only queries in the PostgreSQL dialect have these types. No stream or table has them.
var (
	// Numeric is PostgreSQL's numeric without a precision. Each of its values has its own scale.
	Numeric        = &Type{Kind: DecimalKind}
	LocalTimestamp = &Type{Kind: TimestampKind, IsLocal: true}
	Interval       = &Type{Kind: IntervalKind}
)

// Decimal returns the type DECIMAL(precision, scale). It does not check its arguments.
func Decimal(precision, scale int) *Type {
	return &Type{Kind: DecimalKind, Precision: precision, Scale: scale}
}

// Array returns the type ARRAY<elem>.
func Array(elem *Type) *Type { return &Type{Kind: ArrayKind, Elem: elem} }

// Map returns the type MAP<key, value>.
func Map(key, value *Type) *Type { return &Type{Kind: MapKind, Key: key, Elem: value} }

// Struct returns a STRUCT type with the given fields.
func Struct(fields ...Field) *Type { return &Type{Kind: StructKind, Fields: fields} }

// IsNumeric reports whether the type is INTEGER, BIGINT, DECIMAL or DOUBLE.
func (t *Type) IsNumeric() bool {
	return t.Kind == IntegerKind || t.Kind == BigintKind || t.Kind == DecimalKind || t.Kind == DoubleKind
}

// IsCompound reports whether the type is an ARRAY, a MAP or a STRUCT.
func (t *Type) IsCompound() bool {
	return t.Kind == ArrayKind || t.Kind == MapKind || t.Kind == StructKind
}

// Contains reports whether the type or a type inside it has the given kind. A nil type contains nothing.
func (t *Type) Contains(kind Kind) bool {
	return t != nil && (t.Kind == kind || t.Key.Contains(kind) || t.Elem.Contains(kind) ||
		slices.ContainsFunc(t.Fields, func(f Field) bool { return f.Type.Contains(kind) }))
}

// Equal reports whether two types are the same, including the names of their fields. Either may be nil.
func (t *Type) Equal(u *Type) bool {
	if t == nil || u == nil || t == u {
		return t == u
	}
	return t.Kind == u.Kind && t.Precision == u.Precision && t.Scale == u.Scale && t.IsLocal == u.IsLocal &&
		t.Key.Equal(u.Key) && t.Elem.Equal(u.Elem) &&
		slices.EqualFunc(t.Fields, u.Fields, func(a, b Field) bool { return a.Name == b.Name && a.Type.Equal(b.Type) })
}

// String returns the type as ksqlDB's API writes it, for example STRUCT<`ID` BIGINT, `TAGS` ARRAY<STRING>>.
func (t *Type) String() string {
	switch t.Kind {
	case DecimalKind:
		if t.Equal(Numeric) {
			return "NUMERIC"
		}
		return fmt.Sprintf("DECIMAL(%d, %d)", t.Precision, t.Scale)
	case ArrayKind:
		return fmt.Sprintf("ARRAY<%s>", t.Elem)
	case MapKind:
		return fmt.Sprintf("MAP<%s, %s>", t.Key, t.Elem)
	case StructKind:
		fields := make([]string, len(t.Fields))
		for i, f := range t.Fields {
			fields[i] = f.String()
		}
		return "STRUCT<" + strings.Join(fields, ", ") + ">"
	}
	return string(t.Kind)
}

// String returns the quoted name and the type, for example `ID` BIGINT.
func (f Field) String() string {
	return "`" + strings.ReplaceAll(f.Name, "`", "``") + "` " + f.Type.String()
}
