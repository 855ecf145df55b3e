// Package format converts between the bytes of Kafka records and the columns of streams and tables.
//
// A [Part] describes the keys or the values of a topic, and a [Codec] converts them. A [Decoder] and an [Encoder]
// convert whole records. A [Registry] infers columns from schemas and registers schemas for columns.
//
// ksqlDB implements its formats with a schema through Confluent's converters for Kafka Connect. This package uses
// Moldau's implementation of those converters, so that it registers the same schemas and writes the same bytes.
//
// Only a Decoder applies field masks. It masks the data by the names in the record or in the writer's schema, before
// it looks at the columns. The declaration of a source therefore has no influence on what is hidden.
//
// In ksqlDB: Format, GenericRowSerDe, GenericKeySerDe.
package format

import (
	"slices"
	"strings"

	"moldau.dev/moldau/internal/sql/catalog"
	"moldau.dev/moldau/internal/sql/types"
)

// These are the names of the formats.
const (
	Avro         = "AVRO"
	Delimited    = "DELIMITED"
	JSON         = "JSON"
	JSONSR       = "JSON_SR"
	Kafka        = "KAFKA"
	None         = "NONE"
	Protobuf     = "PROTOBUF"
	ProtobufNoSR = "PROTOBUF_NOSR"
)

// Features lists what a format supports.
type Features struct {
	// HasSchema is true if the format keeps its schemas in a registry.
	HasSchema bool
	// CanWrap is true if a single column can be the field of a record, and CanUnwrap if it can be a bare value.
	CanWrap, CanUnwrap bool
}

// FeaturesOf returns the features of the format with a name in upper case, or an error if there is no such format.
func FeaturesOf(name string) (Features, error) {
	switch name {
	case Avro, JSONSR:
		return Features{HasSchema: true, CanWrap: true, CanUnwrap: true}, nil
	case JSON:
		return Features{CanWrap: true, CanUnwrap: true}, nil
	case Protobuf, ProtobufNoSR:
		return Features{HasSchema: name == Protobuf, CanWrap: true}, nil
	case Delimited, Kafka:
		return Features{CanUnwrap: true}, nil
	case None:
		return Features{}, nil
	}
	names := []string{Avro, Delimited, JSON, JSONSR, Kafka, None, Protobuf, ProtobufNoSR}
	return Features{}, types.ErrInvalid.Errorf("unknown format %q", name).
		WithHint("use one of %s", strings.Join(names, ", "))
}

// Part describes the keys or the values of a topic. A key with one column is unwrapped if its format allows that.
type Part struct {
	Topic   string
	IsKey   bool
	Format  catalog.Format
	Columns []types.Field
	// SourceName is the name of the stream or table. The default name of an Avro key's record is derived from it.
	SourceName string
	// WidensFloatsByText is that of catalog.Source.
	WidensFloatsByText bool
	// Warnings describes inferred columns that do not hold all of their data.
	Warnings []string
}

// KeyOf returns the description of a source's keys, without their window.
func KeyOf(s *catalog.Source) Part {
	return Part{
		Topic: s.Topic, IsKey: true, Format: s.KeyFormat, Columns: s.Fields(catalog.Key), SourceName: s.Name,
		WidensFloatsByText: s.WidensFloatsByText,
	}
}

// ValueOf returns the description of a source's values.
func ValueOf(s *catalog.Source) Part {
	return Part{
		Topic: s.Topic, Format: s.ValueFormat, Columns: s.Fields(catalog.Value), SourceName: s.Name,
		WidensFloatsByText: s.WidensFloatsByText,
	}
}

// Subject returns the subject that holds the part's schemas.
func (p Part) Subject() string { return p.Topic + "-" + p.name() }

// Validate returns an error if the format is unknown, has a property that does not apply to it, or cannot represent
// the columns. It does not access the registry.
func (p Part) Validate() error {
	_, err := NewCodec(p, nil)
	return err
}

func (p Part) name() string {
	if p.IsKey {
		return "key"
	}
	return "value"
}

// property returns the name in a WITH clause, such as KEY_DELIMITER for DELIMITER.
func (p Part) property(suffix string) string { return strings.ToUpper(p.name()) + "_" + suffix }

func (p Part) features() Features {
	features, _ := FeaturesOf(p.Format.Name) // An unknown format has no features.
	return features
}

// IsProtobuf reports whether the format is PROTOBUF or PROTOBUF_NOSR.
func (p Part) IsProtobuf() bool { return p.Format.Name == Protobuf || p.Format.Name == ProtobufNoSR }

// unwrapsSingle reports whether a single column is encoded as a bare value.
func (p Part) unwrapsSingle() bool {
	f := p.features()
	return p.Format.Name == Kafka || f.CanWrap && f.CanUnwrap && (p.IsKey || p.Format.IsUnwrapped)
}

// IsUnwrapped reports whether the part has one column, which is written as a bare value.
func (p Part) IsUnwrapped() bool { return len(p.Columns) == 1 && p.unwrapsSingle() }

// rootType returns the type of the value that the bytes encode.
func (p Part) rootType() *types.Type {
	if p.IsUnwrapped() {
		return p.Columns[0].Type
	}
	return types.Struct(p.Columns...)
}

func (p Part) checkProperties() error {
	f := p.Format
	features, err := FeaturesOf(f.Name)
	var property string
	switch {
	case err != nil:
		return err
	case f.Delimiter != "" && f.Name != Delimited:
		property = p.property("DELIMITER")
	case f.WritesISOTimes && f.Name != JSON:
		property = p.property("TIME_ENCODING")
	case f.SchemaID != 0 && !features.HasSchema:
		property = p.property("SCHEMA_ID")
	case f.SchemaName != "" && !features.HasSchema && !p.IsProtobuf():
		property = p.property("SCHEMA_FULL_NAME")
	case f.NullRepresentation != "" && !p.IsProtobuf():
		property = p.property("PROTOBUF_NULLABLE_REPRESENTATION")
	case f.IsUnwrapped && !p.IsKey && !features.CanUnwrap:
		property = "WRAP_SINGLE_VALUE=false"
	case !slices.Contains([]string{"", "OPTIONAL", "WRAPPER"}, f.NullRepresentation):
		return types.ErrInvalid.Errorf("%s must be OPTIONAL or WRAPPER", p.property("PROTOBUF_NULLABLE_REPRESENTATION"))
	default:
		return nil
	}
	return types.ErrInvalid.Errorf("the format %s does not support %s", f.Name, property).
		WithHint("remove the property, or choose another %s", p.property("FORMAT"))
}

func (p Part) checkColumns() error {
	unsupported := func(what string) error {
		return types.ErrInvalid.Errorf("the %s format %s does not support %s", p.name(), p.Format.Name, what).
			WithHint("change the columns, or choose another %s", p.property("FORMAT"))
	}
	switch {
	case p.Format.Name == None && len(p.Columns) > 0:
		return unsupported("columns")
	case p.Format.Name == Kafka && len(p.Columns) > 1:
		return unsupported("more than one column")
	case p.Format.IsUnwrapped && !p.IsKey && len(p.Columns) > 1:
		return types.ErrInvalid.Errorf("WRAP_SINGLE_VALUE applies only to a value with one column")
	}
	for _, c := range p.Columns {
		switch {
		case c.Type.Contains(types.NullKind):
			return types.ErrInvalid.Errorf("the type of column %s is unknown", c.Name).
				WithHint("write CAST(NULL AS type) instead of NULL")
		case p.IsKey && c.Type.Contains(types.MapKind):
			return types.ErrInvalid.Errorf("the key column %s contains a MAP, which has no unique encoding", c.Name).
				WithHint("use a STRUCT instead")
		case p.Format.Name == Kafka && !isKafkaType(c.Type), p.Format.Name == Delimited && c.Type.IsCompound():
			return unsupported("the column " + c.String())
		case !hasOnlyStringKeys(c.Type):
			return unsupported("a MAP whose keys are not strings, as in column " + c.Name)
		}
	}
	return nil
}

func hasOnlyStringKeys(t *types.Type) bool {
	return t == nil || (t.Key == nil || t.Key.Kind == types.StringKind) && hasOnlyStringKeys(t.Elem) &&
		!slices.ContainsFunc(t.Fields, func(f types.Field) bool { return !hasOnlyStringKeys(f.Type) })
}
