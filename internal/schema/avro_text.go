package schema

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/base/sorts"
)

// avroPrinter prints a schema in the same form as Apache Avro's Schema.toString.
type avroPrinter struct {
	treePrinter
	// known contains the types that are already printed or imported. The printer refers to these types by name.
	known map[*AvroType]bool
}

func (s *avroSchema) print(style style) string {
	p := avroPrinter{treePrinter{sorted: style == normalized, fraction: javaDouble}, map[*AvroType]bool{}}
	for _, t := range s.namedTypes {
		p.known[t] = t.imported && style != resolved
	}
	p.writeType(s.root, "")
	return p.String()
}

// These attribute names are defined by Avro. Any other attribute is a custom property, which the printer preserves.
var (
	avroTypeKeys = []string{
		"type", "name", "namespace", "doc", "aliases", "fields", "items", "values", "size", "symbols",
	}
	avroFieldKeys = []string{"type", "name", "doc", "aliases", "default", "order"}
)

func (p *avroPrinter) writeType(t *AvroType, namespace string) {
	if p.known[t] {
		p.quote(t.relativeTo(namespace))
		return
	}
	properties := p.properties(t)
	switch {
	case t.Kind == "union":
		p.list('[', ']', len(t.Parts), func(i int) { p.writeType(t.Parts[i], namespace) })
		return
	case isAvroPrimitive(t.Kind) && len(properties) == 0:
		p.quote(t.Kind)
		return
	}
	p.WriteByte('{')
	p.member("type", t.definition.get("type"))
	if t.simple != "" {
		p.writeNamedType(t, namespace)
	}
	for _, part := range t.Parts {
		p.WriteString(`,"` + avroPartKey(t.Kind) + `":`)
		p.writeType(part, namespace)
	}
	for _, property := range properties {
		p.writeNextMember(property.key, property)
	}
	var aliases []string
	for _, alias := range t.aliases {
		aliases = append(aliases, alias.relativeTo(t.namespace))
	}
	p.writeAliases(aliases)
	p.WriteByte('}')
}

func (p *avroPrinter) properties(t *AvroType) []*node {
	properties := slices.DeleteFunc(slices.Clone(p.ordered(t.definition)), func(n *node) bool {
		return slices.Contains(avroTypeKeys, n.key) || t.Kind == "enum" && n.key == "default"
	})
	if p.sorted && t.definition.get("logicalType") != nil {
		first := []string{"scale", "precision", "logicalType"}
		sorts.SortStableFunc(properties, func(a, b *node) int {
			return slices.Index(first, b.key) - slices.Index(first, a.key)
		})
	}
	return properties
}

// relativeTo returns the shortest spelling of the name that is valid inside the given namespace.
func (n avroName) relativeTo(namespace string) string {
	if n.namespace != namespace || isAvroPrimitive(n.simple) ||
		slices.Contains([]string{"record", "enum", "array", "map", "union", "fixed"}, n.simple) {
		return n.FullName()
	}
	return n.simple
}

func (p *avroPrinter) writeNamedType(t *AvroType, namespace string) {
	p.known[t] = true
	p.writeNextMember("name", newText(t.simple))
	if t.namespace != namespace {
		p.writeNextMember("namespace", newText(t.namespace))
	}
	if doc := t.definition.get("doc"); doc.is(text) && (doc.text != "" || !p.sorted) {
		p.writeNextMember("doc", doc)
	}
	switch t.Kind {
	case "record":
		p.WriteString(`,"fields":`)
		p.list('[', ']', len(t.Fields), func(i int) { p.writeField(t.Fields[i], t.namespace) })
	case "enum":
		p.writeNextMember("symbols", t.definition.get("symbols"))
		if fallback := t.definition.get("default"); fallback.is(text) {
			p.writeNextMember("default", fallback)
		}
	default:
		p.writeNextMember("size", t.definition.get("size"))
	}
}

func (p *avroPrinter) writeField(f *AvroField, namespace string) {
	p.WriteByte('{')
	p.member("name", newText(f.Name))
	p.WriteString(`,"type":`)
	p.writeType(f.Type, namespace)
	if doc := f.definition.get("doc"); doc.is(text) {
		p.writeNextMember("doc", doc)
	}
	if value := f.definition.get("default"); value != nil {
		if (f.Type.Kind == "float" || f.Type.Kind == "double") && (value.is(text) || p.sorted) {
			if x, err := strconv.ParseFloat(value.text, 64); err == nil && !math.IsNaN(x) && !math.IsInf(x, 0) {
				value = &node{kind: number, text: javaDouble(value.text)}
			}
		}
		p.writeNextMember("default", value)
	}
	if f.order() != "ascending" {
		p.writeNextMember("order", newText(f.order()))
	}
	p.writeAliases(f.Aliases)
	for _, n := range p.ordered(f.definition) {
		if !slices.Contains(avroFieldKeys, n.key) {
			p.writeNextMember(n.key, n)
		}
	}
	p.WriteByte('}')
}

func (p *avroPrinter) writeAliases(names []string) {
	if p.sorted {
		names = sorts.Sorted(slices.Values(names))
	}
	if len(names) > 0 {
		p.writeNextMember("aliases", newTexts(names))
	}
}

// writeNextMember writes a comma and then an object member.
func (p *avroPrinter) writeNextMember(key string, n *node) {
	p.WriteByte(',')
	p.member(key, n)
}

// javaDouble formats a number as Jackson writes a Java double.
func javaDouble(digits string) string {
	// Ignore the error, because ParseFloat returns infinity for a number that is out of range, as Java does.
	x, _ := strconv.ParseFloat(digits, 64)
	switch size := math.Abs(x); {
	case math.IsInf(x, 0):
		return strconv.Quote(jdk.FormatFloat(x, 64))
	case size != 0 && size <= 1e-322:
		// Stored schemas have 5.0E-324 where Java writes 4.9E-324, and their fingerprints must not change.
		if shortest := strconv.FormatFloat(x, 'E', -1, 64); !strings.Contains(shortest, ".") {
			return strings.Replace(shortest, "E", ".0E", 1)
		}
	}
	return jdk.FormatFloat(x, 64)
}
