package schema

import (
	"errors"
	"fmt"
)

// Type is the language of a schema, as the registry's API names it.
type Type string

// The languages. The empty Type counts as Avro.
const (
	Avro     Type = "AVRO"
	Protobuf Type = "PROTOBUF"
	JSON     Type = "JSON"
)

// MaxSize bounds the bytes of a schema together with all that it imports.
const MaxSize = 2 << 20

const (
	// maxDepth bounds how deep the brackets of a text nest.
	maxDepth = 500
	// maxName bounds a full name in bytes: everything inside what it names repeats it.
	maxName = 1024
)

// ErrTooLarge is wrapped by Parse for a source beyond MaxSize.
var ErrTooLarge = errors.New("the schema is too large")

// Source is a schema as somebody wrote it.
type Source struct {
	Type Type
	// Text of Protobuf may also be a FileDescriptorProto in Base64.
	Text string
	// Imports are all schemas that Text refers to, directly or not, each before those that need it.
	Imports []Import
	// Lax takes what older registries took and the language forbids, such as a hyphen in an Avro
	// name: a schema that is stored must stay readable.
	Lax bool
}

// Import is a schema that another one knows by Name: a type's full name in Avro, a file's in
// Protobuf, a $ref in JSON Schema.
type Import struct{ Name, Text string }

// Schema is a valid schema. It is immutable, and may be used concurrently.
type Schema struct {
	source Source
	text   string
	model  model
}

// model is a schema in the terms of its language.
type model interface {
	print(style) string
	name() string
	// hasField reports whether the outermost record has the field.
	hasField(name string) bool
	// places lists what can carry tags.
	places() []place
	// reads compares it with a writer's model of the same language.
	reads(writer model, c *comparison) []Difference
}

// style is a way to print. A language that has no use for one prints plain.
type style int8

const (
	plain style = iota
	normalized
	resolved
	withoutExtensions
	serialized
)

// Parse checks a schema. The error says what is wrong and where, for whoever wrote it.
func Parse(source Source) (*Schema, error) {
	size := len(source.Text)
	for _, i := range source.Imports {
		size += len(i.Text)
	}
	if size > MaxSize {
		return nil, fmt.Errorf("%w: it has %d bytes with its references, and may have %d", ErrTooLarge, size, MaxSize)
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
		err = fmt.Errorf("there is no schema type %q: it is AVRO, PROTOBUF or JSON", source.Type)
	}
	if err != nil {
		return nil, err
	}
	return &Schema{source: source, text: m.print(plain), model: m}, nil
}

// Type returns the language.
func (s *Schema) Type() Type { return s.source.Type }

// Text returns the schema as a registry stores and returns it, without comments and with spaces of its own.
func (s *Schema) Text() string { return s.text }

// Normalized is Text with all that has no order sorted, and with full names in Protobuf.
func (s *Schema) Normalized() string { return s.model.print(normalized) }

// Resolved returns an Avro schema with the types of its imports written out; Text for the others.
func (s *Schema) Resolved() string { return s.model.print(resolved) }

// Format prints as the API's parameter format asks: "resolved" (Avro), "serialized" or
// "ignore_extensions" (Protobuf). Any other gives Text.
func (s *Schema) Format(format string) string {
	return s.model.print(map[string]style{"resolved": resolved, "serialized": serialized, "ignore_extensions": withoutExtensions}[format])
}

// Name returns the record name of the subject name strategies: the full name of the Avro type or of
// the first Protobuf message, the title of a JSON Schema. It may be empty.
func (s *Schema) Name() string { return s.model.name() }

// HasField reports whether the outermost record, message or object has a field of that name.
func (s *Schema) HasField(name string) bool { return s.model.hasField(name) }
