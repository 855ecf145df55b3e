package schema

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"moldau.dev/moldau/internal/base/sorts"
)

// descriptorReader converts a Protobuf FileDescriptorProto to this package's syntax tree. Its value is the syntax
// version of the file, such as "proto3".
type descriptorReader string

func fileFromDescriptor(f *descriptorpb.FileDescriptorProto) *element {
	d := descriptorReader(cmp.Or(f.GetSyntax(), "proto2"))
	file := newElement("file", f.GetPackage(), f.Options)
	if d == "editions" {
		file.label = "edition = " + protoQuote(strings.TrimPrefix(f.GetEdition().String(), "EDITION_"))
	} else if f.GetSyntax() != "" {
		file.label = "syntax = " + protoQuote(f.GetSyntax())
	}
	for _, name := range f.Dependency {
		file.add(&element{keyword: "import", name: name})
	}
	for _, i := range f.PublicDependency {
		file.children[i].label = "public"
	}
	d.types(file, f.MessageType, f.EnumType, f.Extension)
	stream := map[bool]string{true: "stream"}
	for _, s := range f.Service {
		service := file.add(newElement("service", s.GetName(), s.Options))
		for _, m := range s.Method {
			service.add(newElement("rpc", m.GetName(), m.Options)).types = []string{
				joinWords(stream[m.GetClientStreaming()], m.GetInputType()),
				joinWords(stream[m.GetServerStreaming()], m.GetOutputType()),
			}
		}
	}
	return file
}

func (d descriptorReader) types(
	parent *element,
	messages []*descriptorpb.DescriptorProto,
	enums []*descriptorpb.EnumDescriptorProto,
	extensions []*descriptorpb.FieldDescriptorProto,
) {
	for _, m := range messages {
		parent.add(d.message(m))
	}
	for _, e := range enums {
		enum := parent.add(newElement("enum", e.GetName(), e.Options))
		for _, v := range e.Value {
			enum.add(newElement("field", v.GetName(), v.Options)).number = int64(v.GetNumber())
		}
		for _, r := range e.ReservedRange {
			enum.reserve(numberSpan(int64(r.GetStart()), int64(r.GetEnd())))
		}
		d.reserveNames(enum, e.ReservedName)
	}
	extends := map[string]*element{}
	for _, f := range extensions {
		if extends[f.GetExtendee()] == nil {
			extends[f.GetExtendee()] = parent.add(&element{keyword: "extend", name: f.GetExtendee()})
		}
		extends[f.GetExtendee()].add(d.field(f))
	}
}

func (e *element) reserve(s span) { e.add(&element{keyword: "reserved", spans: []span{s}}) }

func (d descriptorReader) reserveNames(e *element, names []string) {
	for _, name := range names {
		if d != "editions" {
			name = protoQuote(name)
		}
		e.reserve(nameSpan(name))
	}
}

func (d descriptorReader) message(m *descriptorpb.DescriptorProto) *element {
	message := newElement("message", m.GetName(), m.Options)
	d.types(message, m.NestedType, m.EnumType, m.Extension)
	oneofs := make([]*element, len(m.OneofDecl))
	for _, f := range m.Field {
		field, parent := d.field(f), message
		if i := f.GetOneofIndex(); f.OneofIndex != nil && !f.GetProto3Optional() {
			if oneofs[i] == nil {
				oneofs[i] = message.add(newElement("oneof", m.OneofDecl[i].GetName(), m.OneofDecl[i].Options))
			}
			field.label, parent = "", oneofs[i]
		}
		if f.GetType() == descriptorpb.FieldDescriptorProto_TYPE_GROUP {
			body := message.children[slices.IndexFunc(message.children, func(e *element) bool {
				return strings.EqualFold(e.name, field.name)
			})]
			field = &element{
				keyword:  "group",
				label:    field.label,
				name:     body.name,
				number:   field.number,
				children: body.children,
			}
			*body = element{}
		}
		parent.add(field)
	}
	for _, r := range m.ReservedRange {
		message.reserve(numberSpan(int64(r.GetStart()), int64(r.GetEnd())-1))
	}
	d.reserveNames(message, m.ReservedName)
	for _, r := range m.ExtensionRange {
		message.add(newElement("extensions", "", r.Options)).spans = []span{
			numberSpan(int64(r.GetStart()), int64(r.GetEnd())-1),
		}
	}
	return message
}

func (d descriptorReader) field(f *descriptorpb.FieldDescriptorProto) *element {
	field := newElement("field", f.GetName(), f.Options)
	field.number = int64(f.GetNumber())
	field.types = []string{cmp.Or(f.GetTypeName(), protoreflect.Kind(f.GetType()).String())}
	label := protoreflect.Cardinality(f.GetLabel())
	if label == protoreflect.Repeated || d == "proto2" || f.GetProto3Optional() {
		field.label = label.String()
	}
	if f.DefaultValue != nil {
		value := newLiteral(f.GetDefaultValue())
		switch field.types[0] {
		case "string":
			value.kind = text
		case "bytes":
			value.text = `"` + value.text + `"` // The descriptor stores a bytes default in escaped form.
		}
		field.options = append(field.options, option{[]string{"default"}, value})
	}
	if f.JsonName != nil && f.GetJsonName() != jsonName(f.GetName()) {
		field.options = append(field.options, option{[]string{"json_name"}, newText(f.GetJsonName())})
	}
	return field
}

func newElement(keyword, name string, options proto.Message) *element {
	e := &element{keyword: keyword, name: name}
	for _, o := range optionsToNode(options.ProtoReflect(), "(", ")").items {
		for _, value := range o.asList() {
			e.options = append(e.options, option{[]string{o.key}, value})
		}
	}
	return e
}

// optionsToNode converts a Protobuf options message to a tree of values. Fields come first, in declaration order,
// followed by extensions. left and right are the brackets to put around the name of each extension.
func optionsToNode(m protoreflect.Message, left, right string) *node {
	var fields []protoreflect.FieldDescriptor
	for f := range m.Range {
		fields = append(fields, f)
	}
	rank := func(f protoreflect.FieldDescriptor) int {
		if f.IsExtension() {
			return MaxSize + int(f.Number())
		}
		return f.Index()
	}
	sorts.SortFunc(fields, func(a, b protoreflect.FieldDescriptor) int { return rank(a) - rank(b) })
	message := &node{kind: object}
	for _, f := range fields {
		name, value := string(f.Name()), &node{kind: array}
		if f.IsExtension() {
			name = left + string(f.FullName()) + right
		}
		switch {
		case f.IsList():
			for _, item := range listOf(m.Get(f).List()) {
				value.items = append(value.items, optionValueToNode(f, item))
			}
		case f.IsMap():
			for k, v := range m.Get(f).Map().Range {
				entry := &node{kind: object, key: k.String()}
				entry.set("key", optionValueToNode(f.MapKey(), k.Value()))
				entry.set("value", optionValueToNode(f.MapValue(), v))
				if f.FullName() == "confluent.Meta.params" && (entry.key == "precision" || entry.key == "scale") {
					// Confluent's serializers print the map entries "precision" and "scale" with the value before the
					// key. Use the same order.
					slices.Reverse(entry.items)
				}
				value.items = append(value.items, entry)
			}
			sorts.SortFunc(value.items, byKey)
		default:
			value = optionValueToNode(f, m.Get(f))
		}
		message.set(name, value)
	}
	return message
}

func optionValueToNode(f protoreflect.FieldDescriptor, v protoreflect.Value) *node {
	switch value := v.Interface().(type) {
	case protoreflect.Message:
		return optionsToNode(value, "[", "]")
	case string:
		return newText(value)
	case []byte:
		return newText(string(value))
	case protoreflect.EnumNumber:
		if named := f.Enum().Values().ByNumber(value); named != nil {
			return newLiteral(string(named.Name()))
		}
	case float32, float64:
		if digits := strings.ToLower(v.String()); strings.Contains(digits, "n") {
			// The text contains "n" only if the value is inf or nan.
			return newLiteral(strings.TrimPrefix(digits, "+"))
		}
		return newLiteral(javaDouble(v.String()))
	}
	return newLiteral(v.String())
}
