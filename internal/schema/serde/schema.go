package serde

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"moldau.dev/moldau/internal/schema"
)

// Type is how a key or value is written, by the names of Confluent's REST API.
type Type string

// The types.
const (
	Binary     Type = "BINARY"
	String     Type = "STRING"
	JSON       Type = "JSON"
	Avro       Type = "AVRO"
	Protobuf   Type = "PROTOBUF"
	JSONSchema Type = "JSONSCHEMA"
)

// HasSchema tells the types that name a schema of the registry.
func (t Type) HasSchema() bool { return t == Avro || t == Protobuf || t == JSONSchema }

func (t Type) language() schema.Type {
	if t == JSONSchema {
		return schema.JSON
	}
	return schema.Type(t)
}

const (
	// maxDecoded bounds, in bytes, a key or value that is looked into, and maxJSON what may become
	// of it: a schema can make gigabytes of a few bytes.
	maxDecoded, maxJSON = 4 << 20, 16 << 20
	maxDepth            = 200
)

const anyName = "google.protobuf.Any"

var errTooLarge = fmt.Errorf("it would grow beyond %d MiB, or is nested more than %d deep", maxJSON>>20, maxDepth)

// Schema is a parsed schema. It is safe for concurrent use.
type Schema struct {
	source *schema.Schema
	avro   *avroSchema
	types  *dynamicpb.Types // What a google.protobuf.Any may hold.
	hasAny bool
	// hash and size, in bytes, are those of its source.
	hash       [sha256.Size]byte
	size       int
	hasImports bool
	aliases    aliases
}

func parse(source schema.Source) (*Schema, error) {
	parsed, err := schema.Parse(source)
	if err != nil {
		return nil, err
	}
	s := &Schema{source: parsed, hasImports: len(source.Imports) > 0, aliases: aliases{}}
	switch s.Type() {
	case Avro:
		s.avro, err = parseAvro(parsed.Resolved(), s.aliases)
	case Protobuf:
		files := new(protoregistry.Files)
		register(files, parsed.Descriptor())
		for file := range files.RangeFiles {
			s.aliases.addProtobuf(file)
		}
		_, missing := files.FindDescriptorByName(anyName)
		s.types, s.hasAny = dynamicpb.NewTypes(files), missing == nil
	}
	return s, err
}

func register(files *protoregistry.Files, file protoreflect.FileDescriptor) {
	if _, err := files.FindFileByPath(file.Path()); err != nil && files.RegisterFile(file) == nil {
		for i := range file.Imports().Len() {
			register(files, file.Imports().Get(i).FileDescriptor)
		}
	}
}

// protobufScope is a file or a message.
type protobufScope interface {
	Messages() protoreflect.MessageDescriptors
	Extensions() protoreflect.ExtensionDescriptors
}

// addProtobuf adds the declared names of extensions, and of fields that have the option json_name.
func (a aliases) addProtobuf(scope protobufScope) {
	for i := range scope.Extensions().Len() {
		extension := scope.Extensions().Get(i)
		a.add("["+string(extension.FullName())+"]", string(extension.Name()))
	}
	for i := range scope.Messages().Len() {
		message := scope.Messages().Get(i)
		for j := range message.Fields().Len() {
			a.add(message.Fields().Get(j).JSONName(), string(message.Fields().Get(j).Name()))
		}
		a.addProtobuf(message)
	}
}

// fieldAliases returns the other names of the schema's fields. The schema may be nil.
func (s *Schema) fieldAliases() aliases {
	if s == nil {
		return nil
	}
	return s.aliases
}

// Type is one of those that have a schema.
func (s *Schema) Type() Type {
	if s.source.Type() == schema.JSON {
		return JSONSchema
	}
	return Type(s.source.Type())
}

// Name is the record name of the subject name strategies.
func (s *Schema) Name() string { return s.source.Name() }

// Encode returns a JSON document as a key or value with the id in front. Of Protobuf it is the first
// message; the unions of Avro need to name their branch only where several fit.
func (s *Schema) Encode(id int32, document []byte) ([]byte, error) {
	if len(document) > maxDecoded {
		return nil, fmt.Errorf("more than %d MiB are not encoded: send them as BINARY", maxDecoded>>20)
	}
	out := schema.AppendID(nil, id)
	switch s.Type() {
	case Avro:
		return s.avro.encode(out, document)
	case Protobuf:
		descriptor, err := s.source.Message([]int{0})
		if err != nil {
			return nil, err
		}
		message := dynamicpb.NewMessage(descriptor)
		if err := (protojson.UnmarshalOptions{Resolver: s.types, RecursionLimit: maxDepth}).Unmarshal(document, message); err != nil {
			return nil, err
		}
		return proto.MarshalOptions{Deterministic: true}.MarshalAppend(schema.AppendIndexes(out, []int{0}), message)
	default:
		if err := s.source.Validate(document); err != nil {
			return nil, err
		}
		return Compact(out, document)
	}
}

// Compact appends a JSON document without the spaces between its parts.
func Compact(dst, document []byte) ([]byte, error) {
	out := bytes.NewBuffer(dst)
	err := json.Compact(out, document)
	return out.Bytes(), err
}

// decode gives what follows an id as JSON.
func (s *Schema) decode(payload []byte, taggedUnions bool) ([]byte, error) {
	switch s.Type() {
	case Avro:
		return s.avro.decode(payload, taggedUnions)
	case Protobuf:
		return s.decodeProtobuf(payload)
	default:
		return Compact(nil, payload)
	}
}

// readMessageType returns the message type that the indexes at the start of payload name, and the bytes after them.
func (s *Schema) readMessageType(payload []byte) (protoreflect.MessageDescriptor, []byte, error) {
	indexes, payload, ok := schema.ReadIndexes(payload)
	if !ok {
		return nil, nil, errors.New("it names no message")
	}
	descriptor, err := s.source.Message(indexes)
	return descriptor, payload, err
}

// hasUndeclaredFields reports whether a Protobuf payload has extensions or unknown fields, which its JSON may lack.
func (s *Schema) hasUndeclaredFields(payload []byte) bool {
	descriptor, payload, err := s.readMessageType(payload)
	walk := protobufWalk{room: maxJSON}
	return err != nil || !s.fits(descriptor, payload, &walk, 0) || walk.undeclared
}

func (s *Schema) decodeProtobuf(payload []byte) ([]byte, error) {
	descriptor, payload, err := s.readMessageType(payload)
	if err != nil {
		return nil, err
	}
	if !s.fits(descriptor, payload, &protobufWalk{room: maxJSON}, 0) {
		return nil, errTooLarge
	}
	message := dynamicpb.NewMessage(descriptor)
	if err := (proto.UnmarshalOptions{RecursionLimit: maxDepth}).Unmarshal(payload, message); err != nil {
		return nil, err
	}
	document, err := protojson.MarshalOptions{Resolver: s.types, EmitDefaultValues: true}.Marshal(message)
	if err != nil {
		return nil, err
	}
	return Compact(nil, document)
}

// protobufWalk is the state of fits for one payload.
type protobufWalk struct {
	// room is the remaining budget in bytes.
	room int
	// undeclared is set once a field has been seen that its message does not declare.
	undeclared bool
}

// fits takes from room what a message costs beyond its bytes: memory, and the names that JSON
// repeats. What is malformed is left to the decoder.
func (s *Schema) fits(message protoreflect.MessageDescriptor, b []byte, walk *protobufWalk, depth int) bool {
	const messageSize = 100
	room := &walk.room
	*room -= messageSize
	fields := message.Fields()
	for i := range fields.Len() {
		*room -= len(fields.Get(i).JSONName()) + longestName(fields.Get(i).Enum(), room)
	}
	var anyURL, anyValue []byte
	seen := map[protowire.Number]bool{}
	for len(b) > 0 && *room >= 0 && depth <= maxDepth {
		number, wire, size := protowire.ConsumeField(b)
		if size < 0 {
			break
		}
		_, _, tagSize := protowire.ConsumeTag(b)
		value := b[tagSize:size]
		if b = b[size:]; wire == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		field := fields.ByNumber(number)
		walk.undeclared = walk.undeclared || field == nil
		if field == nil && s.hasAny { // Extensions are decoded inside an Any.
			if extension, err := s.types.FindExtensionByNumber(message.FullName(), number); err == nil {
				field = extension.TypeDescriptor()
				*room -= len(field.FullName())
			}
		}
		if s.hasAny && field != nil && field.Message() != nil && field.Cardinality() != protoreflect.Repeated {
			if seen[number] { // The decoder would merge the two, and so make an Any that was not looked at.
				return false
			}
			seen[number] = true
		}
		switch {
		case field == nil:
		case field.Enum() != nil:
			*room -= len(value) * longestName(field.Enum(), room)
		case field.Message() != nil && !s.fits(field.Message(), value, walk, depth+1):
			return false
		case number == 1 && wire == protowire.BytesType:
			anyURL = value
		case number == 2 && wire == protowire.BytesType:
			anyValue = value
		}
	}
	if message.FullName() == anyName {
		if inner, err := s.types.FindMessageByURL(string(anyURL)); err == nil {
			*room -= len(anyValue)
			return s.fits(inner.Descriptor(), anyValue, walk, depth+1)
		}
	}
	return *room >= 0 && depth <= maxDepth
}

func longestName(enum protoreflect.EnumDescriptor, room *int) (size int) {
	for i := 0; enum != nil && i < enum.Values().Len() && *room >= 0; i++ {
		size = max(size, len(enum.Values().Get(i).Name()))
		*room--
	}
	return size
}
