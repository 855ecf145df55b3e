package schema

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"moldau.dev/moldau/internal/base/sorts"
)

// protoPrinter formats a Protobuf file in the same way as Confluent's registry. It groups declarations by kind.
// Messages keep their order, because records refer to them by index.
type protoPrinter style

func (s *protoSchema) print(style style) string {
	file := s.file
	switch style {
	case serialized:
		return s.serialize()
	case normalized:
		file = protoNormalizer{s, visibleDescriptors(s.linked)}.normalize(file, "")
	}
	p, head := protoPrinter(style), ""
	if file.label != "" {
		head = file.label + ";\n"
	}
	if file.name != "" {
		head += "package " + file.name + ";\n"
	}
	return head + paragraphs(p.all(file, "import"), optionLines(file), p.all(file, "message")+p.all(file, "enum"),
		p.all(file, "extend"), p.all(file, "service"))
}

func (p protoPrinter) all(parent *element, keyword string) string {
	if style(p) == withoutExtensions && (keyword == "extend" || keyword == "extensions") {
		return ""
	}
	children := parent.childrenWith(keyword)
	if keyword == "import" {
		sorts.SortStableFunc(children, func(a, b *element) int { return cmp.Compare(a.label, b.label) })
	}
	var b strings.Builder
	for _, e := range children {
		b.WriteString(p.declaration(e) + "\n")
	}
	return b.String()
}

func (p protoPrinter) declaration(e *element) string {
	head := joinWords(e.label, e.keyword, e.name)
	switch e.keyword {
	case "import":
		return joinWords("import", e.label, protoQuote(e.name)) + ";"
	case "field":
		typ := strings.Join(e.types, ", ")
		if len(e.types) > 1 {
			typ = "map<" + typ + ">"
		}
		return joinWords(e.label, typ, e.name, fmt.Sprint("= ", e.number), p.optionList(e)) + ";"
	case "reserved", "extensions":
		var spans []string
		for _, s := range e.spans {
			spans = append(spans, s.text)
		}
		return joinWords(head, strings.Join(spans, ", "), p.optionList(e)) + ";"
	case "rpc":
		head += " (" + e.types[0] + ") returns (" + e.types[1] + ")"
		if len(e.options) > 0 {
			head = block(head, optionLines(e))
		}
		return head + ";"
	case "enum":
		return block(head, p.all(e, "reserved")+optionLines(e)+p.all(e, "field"))
	case "group":
		head += fmt.Sprint(" = ", e.number)
	}
	return block(head, p.all(e, "reserved"), optionLines(e), p.all(e, "field"), p.all(e, "oneof"), p.all(e, "group"),
		p.all(e, "extensions"), p.all(e, "extend"), p.all(e, "message")+p.all(e, "enum"), p.all(e, "rpc"))
}

func optionLines(e *element) string {
	var b strings.Builder
	for _, o := range e.options {
		b.WriteString("option " + o.String() + ";\n")
	}
	return b.String()
}

func (p protoPrinter) optionList(e *element) string {
	options, last := slices.Clone(e.options), []string{"default", "json_name"}
	if style(p) != normalized {
		sorts.SortStableFunc(options, func(a, b option) int {
			return slices.Index(last, a.name[0]) - slices.Index(last, b.name[0])
		})
	}
	switch len(options) {
	case 0:
		return ""
	case 1:
		return "[" + options[0].String() + "]"
	}
	return "[" + commaLines(options, option.String) + "]"
}

func (o option) String() string { return strings.Join(o.name, ".") + " = " + optionValue(o.value) }

func optionValue(n *node) string {
	switch n.kind {
	case text:
		return protoQuote(n.text)
	case array:
		return "[" + commaLines(n.items, optionValue) + "]"
	case object:
		return "{" + commaLines(n.items, func(m *node) string { return m.key + ": " + optionValue(m) }) + "}"
	}
	return n.text
}

func commaLines[T any](items []T, line func(T) string) string {
	if len(items) == 0 {
		return "\n"
	}
	lines := make([]string, len(items))
	for i, item := range items {
		lines[i] = line(item)
	}
	return "\n" + indent(strings.Join(lines, ",\n")) + "\n"
}

func block(head string, parts ...string) string {
	for i := range parts {
		parts[i] = indent(parts[i])
	}
	return head + " {" + paragraphs(parts...) + "}"
}

// paragraphs concatenates the non-empty parts, with a line break before each.
func paragraphs(parts ...string) string {
	return strings.Join(append([]string{""}, nonEmpty(parts)...), "\n")
}

func joinWords(parts ...string) string { return strings.Join(nonEmpty(parts), " ") }

func nonEmpty(parts []string) []string {
	return slices.DeleteFunc(parts, func(s string) bool { return s == "" })
}

// indent indents every line, including empty lines.
func indent(lines string) string {
	var b strings.Builder
	for line := range strings.Lines(lines) {
		b.WriteString("  ")
		b.WriteString(line)
	}
	return b.String()
}

func protoQuote(s string) string {
	b, binary := []byte{'"'}, !utf8.ValidString(s)
	for _, c := range []byte(s) {
		if i := strings.IndexByte("\a\b\f\n\r\t\v\\'\"", c); i >= 0 {
			b = append(b, '\\', `abfnrtv\'"`[i])
		} else if c == 0 || binary && c >= utf8.RuneSelf {
			b = fmt.Appendf(b, `\%03o`, c)
		} else {
			b = append(b, c)
		}
	}
	return string(b) + `"`
}
