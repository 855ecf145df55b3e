package schema

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// avroPrinter writes what Apache Avro's Schema.toString does.
type avroPrinter struct {
	treePrinter
	// known are the types that go by their name from here on.
	known map[*avroType]bool
}

func (s *avroSchema) print(style style) string {
	p := avroPrinter{treePrinter{sorted: style == normalized, fraction: javaDouble}, map[*avroType]bool{}}
	for _, t := range s.named {
		p.known[t] = t.imported && style != resolved
	}
	p.typ(s.root, "")
	return p.String()
}

// The keys that mean something to Avro. Any other is a property, and is kept.
var (
	avroTypeKeys  = []string{"type", "name", "namespace", "doc", "aliases", "fields", "items", "values", "size", "symbols"}
	avroFieldKeys = []string{"type", "name", "doc", "aliases", "default", "order"}
)

func (p *avroPrinter) typ(t *avroType, space string) {
	if p.known[t] {
		p.quote(t.in(space))
		return
	}
	properties := p.properties(t)
	switch {
	case t.kind == "union":
		p.list('[', ']', len(t.parts), func(i int) { p.typ(t.parts[i], space) })
		return
	case isAvroPrimitive(t.kind) && len(properties) == 0:
		p.quote(t.kind)
		return
	}
	p.WriteByte('{')
	p.member("type", t.definition.get("type"))
	if t.simple != "" {
		p.named(t, space)
	}
	for _, part := range t.parts {
		p.WriteString(`,"` + avroPartKey(t.kind) + `":`)
		p.typ(part, space)
	}
	for _, property := range properties {
		p.further(property.key, property)
	}
	var aliases []string
	for _, alias := range t.aliases {
		aliases = append(aliases, alias.in(t.space))
	}
	p.aliases(aliases)
	p.WriteByte('}')
}

func (p *avroPrinter) properties(t *avroType) []*node {
	properties := slices.DeleteFunc(slices.Clone(p.ordered(t.definition)), func(n *node) bool {
		return slices.Contains(avroTypeKeys, n.key) || t.kind == "enum" && n.key == "default"
	})
	if p.sorted && t.definition.get("logicalType") != nil {
		first := []string{"scale", "precision", "logicalType"}
		slices.SortStableFunc(properties, func(a, b *node) int { return slices.Index(first, b.key) - slices.Index(first, a.key) })
	}
	return properties
}

// in spells the name as short as it can be inside a namespace.
func (n avroName) in(space string) string {
	if n.space != space || isAvroPrimitive(n.simple) || slices.Contains([]string{"record", "enum", "array", "map", "union", "fixed"}, n.simple) {
		return n.full()
	}
	return n.simple
}

func (p *avroPrinter) named(t *avroType, space string) {
	p.known[t] = true
	p.further("name", newText(t.simple))
	if t.space != space {
		p.further("namespace", newText(t.space))
	}
	if doc := t.definition.get("doc"); doc.is(text) && (doc.text != "" || !p.sorted) {
		p.further("doc", doc)
	}
	switch t.kind {
	case "record":
		p.WriteString(`,"fields":`)
		p.list('[', ']', len(t.fields), func(i int) { p.field(t.fields[i], t.space) })
	case "enum":
		p.further("symbols", t.definition.get("symbols"))
		if fallback := t.definition.get("default"); fallback.is(text) {
			p.further("default", fallback)
		}
	default:
		p.further("size", t.definition.get("size"))
	}
}

func (p *avroPrinter) field(f *avroField, space string) {
	p.WriteByte('{')
	p.member("name", newText(f.name))
	p.WriteString(`,"type":`)
	p.typ(f.typ, space)
	if doc := f.definition.get("doc"); doc.is(text) {
		p.further("doc", doc)
	}
	if value := f.definition.get("default"); value != nil {
		if (f.typ.kind == "float" || f.typ.kind == "double") && (value.is(text) || p.sorted) {
			if x, err := strconv.ParseFloat(value.text, 64); err == nil && !math.IsNaN(x) && !math.IsInf(x, 0) {
				value = &node{kind: number, text: javaDouble(value.text)}
			}
		}
		p.further("default", value)
	}
	if f.order() != "ascending" {
		p.further("order", newText(f.order()))
	}
	p.aliases(f.aliases)
	for _, n := range p.ordered(f.definition) {
		if !slices.Contains(avroFieldKeys, n.key) {
			p.further(n.key, n)
		}
	}
	p.WriteByte('}')
}

func (p *avroPrinter) aliases(names []string) {
	if p.sorted {
		names = slices.Sorted(slices.Values(names))
	}
	if len(names) > 0 {
		p.further("aliases", newTexts(names))
	}
}

// further writes a member that is not the first.
func (p *avroPrinter) further(key string, n *node) {
	p.WriteByte(',')
	p.member(key, n)
}

// javaDouble spells a number as Java's Double.toString does.
func javaDouble(digits string) string {
	x, _ := strconv.ParseFloat(digits, 64) // Out of range gives infinity.
	mantissa, exponent := strconv.FormatFloat(x, 'f', -1, 64), ""
	switch size := math.Abs(x); {
	case math.IsInf(x, 0):
		return `"` + strings.TrimPrefix(mantissa, "+") + `inity"`
	case size != 0 && (size < 1e-3 || size >= 1e7):
		m, e := splitExponent(strconv.FormatFloat(x, 'e', -1, 64))
		mantissa, exponent = m, "E"+strconv.Itoa(e)
	}
	if !strings.Contains(mantissa, ".") {
		mantissa += ".0"
	}
	return mantissa + exponent
}
