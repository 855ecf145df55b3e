package format

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/avrodata"
	"moldau.dev/moldau/internal/schema/converters/confluent"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/rowconnect"
	"moldau.dev/moldau/internal/schema/values"
	"moldau.dev/moldau/internal/sql/types"
)

const (
	// avroNamespace is the default namespace of generated Avro records. With ksqlDB's namespace, a query that moves
	// to Moldau registers no new version.
	avroNamespace = "io.confluent.ksql.avro_schemas."
	// defaultPrecision is the precision of a decimal whose schema states none.
	defaultPrecision = 64
)

// Language returns the schema language of a format that has one, with the part's settings.
func (p Part) Language() confluent.Language {
	switch nulls := p.Format.NullRepresentation; {
	case p.IsProtobuf():
		return confluent.Language{
			Type: schema.Protobuf, UsesOptional: nulls == "OPTIONAL", UsesWrappers: nulls == "WRAPPER",
		}
	case p.Format.Name == JSONSR:
		return confluent.Language{Type: schema.JSON}
	}
	return confluent.Language{Type: schema.Avro}
}

// Schema returns the schema that is generated for the columns. The format must have a schema language.
func (p Part) Schema() (*schema.Schema, error) {
	generated, err := p.Language().Generate(p.connectSchema())
	if err != nil {
		// The outer error recommends settings of Kafka Connect, which do not apply here.
		cause := cmp.Or(errors.Unwrap(err), err)
		return nil, types.ErrInvalid.Errorf("the %s columns have no %s schema: %v", p.name(), p.Format.Name, cause).
			WithHint("rename or change the column, or use the format JSON")
	}
	return generated, nil
}

func (p Part) connectSchema() *connect.Schema {
	s := connectSchemaOf(p.rootType())
	s.Optional = p.Format.Name == JSONSR && p.IsUnwrapped()
	switch {
	case p.Format.Name == Avro:
		setAvroNames(s, cmp.Or(p.Format.SchemaName, p.defaultAvroName()))
	case p.IsProtobuf() && !strings.HasPrefix(p.Format.SchemaName, "ConnectDefault"):
		// The generator assigns the names with this prefix itself.
		s.Name = p.Format.SchemaName
	}
	return s
}

// defaultAvroName returns a name such as PageViewsKey for the key of PAGE_VIEWS.
func (p Part) defaultAvroName() string {
	if !p.IsKey || p.SourceName == "" {
		return avroNamespace + "KsqlDataSourceSchema"
	}
	var name strings.Builder
	for word := range strings.FieldsFuncSeq(p.SourceName, func(r rune) bool { return r == '_' }) {
		name.WriteString(strings.ToUpper(word[:1]) + strings.ToLower(word[1:]))
	}
	return avroNamespace + avrodata.ScrubName(name.String()+"Key")
}

// setAvroNames names each record and map after its path, because Avro requires distinct names.
func setAvroNames(s *connect.Schema, name string) {
	switch s.Type {
	case connect.TypeArray:
		setAvroNames(s.Elem, name)
	case connect.TypeMap:
		s.Name = name
		setAvroNames(s.Elem, name+"_MapValue")
	case connect.TypeStruct:
		s.Name = name
		for i, f := range s.Fields {
			s.Fields[i].Name = avroFieldName(f.Name)
			setAvroNames(f.Schema, name+"_"+f.Name)
		}
	}
}

func avroFieldName(name string) string { return strings.ReplaceAll(name, ".", "_") }

func connectSchemaOf(t *types.Type) *connect.Schema {
	s := &connect.Schema{Type: connectTypeOf(t)}
	switch t.Kind {
	case types.DecimalKind:
		s = connect.DecimalSchema(t.Scale)
		values.SetParameter(s, avrodata.PrecisionParameter, strconv.Itoa(t.Precision))
	case types.DateKind:
		s = connect.DateSchema()
	case types.TimeKind:
		s = connect.TimeSchema()
	case types.TimestampKind:
		s = connect.TimestampSchema()
	case types.ArrayKind:
		s.Elem = connectSchemaOf(t.Elem)
	case types.MapKind:
		s.Key, s.Elem = connectSchemaOf(t.Key), connectSchemaOf(t.Elem)
	case types.StructKind:
		for _, f := range t.Fields {
			s.Fields = append(s.Fields, connect.Field{Name: f.Name, Schema: connectSchemaOf(f.Type)})
		}
	}
	s.Optional = true
	return s
}

func connectTypeOf(t *types.Type) connect.Type {
	switch t.Kind {
	case types.BooleanKind:
		return connect.TypeBoolean
	case types.IntegerKind, types.DateKind, types.TimeKind:
		return connect.TypeInt32
	case types.BigintKind, types.TimestampKind:
		return connect.TypeInt64
	case types.DoubleKind:
		return connect.TypeFloat64
	case types.DecimalKind, types.BytesKind:
		return connect.TypeBytes
	case types.ArrayKind:
		return connect.TypeArray
	case types.MapKind:
		return connect.TypeMap
	case types.StructKind:
		return connect.TypeStruct
	}
	return connect.TypeString
}

// inference derives SQL types from the schemas of Connect.
type inference struct {
	// rename converts the names of fields.
	rename func(string) string
	// keepsDigits makes a time with a unit below a millisecond a STRING. As a TIMESTAMP, different keys could be equal.
	keepsDigits bool
}

// typeOf returns the type for the values of s. A decimal without a fixed scale is a STRING, because no DECIMAL holds
// all its values.
//
// Differs from ksqlDB: A part of a schema that has no SQL type, such as a recursive field or a JSON object with
// arbitrary members, is inferred as a STRING with JSON. ksqlDB rejects the schema, or drops the members.
//
// Differs from ksqlDB: JSON Schema's date-time and Debezium's ZonedTimestamp are inferred as TIMESTAMP. ksqlDB infers
// STRING, so a condition compares the text instead of the time.
func (in inference) typeOf(s *connect.Schema) (*types.Type, error) {
	switch logical := rowconnect.Logical(s); {
	case logical != nil && logical.IsOpen: // A TIME cannot hold 24:00 of PostgreSQL, or a duration of MySQL.
		return types.String, nil
	case logical != nil && in.keepsDigits && logical.Unit != 0 && logical.Unit < time.Millisecond:
		return types.String, nil
	case logical != nil && !isDecimal(s):
		return timeTypeOf(logical), nil
	case s.Type == connect.TypeArray:
		elem, err := in.typeOf(s.Elem)
		return types.Array(elem), err
	case s.Type == connect.TypeMap:
		elem, err := in.typeOf(s.Elem)
		return types.Map(types.String, elem), err
	case s.Type == connect.TypeStruct:
		return in.structOf(s)
	case isDecimal(s):
		precision, _ := strconv.Atoi(s.Parameter(avrodata.PrecisionParameter))
		t := row.Type{Kind: row.Decimal, Precision: cmp.Or(precision, defaultPrecision), Scale: s.Scale()}
		if t.Check() != nil { // The JDBC source uses the scale 127 for a column without a scale.
			return types.String, nil
		}
		return types.Decimal(t.Precision, t.Scale), nil
	}
	return sqlScalarOf(s), nil
}

func (in inference) structOf(s *connect.Schema) (*types.Type, error) {
	t, seen := types.Struct(), map[string]bool{}
	for _, f := range s.Fields {
		name := in.rename(f.Name)
		if seen[name] {
			return nil, fmt.Errorf("several fields have the name %s in upper case; "+
				"declare the columns with CREATE STREAM, and put their names in backticks", name)
		}
		seen[name] = true
		fieldType, err := in.typeOf(f.Schema)
		if err != nil {
			return nil, row.InField(f.Name, err)
		}
		t.Fields = append(t.Fields, types.Field{Name: name, Type: fieldType})
	}
	return t, nil
}

func sqlScalarOf(s *connect.Schema) *types.Type {
	switch {
	case s.Type <= connect.TypeInt32:
		return types.Integer
	case s.Type == connect.TypeInt64:
		return types.Bigint
	case isFloat(s):
		return types.Double
	case s.Type == connect.TypeBoolean:
		return types.Boolean
	case s.Type == connect.TypeBytes:
		return types.Bytes
	}
	return types.String
}

func isDecimal(s *connect.Schema) bool {
	return s.Type == connect.TypeBytes && s.Name == connect.DecimalName
}

func isFloat(s *connect.Schema) bool {
	return s.Type == connect.TypeFloat32 || s.Type == connect.TypeFloat64
}

// matchFields returns the index in s.Fields for each field of t, or -1. A field with exactly the same name takes
// precedence over one that has that name in upper case.
func matchFields(t *types.Type, s *connect.Schema) []int {
	byName := make(map[string]int, len(s.Fields))
	for i, f := range s.Fields {
		byName[strings.ToUpper(f.Name)] = i + 1
	}
	for i, f := range s.Fields {
		byName[f.Name] = i + 1
	}
	indexes := make([]int, len(t.Fields))
	for i, f := range t.Fields {
		indexes[i] = cmp.Or(byName[f.Name], byName[avroFieldName(f.Name)]) - 1
	}
	return indexes
}
