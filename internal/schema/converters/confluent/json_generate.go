package confluent

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/schema"
	"moldau.dev/moldau/internal/schema/jsontree"
)

func (f jsonFormat) generate(s *connect.Schema) (*schema.Schema, string, error) {
	if s == nil {
		return nil, "", errNoSchema
	}
	g := jsonGenerator{format: f}
	text := g.nullable(s, noIndex)
	generated, err := schema.Parse(schema.Source{Type: schema.JSON, Text: text})
	if err = cmp.Or(g.err, err); err != nil {
		return nil, "", fmt.Errorf("the schema cannot be converted to a JSON Schema: %w", err)
	}
	return generated, generated.Name(), nil
}

// jsonGenerator writes a JSON Schema. A registry compares schemas as text unless it normalizes them, so the members of
// each object have the order in which Confluent's converter writes them.
type jsonGenerator struct {
	format jsonFormat
	err    error
}

// noIndex stands for a schema that is not a field, and so has no connect.index.
const noIndex = -1

// members holds the names of an object's members with their JSON text.
type members []connect.Parameter

func (m *members) add(name, text string) { *m = append(*m, connect.Parameter{Name: name, Value: text}) }

func (m *members) addText(name, value string) {
	if value != "" {
		m.add(name, quote(value))
	}
}

func (m *members) addIndex(index int) {
	if index != noIndex {
		m.add("connect.index", strconv.Itoa(index))
	}
}

// hashed sorts the members into the order of a Java HashMap.
func (m members) hashed() members {
	jdk.SortAsHashMap(m, func(p connect.Parameter) string { return p.Name })
	return m
}

func (m members) String() string {
	text := []byte{'{'}
	for _, member := range m {
		text = append(jsontree.AppendName(text, member.Name), member.Value...)
	}
	return string(text) + "}"
}

func quote(s string) string { return string(jsontree.AppendString(nil, s)) }

func (g *jsonGenerator) nullable(s *connect.Schema, index int) string {
	var branches []string
	if s.Optional {
		branches = append(branches, `{"type":"null"}`)
	}
	switch {
	case s.Name == jsonUnionName:
		for i, field := range s.Fields {
			branches = append(branches, g.nonNull(field.Schema, i))
		}
	case s.Optional:
		branches = append(branches, g.nonNull(s, noIndex))
	default:
		return g.nonNull(s, index)
	}
	var union members
	union.addIndex(index)
	union.add("oneOf", "["+strings.Join(branches, ",")+"]")
	return union.String()
}

func (g *jsonGenerator) nonNull(s *connect.Schema, index int) string {
	var head members
	typeName, connectType, body := g.structure(s)
	if s.Type == connect.TypeBoolean {
		body.addText("type", typeName)
	} else {
		head.addText("type", typeName)
	}
	if s.Type == connect.TypeStruct && g.format.isClosed {
		head.add("additionalProperties", "false")
	}
	head.addText("title", s.Name)
	head.addText("description", s.Doc)
	if s.Default != nil {
		text, err := g.format.appendValue(nil, s, s.Default)
		g.err = cmp.Or(g.err, err)
		head.add("default", string(text))
	}
	head.addIndex(index)
	if s.Version != 0 {
		head.add("connect.version", strconv.Itoa(s.Version))
	}
	head.addText("connect.type", connectType)
	var parameters members
	for _, p := range s.Parameters {
		if !strings.HasPrefix(p.Name, jsonNamespace) {
			parameters.add(p.Name, quote(p.Value))
		}
	}
	if parameters != nil {
		head.add("connect.parameters", parameters.hashed().String())
	}
	return slices.Concat(head, body).String()
}

// structure returns the keywords type and connect.type, which may be empty, and those that describe the children.
func (g *jsonGenerator) structure(s *connect.Schema) (typeName, connectType string, body members) {
	connectType = strings.ToLower(s.Type.String())
	switch {
	case s.Type <= connect.TypeInt64:
		return "integer", connectType, nil
	case s.Type <= connect.TypeFloat64, s.Name == connect.DecimalName && g.format.HasNumericDecimals:
		return "number", connectType, nil
	case s.Type == connect.TypeBytes:
		return "string", connectType, nil
	case s.Type == connect.TypeArray:
		body.add("items", g.nullable(s.Elem, noIndex))
		return "array", "", body
	case s.Type == connect.TypeMap && isObject(s):
		body.add("additionalProperties", g.nullable(s.Elem, noIndex))
		return "object", connectType, body
	case s.Type == connect.TypeMap:
		body.add("items", `{"type":"object","properties":`+g.properties(entrySchema(s))+"}")
		return "array", connectType, body
	case s.Type == connect.TypeStruct:
		if len(s.Fields) > 0 {
			body.add("properties", g.properties(s))
		}
		return "object", "", body
	}
	if symbols := enumSymbols(s); symbols != nil {
		body.add("enum", "["+strings.Join(symbols, ",")+"]")
		return "", "", body
	}
	return connectType, "", nil
}

func (g *jsonGenerator) properties(s *connect.Schema) string {
	var properties members
	for i, field := range s.Fields {
		properties.add(field.Name, g.nullable(field.Schema, i))
	}
	return properties.hashed().String()
}

// nullSymbol stands for null in the parameters of an enum.
const nullSymbol = "<NULL>"

func enumSymbols(s *connect.Schema) (symbols []string) {
	for _, p := range s.Parameters {
		if symbol, ok := strings.CutPrefix(p.Name, jsonEnumParameter+"."); ok && symbol == nullSymbol {
			symbols = append(symbols, "null")
		} else if ok {
			symbols = append(symbols, quote(symbol))
		}
	}
	return symbols
}
