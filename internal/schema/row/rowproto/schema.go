package rowproto

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/row"
	"moldau.dev/moldau/internal/schema/row/internal/codec"
)

// Schema returns a proto3 file whose first message represents t, which must be a struct that is not nullable. The
// codec for that message has the same type, except that defaults are lost and nested types are renamed.
//
// Fields and enum symbols are numbered by position, so a later version of the type stays compatible only if it adds
// them at the end. Their names must be valid in Protobuf, and an enum needs at least one symbol.
func Schema(t *row.Type) (*schema.Schema, error) {
	if err := codec.CheckGenerable(t, false); err != nil {
		return nil, err
	}
	if t.Kind != row.Struct || t.Nullable {
		return nil, errors.New("the top-level type of a Protobuf schema must be a struct that is not nullable")
	}
	// A message must not have the name of an imported package.
	g := generator{imports: map[string]bool{}, names: map[string]bool{"google": true, "confluent": true}}
	text := `syntax = "proto3";`
	if i := strings.LastIndexByte(t.Name, '.'); i >= 0 && codec.IsTypeName(t.Name) && !isImportedPackage(t.Name[:i]) {
		g.packagePrefix = t.Name[:i+1]
		text += "package " + t.Name[:i] + ";"
	}
	if _, err := g.message(t, "Record", ""); err != nil {
		return nil, err
	}
	for _, file := range slices.Sorted(maps.Keys(g.imports)) {
		text += "import " + strconv.Quote(file) + ";"
	}
	return schema.Parse(schema.Source{Type: schema.Protobuf, Text: text + strings.Join(g.messages, "\n")})
}

// isImportedPackage reports whether name is a Protobuf package that generated .proto files may import. A message
// generated in such a package could conflict with an imported type, or be mistaken for a well-known type.
func isImportedPackage(name string) bool {
	return slices.Contains([]string{"google", "google.protobuf", "google.type", "confluent", "confluent.type"}, name)
}

// generator builds the text of a .proto file. It declares all messages at the top level, and leaves the formatting to
// package schema.
type generator struct {
	packagePrefix string
	imports       map[string]bool
	names         map[string]bool
	messages      []string
}

// declare picks an unused Protobuf message name and reserves a slot for the message in g.messages. It returns the name
// and the slot's index.
func (g *generator) declare(preferred, fallback string) (string, int) {
	base := preferred[strings.LastIndexByte(preferred, '.')+1:]
	if !codec.IsTypeName(base) {
		base = fallback
	}
	name := base
	for i := len(g.names); g.names[name]; i++ {
		name = base + strconv.Itoa(i)
	}
	g.names[name] = true
	g.messages = append(g.messages, "")
	return name, len(g.messages) - 1
}

// message declares a message with the fields of t and the given option statements, and returns its full name.
func (g *generator) message(t *row.Type, fallbackName, options string) (string, error) {
	name, position := g.declare(t.Name, fallbackName)
	var body strings.Builder
	for i, f := range t.Fields {
		// The field numbers 19000 to 19999 are reserved.
		number := i + 1
		if number >= 19000 {
			number += 1000
		}
		field, err := g.field(f, number)
		if err != nil {
			return "", row.InField(f.Name, err)
		}
		body.WriteString(field)
	}
	g.messages[position] = "message " + name + " {" + options + body.String() + "}"
	return "." + g.packagePrefix + name, nil
}

func (g *generator) field(f row.Field, number int) (string, error) {
	params := map[string]string{}
	var typ string
	var err error
	switch t := f.Type; {
	case t.Kind == row.List && !t.Nullable:
		typ, err = g.element(t.Elem, params)
		typ = "repeated " + typ
	case t.Kind == row.Map && !t.Nullable:
		typ, err = g.element(t.Elem, params)
		typ = "map<" + scalarName(t.Key.Kind) + ", " + typ + ">"
	default:
		nonNull := *t
		nonNull.Nullable = false
		typ, err = g.element(&nonNull, params)
		isMessage := strings.HasPrefix(typ, ".") && t.Kind != row.Enum
		if t.Nullable && !isMessage {
			typ = "optional " + typ
		} else if !t.Nullable && isMessage {
			params[requiredParam] = "true"
		}
	}
	if err != nil {
		return "", err
	}
	var options string
	if f.Doc != "" || len(params) > 0 {
		options = " [(confluent.field_meta) = " + g.formatMeta(f.Doc, params) + "]"
	}
	return fmt.Sprintf("%s %s = %d%s;", typ, f.Name, number, options), codec.CheckIdentifiers(f.Name)
}

// element returns the Protobuf type for a single value of t, and adds the params that the field needs. Protobuf has
// no null elements and no nested collections, so element wraps these in a message.
func (g *generator) element(t *row.Type, params map[string]string) (string, error) {
	if t.Nullable || t.Kind == row.List || t.Kind == row.Map {
		option := "option (confluent.message_meta) = " + g.formatMeta("", map[string]string{wrapperParam: "true"}) + ";"
		return g.message(&row.Type{Fields: []row.Field{{Name: "value", Type: t}}}, "Wrapper", option)
	}
	switch t.Kind {
	case row.Struct:
		return g.message(t, "Record", "")
	case row.Enum:
		return g.enum(t)
	case row.Int8, row.Int16:
		params[codec.ConnectTypeKey] = t.Kind.String()
	case row.JSON, row.UUID, row.Fixed:
		params[codec.TypeKey] = codec.ScalarName(t)
	case row.Decimal:
		params["precision"] = strconv.Itoa(t.Precision)
		params["scale"] = strconv.Itoa(t.Scale)
		return g.imported(decimalMessage), nil
	case row.Date:
		return g.imported(dateMessage), nil
	case row.Time, row.Timestamp, row.TimestampTZ:
		if t.Kind == row.Timestamp || t.Unit != time.Nanosecond {
			params[codec.TypeKey] = codec.ScalarName(t)
		}
		if t.Kind == row.Time {
			return g.imported(timeMessage), nil
		}
		return g.imported(timestampMessage), nil
	}
	return scalarName(t.Kind), nil
}

// enum declares an enum inside its own message, because enum symbols must be unique in the enclosing scope.
func (g *generator) enum(t *row.Type) (string, error) {
	name, position := g.declare(t.Name, "Enum")
	var body strings.Builder
	for i, symbol := range t.Symbols {
		if symbol == "option" || symbol == "reserved" {
			return "", fmt.Errorf("the enum symbol %q is a keyword in Protobuf: rename the symbol", symbol)
		}
		fmt.Fprintf(&body, "%s = %d;", symbol, i)
	}
	// In Protobuf, an enum is in the same scope as its symbols, so its name must differ from theirs.
	enum := "Symbol"
	for slices.Contains(t.Symbols, enum) {
		enum += "_"
	}
	g.messages[position] = "message " + name + " { enum " + enum + " {" + body.String() + "} }"
	return "." + g.packagePrefix + name + "." + enum, codec.CheckIdentifiers(t.Symbols...)
}

// imported adds the import for a well-known message, and returns the absolute name of the message.
func (g *generator) imported(message string) string {
	g.imports[strings.ToLower(strings.ReplaceAll(message, ".", "/"))+".proto"] = true
	return "." + message
}

// formatMeta returns a confluent.Meta message in text format.
func (g *generator) formatMeta(doc string, params map[string]string) string {
	g.imports["confluent/meta.proto"] = true
	var members []string
	if doc != "" {
		members = append(members, "doc: "+strconv.Quote(strings.ToValidUTF8(doc, "")))
	}
	for _, key := range slices.Sorted(maps.Keys(params)) {
		members = append(members, fmt.Sprintf("params: {key: %q, value: %q}", key, params[key]))
	}
	return "{" + strings.Join(members, ", ") + "}"
}

// scalarName returns the scalar Protobuf type that stores values of the kind.
func scalarName(kind row.Kind) string {
	switch kind {
	case row.Boolean:
		return "bool"
	case row.Int8, row.Int16, row.Int32:
		return "int32"
	case row.Int64:
		return "int64"
	case row.Float32:
		return "float"
	case row.Float64:
		return "double"
	case row.Bytes, row.Fixed:
		return "bytes"
	}
	return "string"
}
