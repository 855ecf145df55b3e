package schema

import (
	"errors"
	"fmt"
)

// Type identifies a schema language by its name in the registry's API.
type Type string

// These are the supported schema languages. The empty Type is equivalent to Avro.
const (
	Avro     Type = "AVRO"
	Protobuf Type = "PROTOBUF"
	JSON     Type = "JSON"
)

// MaxSize is the maximum size in bytes of a schema together with all its imports.
const MaxSize = 2 << 20

const (
	// maxDepth limits the nesting depth of brackets in the text of a schema.
	maxDepth = 500
	// maxName limits the length of a full name in bytes, because every nested declaration repeats the name of its
	// parent.
	maxName = 1024
)

// ErrTooLarge is wrapped in the error for a schema that exceeds MaxSize or a limit on complexity.
var ErrTooLarge = errors.New("the schema is too large")

// Source is the unparsed text of a schema and of its imports.
type Source struct {
	Type Type
	// Text is the schema definition. For Protobuf it may also be a FileDescriptorProto in Base64.
	Text string
	// Imports lists all schemas that Text refers to, directly or indirectly. Each import precedes the imports that
	// depend on it.
	Imports []Import
	// Lax makes Parse accept invalid schemas that older registries accepted, such as an Avro name with a hyphen. This
	// keeps stored schemas readable.
	Lax bool
}

// Import is a schema that another schema refers to by Name. Name is the full name of a type in Avro, a file name in
// Protobuf, and the target of a $ref in JSON Schema.
type Import struct{ Name, Text string }

// Schema is a parsed, valid schema. It is immutable and safe for concurrent use.
type Schema struct {
	source Source
	text   string
	model  model
}

// model is the parsed form of a schema. Avro, Protobuf and JSON Schema each have an implementation.
type model interface {
	print(style) string
	name() string
	// hasField reports whether the top-level record has a field with the given name.
	hasField(name string) bool
	// tagTargets returns the records and fields that can have tags.
	tagTargets() []tagTarget
	// compareWith returns the reasons why this schema cannot read data from writer, which must be of the same language.
	compareWith(writer model, c *comparison) []Difference
}

// style selects an output format. A schema language that does not support a style uses the plain style instead.
type style int8

const (
	plain style = iota
	normalized
	resolved
	withoutExtensions
	serialized
)

// Parse parses and validates a schema. The error describes the problem and its location, and is meant for the author of
// the schema.
func Parse(source Source) (*Schema, error) {
	size := len(source.Text)
	for _, i := range source.Imports {
		size += len(i.Text)
	}
	if size > MaxSize {
		return nil, fmt.Errorf("%w: it has %d bytes including its references, but the limit is %d",
			ErrTooLarge, size, MaxSize)
	}
	var (
		m   model
		err error
	)
	switch source.Type {
	case Avro, "":
		source.Type = Avro
		m, err = parseAvro(source)
	case Protobuf:
		m, err = parseProtobuf(source)
	case JSON:
		m, err = parseJSONSchema(source)
	default:
		err = fmt.Errorf("unknown schema type %q: use AVRO, PROTOBUF or JSON", source.Type)
	}
	if err != nil {
		return nil, err
	}
	return &Schema{source: source, text: m.print(plain), model: m}, nil
}

// Type returns the language of the schema.
func (s *Schema) Type() Type { return s.source.Type }

// Text returns the schema in the form that a registry stores and returns, without comments and with standard white
// space.
func (s *Schema) Text() string { return s.text }

// Normalized is like Text, but sorts all elements whose order has no meaning. For Protobuf it also uses full names.
func (s *Schema) Normalized() string { return s.model.print(normalized) }

// Resolved returns the text of an Avro schema with the definitions of imported types inlined. For other schema types it
// is the same as Text.
func (s *Schema) Resolved() string { return s.model.print(resolved) }

// Format returns the text for a value of the API parameter "format", which is "resolved" for Avro, and "serialized" or
// "ignore_extensions" for Protobuf. For any other value it returns Text.
func (s *Schema) Format(format string) string {
	return s.model.print(map[string]style{
		"resolved":          resolved,
		"serialized":        serialized,
		"ignore_extensions": withoutExtensions,
	}[format])
}

// Name returns the record name that the subject name strategies use. This is the full name of the Avro type or of the
// first Protobuf message, or the title of a JSON Schema. It may be empty.
func (s *Schema) Name() string { return s.model.name() }

// HasField reports whether the top-level record, message or object has a field with the given name.
func (s *Schema) HasField(name string) bool { return s.model.hasField(name) }
