package rowproto

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// meta is the content of the option confluent.field_meta or confluent.message_meta.
type meta struct {
	doc    string
	params map[string]string
}

// meta returns the Confluent metadata of a field or message. It reads the options in their wire format, because a
// descriptor can hold them either as resolved extensions or as unknown fields.
func (b *builder) meta(desc protoreflect.Descriptor) meta {
	// These are the field numbers in confluent/meta.proto.
	const extension, docField, paramsField, keyField, valueField = 1088, 1, 2, 1, 2
	if m, ok := b.metas[desc]; ok {
		return m
	}
	m := meta{params: map[string]string{}}
	// Options that cannot be encoded are treated as absent.
	options, _ := proto.Marshal(desc.Options())
	for _, content := range bytesFields(options, extension) {
		m.doc += lastString(content, docField)
		for _, entry := range bytesFields(content, paramsField) {
			if value := lastString(entry, valueField); len(value) <= codec.MaxAnnotationSize {
				m.params[lastString(entry, keyField)] = value
			}
		}
	}
	if b.metas == nil {
		b.metas = map[protoreflect.Descriptor]meta{}
	}
	b.metas[desc] = m
	return m
}

// bytesFields returns all occurrences of a length-delimited field in a message, up to the first malformed field.
func bytesFields(data []byte, want protowire.Number) (values [][]byte) {
	for len(data) > 0 {
		number, wire, value, size := consumeField(data)
		if size < 0 {
			break
		}
		if number == want && wire == protowire.BytesType {
			values = append(values, value.bytes)
		}
		data = data[size:]
	}
	return values
}

func lastString(data []byte, number protowire.Number) (s string) {
	for _, value := range bytesFields(data, number) {
		s = string(value)
	}
	return s
}
