package schema

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// jsonSchema is a JSON Schema of draft 4, 6, 7, 2019-09 or 2020-12 in which every $ref is resolved. The keywords of all
// these drafts apply, regardless of the draft that the schema declares.
type jsonSchema struct {
	root *node
	// ignoreRefSiblings is true if keywords next to a $ref are ignored, as in draft 7 and earlier.
	ignoreRefSiblings bool
}

func (s *jsonSchema) name() string { return s.root.get("title").string() }

func (s *jsonSchema) hasField(name string) bool { return s.root.get("properties").get(name) != nil }

func (s *jsonSchema) print(style style) string {
	p := treePrinter{sorted: style == normalized, fraction: javaDecimal}
	p.value(s.root)
	return p.String()
}

// javaDecimal formats a number in the same way as Java's BigDecimal.toString.
func javaDecimal(literal string) string {
	mantissa, exponent := splitExponent(literal)
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := cmp.Or(strings.TrimLeft(whole+fraction, "-0"), "0")
	scale := len(fraction) - exponent
	sign := ""
	if whole[0] == '-' && digits != "0" {
		sign = "-"
	}
	pointAt := func(i int) string { return sign + strings.TrimSuffix(digits[:i]+"."+digits[i:], ".") }
	if adjusted := len(digits) - 1 - scale; scale < 0 || adjusted < -6 {
		return fmt.Sprintf("%sE%+d", pointAt(1), adjusted)
	}
	digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
	return pointAt(len(digits) - scale)
}

// describeKeyword returns the JSON types that the value of a schema keyword may have, or 0 if any type is allowed. It
// also returns the subschemas in that value.
func describeKeyword(member *node) (want kind, schemas []*node) {
	switch member.key {
	case "items":
		if member.is(array) {
			return array, member.items
		}
		fallthrough
	case "additionalProperties", "additionalItems", "unevaluatedProperties", "unevaluatedItems", "contains",
		"propertyNames", "not", "if", "then", "else":
		return object | boolean, []*node{member}
	case "properties", "patternProperties", "definitions", "$defs", "dependentSchemas":
		return object, member.items
	case "dependencies":
		return object, slices.DeleteFunc(slices.Clone(member.items), func(n *node) bool { return n.is(array) })
	case "allOf", "anyOf", "oneOf", "prefixItems":
		return array, member.items
	case "minimum", "maximum", "multipleOf", "minLength", "maxLength", "minItems", "maxItems", "minContains",
		"maxContains", "minProperties", "maxProperties":
		want = number
	case "exclusiveMinimum", "exclusiveMaximum":
		want = number | boolean
	case "$ref", "$id", "$schema", "pattern", "title", "description":
		want = text
	case "enum", "required":
		want = array
	case "dependentRequired":
		want = object
	case "uniqueItems":
		want = boolean
	case "type":
		want = text | array
	}
	return want, nil
}

// jsonLinker validates JSON Schema documents and resolves each $ref to its target.
type jsonLinker struct {
	lax bool
	// known maps URIs to documents and to subschemas that have an $id or an anchor.
	known map[string]*node
	// base maps each visited schema to the base URI of its relative references.
	base      map[*node]*url.URL
	referring []*node
}

func parseJSONSchema(source Source) (*jsonSchema, error) {
	l := jsonLinker{lax: source.Lax, known: map[string]*node{}, base: map[*node]*url.URL{}}
	root, err := l.add(Import{Text: source.Text}, &url.URL{Scheme: "schema", Path: "/"})
	if err != nil {
		return nil, err
	}
	l.lax = true
	for _, i := range source.Imports {
		if _, err := l.add(i, l.base[root]); err != nil {
			return nil, fmt.Errorf("reference %s: %w", i.Name, err)
		}
	}
	for i := 0; i < len(l.referring); i++ {
		// Do not use range, because resolving one $ref can append further unresolved references to the list.
		if err := l.link(l.referring[i]); err != nil {
			return nil, err
		}
	}
	return &jsonSchema{root: root, ignoreRefSiblings: !strings.Contains(root.get("$schema").string(), "/draft/20")}, nil
}

func (l *jsonLinker) add(document Import, base *url.URL) (*node, error) {
	root, err := parseTree(document.Text)
	if err != nil {
		return nil, err
	}
	l.known[document.Name] = root
	return root, l.walk(root, l.declare(root, base, document.Name))
}

// declare registers the subschema n under the URI address, resolved against base, so that a $ref can find it. It
// returns the base URI for references inside n.
func (l *jsonLinker) declare(n *node, base *url.URL, address string) *url.URL {
	u, err := base.Parse(address)
	if err != nil || len(u.String()) > maxName {
		return base
	}
	l.known[u.String()] = cmp.Or(l.known[u.String()], n)
	u.Fragment = ""
	return u
}

func (l *jsonLinker) walk(n *node, base *url.URL) error {
	if l.base[n] != nil {
		return nil
	}
	if !n.is(object|boolean) && !l.lax {
		return fmt.Errorf("%s is not a valid schema: expected an object, true or false", n.path())
	}
	if id := cmp.Or(n.get("$id"), n.get("id")); id.is(text) {
		base = l.declare(n, base, id.text)
	}
	if anchor := cmp.Or(n.get("$anchor"), n.get("$dynamicAnchor")); anchor.is(text) {
		l.declare(n, base, "#"+anchor.text)
	}
	l.base[n] = base
	if refOf(n).is(text) {
		l.referring = append(l.referring, n)
	}
	for _, name := range n.get("type").strings() {
		if !l.lax &&
			!slices.Contains([]string{"null", "boolean", "integer", "number", "string", "array", "object"}, name) {
			return fmt.Errorf("%s has the type %.80q, which is not a JSON Schema type", n.path(), name)
		}
	}
	for _, member := range n.items {
		want, schemas := describeKeyword(member)
		if want != 0 && !member.is(want) && !l.lax {
			return fmt.Errorf("%s must be of type %s, not %s", member.path(), want, member.kind)
		}
		for _, inner := range schemas {
			if err := l.walk(inner, base); err != nil {
				return err
			}
		}
	}
	return nil
}

// refOf returns the reference keyword of a schema, or nil. A dynamic reference is treated like a static $ref.
func refOf(n *node) *node { return cmp.Or(n.get("$ref"), n.get("$dynamicRef"), n.get("$recursiveRef")) }

func (l *jsonLinker) link(n *node) error {
	ref := refOf(n).text
	address, fragment, _ := strings.Cut(ref, "#")
	document := l.known[address]
	if u, err := l.base[n].Parse(address); err == nil {
		document = cmp.Or(l.known[u.String()], document)
		if document == nil && u.Host == "json-schema.org" {
			return nil // A reference to a meta-schema accepts any value.
		}
	}
	if document == nil {
		return fmt.Errorf("the $ref %.200q at %s is not among the references, and the registry does not fetch URLs: "+
			"register that schema and add it as a reference", ref, n.path())
	}
	n.target = cmp.Or(resolvePointer(document, fragment), l.known[l.base[document].String()+"#"+fragment])
	if !n.target.is(object | boolean) {
		return fmt.Errorf("the $ref %.200q at %s does not point to a schema", ref, n.path())
	}
	return l.walk(n.target, l.base[document])
}

// resolvePointer returns the node that a JSON pointer (RFC 6901) from a URL fragment identifies, or nil.
func resolvePointer(n *node, pointer string) *node {
	if unescaped, err := url.PathUnescape(pointer); err == nil {
		pointer = unescaped
	}
	steps := strings.Split(pointer, "/")
	if steps[0] != "" {
		return nil
	}
	for _, step := range steps[1:] {
		if i, err := strconv.Atoi(step); err == nil && n.is(array) && i >= 0 && i < len(n.items) {
			n = n.items[i]
		} else {
			n = n.get(strings.ReplaceAll(strings.ReplaceAll(step, "~1", "/"), "~0", "~"))
		}
	}
	return n
}

// itemSchemas returns the schemas of the leading items of an array, and the schema of the remaining items. A nil schema
// accepts any item.
func itemSchemas(s *node) (first []*node, others *node) {
	if items := s.get("items"); items.is(array) {
		return items.items, s.get("additionalItems")
	}
	return s.get("prefixItems").all(), s.get("items")
}

// dependencyKeywords are the keywords that add a constraint when an object has a certain property. The constraint is a
// list of required properties or a schema.
var dependencyKeywords = []string{"dependencies", "dependentRequired", "dependentSchemas"}
