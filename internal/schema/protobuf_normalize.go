package schema

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"moldau.dev/moldau/internal/base/sorts"
)

// protoNormalizer computes the normalized form of one Protobuf file.
type protoNormalizer struct {
	*protoSchema
	visible map[protoreflect.FullName]protoreflect.Descriptor
}

// normalize returns a normalized copy of the element e, which is declared in scope. The result is the same for
// handwritten text and for text that a serializer generated from a descriptor. It is nil for a map entry message.
func (s protoNormalizer) normalize(e *element, scope string) *element {
	n := &element{keyword: e.keyword, label: e.label, name: e.name, number: e.number, types: e.types, spans: e.spans}
	n.options = s.normalizeOptions(e.options, cmp.Or(scope, s.file.name))
	switch e.keyword {
	case "file":
		n.label, scope = strings.TrimPrefix(e.label, `syntax = "proto2"`), e.name
	case "message", "group", "service":
		scope = qualify(scope, e.name)
		// Omit map entry messages from the normalized schema. The lookup returns nil for a map entry that was renamed
		// to protoc's standard name before linking.
		found := s.find(scope)
		if m, ok := found.(protoreflect.MessageDescriptor); found == nil || ok && m.IsMapEntry() {
			return nil
		}
	case "extend":
		n.name = "." + s.resolve(scope, e.name)
	case "rpc":
		m := s.find(qualify(scope, e.name)).(protoreflect.MethodDescriptor)
		stream := map[bool]string{true: "stream"}
		n.types = []string{
			joinWords(stream[m.IsStreamingClient()], "."+string(m.Input().FullName())),
			joinWords(stream[m.IsStreamingServer()], "."+string(m.Output().FullName())),
		}
	case "field":
		if f, ok := s.find(qualify(scope, e.name)).(protoreflect.FieldDescriptor); ok && f.IsMap() {
			n.label, n.types = "", []string{typeName(f.MapKey()), typeName(f.MapValue())}
		} else if ok {
			n.types = []string{typeName(f)}
		}
	}
	extends := map[string]*element{}
	for _, child := range e.children {
		child = s.normalize(child, scope)
		switch {
		case child == nil:
		case len(child.spans) > 0:
			for _, one := range child.spans {
				n.add(&element{keyword: child.keyword, spans: []span{one}, options: child.options})
			}
		case child.keyword != "extend":
			n.add(child)
		case extends[child.name] == nil:
			extends[child.name] = n.add(child)
		default:
			extends[child.name].children = append(extends[child.name].children, child.children...)
		}
	}
	for _, extend := range extends {
		extend.sort()
	}
	n.sort()
	if e.keyword == "enum" && s.linked.Syntax() != protoreflect.Proto2 {
		// An open enum must begin with its zero value, even if it has negative values.
		rank := func(e *element) int64 { return min(max(e.number, -e.number), 1) }
		sorts.SortStableFunc(n.children, func(a, b *element) int { return cmp.Compare(rank(a), rank(b)) })
	}
	return n
}

func (e *element) sort() {
	rank := func(e *element) span {
		switch {
		case len(e.spans) > 0:
			return e.spans[0]
		case e.keyword == "oneof" && len(e.children) > 0:
			return span{first: e.children[0].number}
		case e.keyword == "import" || e.keyword == "field" || e.keyword == "group":
			return span{e.number, e.name}
		}
		return span{}
	}
	sorts.SortStableFunc(e.children, func(a, b *element) int {
		return cmp.Or(cmp.Compare(rank(a).first, rank(b).first), cmp.Compare(rank(a).text, rank(b).text))
	})
}

func (s protoNormalizer) find(fullName string) protoreflect.Descriptor {
	return s.linked.FindDescriptorByName(protoreflect.FullName(fullName))
}

// resolve returns the full name of the declaration that name refers to in the given scope.
func (s protoNormalizer) resolve(scope, name string) string {
	for outer := protoreflect.FullName(scope); outer != ""; outer = outer.Parent() {
		if d := s.visible[outer+"."+protoreflect.FullName(name)]; d != nil {
			if f, ok := d.(protoreflect.FieldDescriptor); !ok || f.IsExtension() {
				return string(d.FullName())
			}
		}
	}
	return strings.TrimPrefix(name, ".")
}

func typeName(f protoreflect.FieldDescriptor) string {
	switch {
	case f.Message() != nil:
		return "." + string(f.Message().FullName())
	case f.Enum() != nil:
		return "." + string(f.Enum().FullName())
	}
	return f.Kind().String()
}

// normalizeOptions sorts options by full name. It merges options such as (a).b = 1 and (a).c = 2 into one value.
func (s protoNormalizer) normalizeOptions(options []option, scope string) (normal []option) {
	all := &node{kind: object}
	for _, o := range options {
		at := all
		for i, part := range o.name {
			if name := strings.Trim(part, "()"); name != part && i == 0 {
				part = "(" + s.resolve(scope, name) + ")"
			} else if name != part {
				part = "[" + s.resolve(scope, name) + "]"
			}
			if i == len(o.name)-1 {
				at.setRepeated(part, normalizeValue(o.value))
			} else if !at.get(part).is(object) {
				at.set(part, &node{kind: object})
			}
			at = at.get(part)
		}
	}
	for _, o := range normalizeValue(all).items {
		for _, value := range o.asList() {
			normal = append(normal, option{[]string{o.key}, value})
		}
	}
	return normal
}

// normalizeValue returns a copy of an option value with sorted keys and numbers in decimal notation. It removes empty
// lists, and replaces a list of one element with that element.
func normalizeValue(n *node) *node {
	normal := &node{kind: n.kind, text: n.text}
	switch n.kind {
	case array:
		for _, item := range n.items {
			normal.items = append(normal.items, normalizeValue(item))
		}
		if len(n.items) == 1 {
			return normal.items[0]
		}
	case object:
		for _, member := range sorts.SortedFunc(slices.Values(n.items), byKey) {
			if len(member.asList()) > 0 {
				normal.set(member.key, normalizeValue(member))
			}
		}
	case number:
		if i, err := strconv.ParseInt(n.text, 0, 64); err == nil {
			normal.text = strconv.FormatInt(i, 10)
		} else if x, err := strconv.ParseFloat(n.text, 64); err == nil && strings.ContainsAny(n.text, ".eE") {
			normal.text = strconv.FormatFloat(x, 'f', -1, 64)
		}
	}
	return normal
}
