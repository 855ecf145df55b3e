package schema

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

func (s *protoSchema) compareWith(writer model, c *comparison) (found []Difference) {
	r, w := s.linked, writer.(*protoSchema).linked
	if r.Package() != w.Package() {
		found = newDifference("PACKAGE_CHANGED", "the package",
			"keep its name", "is %q for the reader and %q for the writer", r.Package(), w.Package())
	}
	return mergeDifferences(found, c.compareMessages(r.Messages(), w.Messages()))
}

// localName returns the full name of a declaration without its package.
func localName(d protoreflect.Descriptor) string {
	return strings.TrimPrefix(string(d.FullName()), string(d.ParentFile().Package())+".")
}

func (c *comparison) compareMessages(reader, writer protoreflect.MessageDescriptors) (found []Difference) {
	c.spend(reader.Len() + writer.Len())
	named := map[protoreflect.Name]protoreflect.MessageDescriptor{}
	for _, r := range listOf(reader) {
		named[r.Name()] = r
	}
	for _, w := range listOf(writer) {
		switch r := named[w.Name()]; {
		case w.IsMapEntry():
		case r == nil:
			found = mergeDifferences(found, newDifference("MESSAGE_REMOVED", localName(w), "include it in both schemas",
				"is a message that only the writer has"))
		default:
			found = mergeDifferences(found, c.compareMessage(r, w))
		}
	}
	return found
}

// fieldsByNumber maps field numbers to the fields of a message.
type fieldsByNumber map[protoreflect.FieldNumber]protoreflect.FieldDescriptor

func fieldsOf(m protoreflect.MessageDescriptor) fieldsByNumber {
	fields := fieldsByNumber{}
	for _, f := range listOf(m.Fields()) {
		fields[f.Number()] = f
	}
	return fields
}

func (c *comparison) compareMessage(reader, writer protoreflect.MessageDescriptor) []Difference {
	return c.memoize(reader, writer, func() (found []Difference) {
		read, written := fieldsOf(reader), fieldsOf(writer)
		c.spend(4*(len(read)+len(written)) + reader.Oneofs().Len()*writer.Oneofs().Len()/16)
		for _, w := range listOf(writer.Fields()) {
			if r := read[w.Number()]; r != nil {
				found = mergeDifferences(found, c.compareField(r, w))
			} else if w.Cardinality() == protoreflect.Required {
				found = mergeDifferences(found, newDifference("REQUIRED_FIELD_REMOVED", localName(w),
					"include it in both schemas", "is required by the writer and missing in the reader"))
			}
		}
		for _, r := range listOf(reader.Fields()) {
			if written[r.Number()] == nil && r.Cardinality() == protoreflect.Required {
				found = mergeDifferences(found, newDifference("REQUIRED_FIELD_ADDED", localName(r), "make it optional",
					"is required by the reader and missing in the writer"))
			}
		}
		for _, oneof := range listOf(reader.Oneofs()) {
			found = mergeDifferences(found, checkOneofMerge(oneof, written))
		}
		for _, oneof := range listOf(writer.Oneofs()) {
			lost := slices.DeleteFunc(listOf(oneof.Fields()),
				func(w protoreflect.FieldDescriptor) bool { return read[w.Number()] != nil })
			if len(lost) > 0 && !oneof.IsSynthetic() && !c.exhausted() &&
				(len(lost) < oneof.Fields().Len() || reader.Oneofs().ByName(oneof.Name()) != nil) {
				found = mergeDifferences(found, newDifference("ONEOF_FIELD_REMOVED", localName(lost[0]),
					"include it in both schemas",
					"is a member of the oneof %s, which the reader would see as unset", oneof.Name()))
			}
		}
		return mergeDifferences(found, c.compareMessages(reader.Messages(), writer.Messages()))
	})
}

// checkOneofMerge returns a difference if a oneof of the reader contains fields that the writer may set at the same
// time.
func checkOneofMerge(oneof protoreflect.OneofDescriptor, written fieldsByNumber) []Difference {
	free, oneofs := 0, map[protoreflect.Name]bool{}
	for _, r := range listOf(oneof.Fields()) {
		switch w := written[r.Number()]; {
		case w == nil:
		case w.ContainingOneof() == nil || w.ContainingOneof().IsSynthetic():
			free++
		default:
			oneofs[w.ContainingOneof().Name()] = true
		}
	}
	kind := "FIELD_MOVED_TO_EXISTING_ONEOF"
	if free > 1 {
		kind = "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
	} else if free+len(oneofs) <= 1 {
		return nil
	}
	return newDifference(kind, localName(oneof), "give the oneof fields with new numbers",
		"lets the reader keep only one of several fields that the writer may set together")
}

// wireKind returns a representative of the Protobuf types that are wire-compatible with f. For example, it returns
// int64 for int32, bool and enum fields.
func wireKind(f protoreflect.FieldDescriptor) protoreflect.Kind {
	switch f.Kind() {
	case protoreflect.Int32Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind, protoreflect.BoolKind,
		protoreflect.EnumKind:
		return protoreflect.Int64Kind
	case protoreflect.Sint32Kind:
		return protoreflect.Sint64Kind
	case protoreflect.Sfixed32Kind:
		return protoreflect.Fixed32Kind
	case protoreflect.Sfixed64Kind:
		return protoreflect.Fixed64Kind
	case protoreflect.StringKind:
		return protoreflect.BytesKind
	}
	return f.Kind()
}

func (c *comparison) compareField(r, w protoreflect.FieldDescriptor) []Difference {
	const hint = "revert this change and add a field with a new number"
	changed := func(kind string) []Difference {
		return newDifference(kind, localName(r), hint, "(number %d) is %s for the reader and %s for the writer",
			r.Number(), typeName(r), typeName(w))
	}
	switch {
	case r.IsMap() != w.IsMap() || (r.Message() == nil) != (w.Message() == nil):
		return changed("FIELD_KIND_CHANGED")
	case wireKind(r) != wireKind(w):
		return changed("FIELD_SCALAR_KIND_CHANGED")
	case r.Message() != nil && !r.IsMap() && localName(r.Message()) != localName(w.Message()):
		return changed("FIELD_NAMED_TYPE_CHANGED")
	case r.Message() != nil:
		return c.compareMessage(r.Message(), w.Message())
	case r.Cardinality() != w.Cardinality() && wireKind(r) != protoreflect.BytesKind:
		return newDifference("FIELD_NUMERIC_LABEL_CHANGED", localName(r), hint,
			"is %s for the reader and %s for the writer", r.Cardinality(), w.Cardinality())
	}
	return nil
}
