package confluent

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/avrodata"
)

const wrappersFile = "google/protobuf/wrappers.proto"

// protoScalar returns the Protobuf type for a Connect type without children.
func protoScalar(s *connect.Schema) string {
	return cmp.Or(s.Parameter(protoTypeParameter), [...]string{
		"", "int32", "int32", "int32", "int64", "float", "double", "bool", "string", "bytes", "", "", "",
	}[s.Type])
}

// wrapperOf returns the name of the message in wrappersFile that holds a scalar type.
func wrapperOf(scalar string) string {
	switch scalar {
	case "uint32", "fixed32":
		return "UInt32Value"
	case "uint64", "fixed64":
		return "UInt64Value"
	case "sint32", "sfixed32":
		return "Int32Value"
	case "sint64", "sfixed64":
		return "Int64Value"
	}
	return strings.ToUpper(scalar[:1]) + scalar[1:] + "Value"
}

// rootName returns the name of the top-level message for s, without its package.
func (f protobufFormat) rootName(s *connect.Schema) string {
	if scalar := protoScalar(s); scalar != "" {
		return wrapperOf(scalar)
	}
	return f.scrub(cmp.Or(s.Name[strings.LastIndexByte(s.Name, '.')+1:], "ConnectDefault1"))
}

func (f protobufFormat) generate(s *connect.Schema) (*schema.Schema, string, error) {
	g := &protoGenerator{format: f}
	var space string
	switch {
	case s == nil || s.Type == connect.TypeArray || s.Type == connect.TypeMap:
		return nil, "", errors.New("only a struct or a single value with a schema can be written as Protobuf")
	case s.Type == connect.TypeStruct:
		parts := strings.Split(s.Name, ".")
		for i := range parts {
			parts[i] = f.scrub(parts[i])
		}
		space = strings.Join(parts[:len(parts)-1], ".")
		g.message(g.typeName(s), s.Fields)
	default:
		space = "google.protobuf"
		g.wrappers()
	}
	header := `syntax = "proto3";`
	if space != "" {
		header += "package " + space + ";"
	}
	for _, file := range g.imports {
		header += fmt.Sprintf("import %q;", file)
	}
	generated, err := schema.Parse(schema.Source{Type: schema.Protobuf, Text: header + g.text.String()})
	if err = cmp.Or(g.err, err); err != nil {
		return nil, "", fmt.Errorf("the schema is not valid in Protobuf: %w. If a name is the cause, set "+
			"scrub.invalid.names to true, or rename the field with a transform", err)
	}
	return generated, strings.TrimPrefix(space+"."+f.rootName(s), "."), nil
}

// protoGenerator writes the messages of a .proto file. Package schema formats the text afterwards.
type protoGenerator struct {
	format  protobufFormat
	text    strings.Builder
	imports []string
	err     error
	// unnamed counts the types that have got a default name.
	unnamed int
}

func (g *protoGenerator) printf(format string, args ...any) { fmt.Fprintf(&g.text, format, args...) }

// identifier returns name, and records an error if it could change the meaning of the surrounding text.
func (g *protoGenerator) identifier(name string) string {
	if avrodata.ScrubName(name) != name {
		g.err = fmt.Errorf("%q is not an identifier", name)
	}
	return name
}

// wrappers writes the contents of wrappersFile, which Confluent registers for values that are not structs.
func (g *protoGenerator) wrappers() {
	g.text.WriteString(`option java_package = "com.google.protobuf"; option java_outer_classname = "WrappersProto";
		option java_multiple_files = true; option go_package = "google.golang.org/protobuf/types/known/wrapperspb";
		option cc_enable_arenas = true; option objc_class_prefix = "GPB";
		option csharp_namespace = "Google.Protobuf.WellKnownTypes";`)
	for scalar := range strings.FieldsSeq("double float int64 uint64 int32 uint32 bool string bytes") {
		g.printf("message %s { %s value = 1 [json_name = %q]; }", wrapperOf(scalar), scalar, "value")
	}
}

func (g *protoGenerator) typeName(s *connect.Schema) string {
	if s.Name == "" {
		g.unnamed++
		return "ConnectDefault" + strconv.Itoa(g.unnamed)
	}
	return g.identifier(g.format.scrub(s.Name[strings.LastIndexByte(s.Name, '.')+1:]))
}

func (g *protoGenerator) message(name string, fields []connect.Field) {
	g.printf("message %s {", name)
	defined, next := map[string]bool{name: true}, 1
	var declarations []string
	for _, field := range fields {
		tag := field.Schema.Parameter(protoTagParameter)
		if tag == "" {
			tag, next = strconv.Itoa(next), next+1
		}
		if !IsOneof(field.Schema) {
			declarations = append(declarations, g.field(field, tag, false, defined))
			continue
		}
		declarations = append(declarations, "oneof "+g.typeName(field.Schema)+" {")
		for _, member := range field.Schema.Fields {
			declarations = append(
				declarations,
				g.field(member, member.Schema.Parameter(protoTagParameter), true, defined),
			)
		}
		declarations = append(declarations, "}")
	}
	g.printf("%s}", strings.Join(declarations, "\n"))
}

// field returns the declaration of a field. It writes the types that the field needs, unless they are in defined.
func (g *protoGenerator) field(field connect.Field, tag string, isMember bool, defined map[string]bool) string {
	s, name, label := field.Schema, g.identifier(g.format.scrub(field.Name)), ""
	switch {
	case s.Type == connect.TypeArray:
		s, label = s.Elem, "repeated"
	case s.Type == connect.TypeMap:
		label = "repeated"
	case g.format.usesOptional && s.Optional && !isMember:
		label = "optional"
	}
	number, _ := strconv.Atoi(tag) // The parser rejects the number 0.
	return fmt.Sprintf(
		"%s %s %s = %d%s;",
		label,
		g.fieldType(s, name, isMember, defined),
		name,
		number,
		fieldOptions(s),
	)
}

func (g *protoGenerator) fieldType(s *connect.Schema, fieldName string, isMember bool, defined map[string]bool) string {
	if name, file := wellKnownType(s.Name); name != "" {
		return g.imported(name, file)
	}
	var name string
	var define func()
	switch {
	case s.Type == connect.TypeArray:
		g.err = fmt.Errorf("the field %s is an array of arrays", fieldName)
		return ""
	case s.Type == connect.TypeMap:
		name = mapEntryName(g.typeName(s))
		fields := []connect.Field{entryField("key", s.Key, 1), entryField("value", s.Elem, 2)}
		define = func() { g.message(name, fields) }
	case s.Type == connect.TypeStruct:
		name = g.typeName(s)
		if name == fieldName {
			name += "Message"
		}
		define = func() { g.message(name, s.Fields) }
	case s.Parameter(protoEnumParameter) != "":
		name = g.typeName(s)
		define = func() { g.enum(name, s) }
	case g.format.usesWrappers && s.Optional && !isMember:
		return g.imported("google.protobuf."+wrapperOf(protoScalar(s)), wrappersFile)
	default:
		return g.identifier(protoScalar(s))
	}
	if !defined[name] {
		defined[name] = true
		define()
	}
	return name
}

// entryField returns a field of a map entry with a fixed number.
func entryField(name string, s *connect.Schema, number int) connect.Field {
	tagged := *s
	tagged.Parameters = slices.Concat([]connect.Parameter{{Name: protoTagParameter, Value: strconv.Itoa(number)}},
		s.Parameters)
	return connect.Field{Name: name, Schema: &tagged}
}

// mapEntryName is the inverse of mapFieldName for names with underscores.
func mapEntryName(name string) string {
	if !strings.Contains(name, "_") {
		return name + "Entry"
	}
	var camel strings.Builder
	for word := range strings.FieldsFuncSeq(name, func(r rune) bool { return r == '_' }) {
		camel.WriteString(strings.ToUpper(word[:1]) + strings.ToLower(word[1:]))
	}
	return camel.String() + "Entry"
}

func (g *protoGenerator) enum(name string, s *connect.Schema) {
	g.printf("enum %s {", name)
	for _, p := range s.Parameters {
		if symbol, ok := strings.CutPrefix(p.Name, protoEnumParameter+"."); ok {
			number, _ := strconv.Atoi(p.Value)
			g.printf("%s = %d;", g.identifier(symbol), number)
		}
	}
	g.printf("}")
}

func (g *protoGenerator) imported(name, file string) string {
	if !slices.Contains(g.imports, file) {
		g.imports = append(g.imports, file)
	}
	return name
}

// wellKnownType returns the message for a logical type, and the file that defines it.
func wellKnownType(logicalName string) (name, file string) {
	switch logicalName {
	case connect.DecimalName:
		return "confluent.type.Decimal", "confluent/type/decimal.proto"
	case connect.DateName:
		return "google.type.Date", "google/type/date.proto"
	case connect.TimeName:
		return "google.type.TimeOfDay", "google/type/timeofday.proto"
	case connect.TimestampName:
		return "google.protobuf.Timestamp", "google/protobuf/timestamp.proto"
	}
	return "", ""
}

func fieldOptions(s *connect.Schema) string {
	var params []string
	add := func(key, value string) {
		if value != "" {
			params = append(params, fmt.Sprintf("{key: %q, value: %q}", key, value))
		}
	}
	switch {
	case s.Name == connect.DecimalName:
		add("precision", s.Parameter(avrodata.PrecisionParameter))
		add("scale", strconv.Itoa(s.Scale()))
	case s.Type == connect.TypeInt8, s.Type == connect.TypeInt16:
		add("connect.type", strings.ToLower(s.Type.String()))
	default:
		return ""
	}
	return " [(confluent.field_meta) = {params: [" + strings.Join(params, ",") + "]}]"
}
