package schema

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// node is a JSON value that preserves the order of object members and the digits of numbers. A nil node represents an
// absent member, and the read-only methods accept a nil receiver.
//
// Package jsontree has a faster tree for records. It does not fit schemas, which may contain comments, are modified
// after parsing, and need links to parents and $ref targets.
type node struct {
	kind kind
	// text is the content of a string, or the source text of any other literal.
	text string
	// items holds the elements of an array or the members of an object.
	items []*node
	// index maps the keys of a large object to their positions in items, plus one. It is nil for small objects.
	index map[string]int
	// key is the member name or array index of this node in its parent.
	key    string
	parent *node
	// target is the schema that this node's $ref points to.
	target *node
}

// kind is a bit set of JSON types.
type kind uint8

const (
	null kind = 1 << iota
	boolean
	number
	text
	array
	object
)

func (k kind) String() string {
	var names []string
	for i, name := range []string{"null", "boolean", "number", "string", "array", "object"} {
		if k&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " or ")
}

func newText(s string) *node { return &node{kind: text, text: s} }

func newTexts(texts []string) *node {
	n := &node{kind: array}
	for _, s := range texts {
		n.items = append(n.items, newText(s))
	}
	return n
}

func (n *node) is(k kind) bool { return n != nil && n.kind&k != 0 }
func (n *node) isTrue() bool   { return n.is(boolean) && n.text == "true" }
func (n *node) isFalse() bool  { return n.is(boolean) && n.text == "false" }

func (n *node) all() []*node {
	if n == nil {
		return nil
	}
	return n.items
}

// string returns the content of a JSON string. It returns "" for other JSON types.
func (n *node) string() string {
	if !n.is(text) {
		return ""
	}
	return n.text
}

// strings returns the strings in a JSON array. If n is a string, it returns a slice with that string.
func (n *node) strings() []string {
	if n.is(text) {
		return []string{n.text}
	}
	var texts []string
	for _, item := range n.all() {
		texts = append(texts, item.string())
	}
	return texts
}

func (n *node) find(key string) int {
	if n.index != nil {
		return n.index[key] - 1
	}
	return slices.IndexFunc(n.items, func(m *node) bool { return m.key == key })
}

func (n *node) get(key string) *node {
	if n.is(object) {
		if i := n.find(key); i >= 0 {
			return n.items[i]
		}
	}
	return nil
}

// set adds a member to an object, or replaces the existing member with that key.
func (n *node) set(key string, member *node) {
	member.key, member.parent = key, n
	if i := n.find(key); i >= 0 {
		n.items[i] = member
		return
	}
	n.items = append(n.items, member)
	if n.index == nil && len(n.items) > 16 {
		n.index = map[string]int{}
	}
	for i := len(n.index); n.index != nil && i < len(n.items); i++ {
		n.index[n.items[i].key] = i + 1
	}
}

func (n *node) remove(key string) {
	n.items = slices.DeleteFunc(n.items, func(m *node) bool { return m.key == key })
	n.index = nil
}

func byKey(a, b *node) int { return strings.Compare(a.key, b.key) }

// path returns the location of the node for error messages. A long path is shortened to its end.
func (n *node) path() string {
	path := ""
	for ; n.parent != nil; n = n.parent {
		if len(path)+len(n.key) > 200 {
			return "#/…" + path
		}
		path = "/" + n.key + path
	}
	return "#" + path
}

// treeParser parses JSON. It also accepts comments, because Apache Avro allows them.
type treeParser struct {
	source, rest string
	nodes        int
}

const (
	maxNodes  = 500_000
	maxDigits = 400
)

func parseTree(source string) (*node, error) {
	p := treeParser{source: source, rest: source}
	n, err := p.value(0)
	p.skipSpace()
	if err == nil && p.rest != "" {
		return nil, p.expected("the end")
	}
	return n, err
}

func (p *treeParser) expected(expectation string) error {
	before := p.source[:len(p.source)-len(p.rest)]
	return fmt.Errorf("line %d, column %d of the JSON: expected %s, found %.20q",
		strings.Count(before, "\n")+1, len(before)-strings.LastIndexByte(before, '\n'), expectation, p.rest)
}

func (p *treeParser) skipSpace() {
	for {
		p.rest = strings.TrimLeft(p.rest, " \t\r\n")
		switch {
		case strings.HasPrefix(p.rest, "//"):
			_, p.rest, _ = strings.Cut(p.rest, "\n")
		case strings.HasPrefix(p.rest, "/*"):
			_, p.rest, _ = strings.Cut(p.rest[2:], "*/")
		default:
			return
		}
	}
}

func (p *treeParser) consume(token string) (found bool) {
	p.skipSpace()
	p.rest, found = strings.CutPrefix(p.rest, token)
	return found
}

func (p *treeParser) value(depth int) (*node, error) {
	p.nodes++
	switch {
	case depth > maxDepth || p.nodes > maxNodes:
		return nil, p.expected(fmt.Sprintf("at most %d levels and %d values", maxDepth, maxNodes))
	case p.consume("{"):
		return p.members(&node{kind: object}, "}", depth)
	case p.consume("["):
		return p.members(&node{kind: array}, "]", depth)
	case strings.HasPrefix(p.rest, `"`):
		s, err := p.string()
		return newText(s), err
	case p.consume("null"):
		return &node{kind: null, text: "null"}, nil
	case p.consume("true"):
		return &node{kind: boolean, text: "true"}, nil
	case p.consume("false"):
		return &node{kind: boolean, text: "false"}, nil
	}
	digits := p.rest[:len(p.rest)-len(strings.TrimLeft(p.rest, "+-.0123456789eE"))]
	_, exponent := splitExponent(digits)
	if !json.Valid([]byte(digits)) || len(digits) > maxDigits || exponent > maxDigits || exponent < -maxDigits {
		return nil, p.expected("a value")
	}
	p.rest = p.rest[len(digits):]
	return &node{kind: number, text: digits}, nil
}

func splitExponent(digits string) (mantissa string, exponent int) {
	mantissa, e, found := strings.Cut(strings.ToLower(digits), "e")
	if found {
		exponent, _ = strconv.Atoi(e) // Ignore the error, because Atoi clamps an exponent that is out of range.
	}
	return mantissa, exponent
}

func (p *treeParser) members(n *node, end string, depth int) (_ *node, err error) {
	for !p.consume(end) {
		if len(n.items) > 0 && !p.consume(",") {
			return nil, p.expected(", or " + end)
		}
		var key string
		if n.kind == object {
			if key, err = p.string(); err != nil {
				return nil, err
			}
			if !p.consume(":") {
				return nil, p.expected(":")
			}
		}
		item, err := p.value(depth + 1)
		switch {
		case err != nil:
			return nil, err
		case n.kind == object:
			n.set(key, item)
		default:
			item.key, item.parent = strconv.Itoa(len(n.items)), n
			n.items = append(n.items, item)
		}
	}
	return n, nil
}

func (p *treeParser) string() (string, error) {
	p.skipSpace()
	for i := 1; i < len(p.rest) && p.rest[0] == '"' && p.rest[i] >= ' '; i++ {
		if p.rest[i] == '\\' {
			i++
		} else if p.rest[i] == '"' {
			s := p.rest[1:i]
			if (strings.Contains(s, `\`) || !utf8.ValidString(s)) && json.Unmarshal([]byte(p.rest[:i+1]), &s) != nil {
				break
			}
			p.rest = p.rest[i+1:]
			return s, nil
		}
	}
	return "", p.expected("a string")
}

// treePrinter writes compact JSON that is identical to the output of Java's Jackson library.
type treePrinter struct {
	strings.Builder
	sorted bool
	// fraction formats a number that has a decimal point or an exponent.
	fraction func(string) string
}

func (p *treePrinter) value(n *node) {
	switch {
	case n.kind == text:
		p.quote(n.text)
	case n.kind == array:
		p.list('[', ']', len(n.items), func(i int) { p.value(n.items[i]) })
	case n.kind == object:
		members := p.ordered(n)
		p.list('{', '}', len(members), func(i int) { p.member(members[i].key, members[i]) })
	case n.kind == number && strings.ContainsAny(n.text, ".eE"):
		p.WriteString(p.fraction(n.text))
	case n.text == "-0":
		p.WriteByte('0')
	default:
		p.WriteString(n.text)
	}
}

func (p *treePrinter) ordered(n *node) []*node {
	if !p.sorted {
		return n.all()
	}
	return slices.SortedFunc(slices.Values(n.all()), byKey)
}

func (p *treePrinter) list(begin, end byte, n int, item func(int)) {
	p.WriteByte(begin)
	for i := range n {
		if i > 0 {
			p.WriteByte(',')
		}
		item(i)
	}
	p.WriteByte(end)
}

func (p *treePrinter) member(key string, n *node) {
	p.quote(key)
	p.WriteByte(':')
	p.value(n)
}

func (p *treePrinter) quote(s string) { p.Write(AppendQuoted(nil, s)) }

// AppendQuoted appends s as a JSON string, with the same escape sequences as Java's Jackson library. Use it where the
// bytes must be identical to those of Confluent's registry.
func AppendQuoted(dst []byte, s string) []byte {
	dst = append(slices.Grow(dst, len(s)+2), '"')
	for _, c := range []byte(s) {
		if c >= ' ' && c != '"' && c != '\\' {
			dst = append(dst, c)
		} else if i := strings.IndexByte("\"\\\b\t\n\f\r", c); i >= 0 {
			dst = append(dst, '\\', `"\btnfr`[i])
		} else {
			dst = fmt.Appendf(dst, `\u%04X`, c)
		}
	}
	return append(dst, '"')
}
