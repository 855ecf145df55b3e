package schema

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// avroSchema is a parsed Avro schema. It follows the rules of Apache Avro 1.12.
type avroSchema struct {
	root *AvroType
	// namedTypes lists the records, enums and fixed types in the order in which the schema first mentions them.
	namedTypes []*AvroType
}

type avroName struct{ namespace, simple string }

// newAvroName parses a type name. A name without a dot belongs to the given enclosing namespace.
func newAvroName(name, namespace string) avroName {
	if i := strings.LastIndexByte(name, '.'); i >= 0 {
		return avroName{name[:i], name[i+1:]}
	}
	return avroName{namespace, name}
}

// FullName returns the name with its namespace. It is empty for a type that has no name.
func (n avroName) FullName() string { return qualify(n.namespace, n.simple) }

func qualify(scope, name string) string {
	if scope == "" {
		return name
	}
	return scope + "." + name
}

func isAvroPrimitive(name string) bool {
	return slices.Contains([]string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}, name)
}

func (s *avroSchema) name() string { return s.root.FullName() }

func (s *avroSchema) hasField(name string) bool { return s.root.fieldsByName[name] != nil }

const maxAvroNames = 20_000

type avroParser struct {
	avroSchema
	byName         map[avroName]*AvroType
	lax, importing bool
}

func parseAvro(source Source) (*avroSchema, error) {
	p := avroParser{byName: map[avroName]*AvroType{}, lax: true, importing: true}
	for _, i := range source.Imports {
		if err := p.parseText(i.Text); err != nil {
			return nil, fmt.Errorf("reference %s: %w", i.Name, err)
		}
	}
	p.lax, p.importing = source.Lax, false
	if err := p.parseText(source.Text); err != nil {
		return nil, err
	}
	for _, t := range p.namedTypes {
		if t.Kind == "" {
			return nil, fmt.Errorf(
				"the type %q is not defined: define it, or add a reference to the schema that defines it", t.FullName())
		}
	}
	return &p.avroSchema, nil
}

func (p *avroParser) parseText(text string) error {
	n, err := parseTree(text)
	if err == nil {
		p.root, err = p.parse(n, "")
	}
	return err
}

func (p *avroParser) parse(n *node, namespace string) (*AvroType, error) {
	switch {
	case len(p.namedTypes) > maxAvroNames:
		return nil, fmt.Errorf("%w: it has more than %d named types", ErrTooLarge, maxAvroNames)
	case n.is(text):
		return p.lookupType(n.text, namespace), nil
	case n.is(array):
		return p.parseUnion(n, namespace)
	case !n.get("type").is(text):
		return nil, fmt.Errorf(
			`%s is not a valid type: expected a name, an array, or an object whose "type" is a string`, n.path())
	}
	switch kind := n.get("type").text; kind {
	case "record", "error":
		return p.parseNamed(n, "record", namespace, p.parseFields)
	case "enum":
		return p.parseNamed(n, kind, namespace, p.parseSymbols)
	case "fixed":
		return p.parseNamed(n, kind, namespace, parseAvroSize)
	case "array", "map":
		inner := n.get(avroPartKey(kind))
		if inner == nil {
			return nil, fmt.Errorf("the %s at %s needs %q", kind, n.path(), avroPartKey(kind))
		}
		part, err := p.parse(inner, namespace)
		return &AvroType{Kind: kind, definition: n, Parts: []*AvroType{part}}, err
	default:
		if isAvroPrimitive(kind) {
			return &AvroType{Kind: kind, definition: n}, nil
		}
		return p.lookupType(kind, namespace), nil
	}
}

func avroPartKey(kind string) string {
	if kind == "map" {
		return "values"
	}
	return "items"
}

// lookupType returns the type with the given name. It declares the type if the schema has not defined it yet.
func (p *avroParser) lookupType(name, namespace string) *AvroType {
	if isAvroPrimitive(name) {
		return &AvroType{Kind: name}
	}
	t := cmp.Or(p.byName[newAvroName(name, namespace)], p.byName[newAvroName(name, "")])
	if t != nil && (t.complete || p.lax) {
		return t // Since Apache Avro 1.12, a type in the null namespace is not visible inside its own definition.
	}
	return p.declare(newAvroName(name, namespace))
}

func (p *avroParser) declare(name avroName) *AvroType {
	if p.byName[name] == nil {
		p.byName[name] = &AvroType{avroName: name}
		p.namedTypes = append(p.namedTypes, p.byName[name])
	}
	return p.byName[name]
}

func (p *avroParser) parseUnion(n *node, namespace string) (*AvroType, error) {
	union, seen := &AvroType{Kind: "union"}, map[string]bool{}
	for _, item := range n.items {
		branch, err := p.parse(item, namespace)
		switch {
		case err != nil:
			return nil, err
		case branch.Kind == "union":
			return nil, fmt.Errorf("the union at %s contains another union: list all branches in a single union",
				n.path())
		case seen[branch.String()]:
			return nil, fmt.Errorf("the union at %s contains %s twice", n.path(), branch)
		}
		seen[branch.String()] = true
		union.Parts = append(union.Parts, branch)
	}
	return union, nil
}

func (p *avroParser) parseNamed(n *node, kind, namespace string, body func(*AvroType) error) (*AvroType, error) {
	if own := n.get("namespace"); own.is(text) {
		namespace = own.text
	}
	name := newAvroName(n.get("name").string(), namespace)
	if name.simple == "" || len(name.FullName()) > maxName || isAvroPrimitive(name.FullName()) {
		return nil, fmt.Errorf(`the %s at %s needs a "name" of 1 to %d bytes that is not the name of a primitive type`,
			kind, n.path(), maxName)
	}
	for part := range strings.SplitSeq(name.FullName(), ".") {
		if err := p.checkName(part, n); err != nil {
			return nil, err
		}
	}
	t := p.declare(name)
	if t.Kind != "" {
		if t.imported && p.importing || t.complete && comparableDefinition(t.definition) == comparableDefinition(n) {
			// A second definition of a named type is allowed if both come from imports, or if it is identical to the
			// first.
			return t, nil
		}
		return nil, fmt.Errorf("%s is defined twice: define it once and refer to it by name elsewhere", t)
	}
	t.Kind = kind
	t.definition = n
	t.imported = p.importing
	aliases, err := avroAliases(n)
	if err != nil {
		return nil, err
	}
	for _, alias := range aliases {
		t.aliases = append(t.aliases, newAvroName(alias, name.namespace))
	}
	t.aliases = distinct(t.aliases)
	err = body(t)
	t.complete = true
	return t, err
}

// comparableDefinition prints the attributes of a named type that must be equal if the type is defined twice.
func comparableDefinition(definition *node) string {
	p := treePrinter{sorted: true, fraction: javaDouble}
	for _, n := range p.ordered(definition) {
		if !slices.Contains([]string{"name", "namespace", "doc", "aliases"}, n.key) {
			p.member(n.key, n)
		}
	}
	return p.String()
}

func (p *avroParser) checkName(name string, at *node) error {
	valid := name != "" && len(name) <= maxName
	for i, r := range name {
		valid = valid && (p.lax || r == '_' || unicode.IsLetter(r) || i > 0 && unicode.IsDigit(r))
	}
	if !valid {
		return fmt.Errorf(
			"%.80q at %s is not a valid name: use letters, digits and underscores, and do not start with a digit",
			name, at.path())
	}
	return nil
}

func avroAliases(n *node) ([]string, error) {
	aliases := n.get("aliases")
	if aliases != nil && (!aliases.is(array) || slices.Contains(aliases.strings(), "")) {
		return nil, fmt.Errorf("%s must be a list of names", aliases.path())
	}
	return distinct(aliases.strings()), nil
}

// distinct removes duplicates from list in place. It keeps the first occurrence of each element.
func distinct[T comparable](list []T) []T {
	seen := map[T]bool{}
	return slices.DeleteFunc(list, func(item T) bool {
		again := seen[item]
		seen[item] = true
		return again
	})
}

func (p *avroParser) parseFields(t *AvroType) (err error) {
	fields := t.definition.get("fields")
	if !fields.is(array) {
		return fmt.Errorf(`the record %s needs a list of "fields"`, t)
	}
	t.fieldsByName = make(map[string]*AvroField, len(fields.items))
	for _, n := range fields.items {
		f := &AvroField{Name: n.get("name").string(), definition: n}
		switch err := p.checkName(f.Name, n); {
		case err != nil:
			return err
		case n.get("type") == nil:
			return fmt.Errorf(`the field %s.%s needs a "type"`, t, f.Name)
		case t.fieldsByName[f.Name] != nil:
			return fmt.Errorf("the record %s has the field %s twice", t, f.Name)
		case !slices.Contains([]string{"ascending", "descending", "ignore"}, f.order()):
			return fmt.Errorf("the order of %s.%s must be ascending, descending or ignore", t, f.Name)
		}
		if f.Type, err = p.parse(n.get("type"), t.namespace); err != nil {
			return err
		}
		if f.Aliases, err = avroAliases(n); err != nil {
			return err
		}
		t.Fields, t.fieldsByName[f.Name] = append(t.Fields, f), f
	}
	return nil
}

func (f *AvroField) order() string {
	if order := f.definition.get("order"); order != nil {
		return strings.ToLower(order.string())
	}
	return "ascending"
}

func (p *avroParser) parseSymbols(t *AvroType) error {
	t.Symbols = t.definition.get("symbols").strings()
	t.symbolSet = make(map[string]bool, len(t.Symbols))
	for _, symbol := range t.Symbols {
		t.symbolSet[symbol] = true
	}
	if !t.definition.get("symbols").is(array) || len(t.symbolSet) < len(t.Symbols) {
		return fmt.Errorf(`the enum %s needs a list of "symbols" without duplicates`, t)
	}
	for _, symbol := range t.Symbols {
		if err := p.checkName(symbol, t.definition); err != nil {
			return err
		}
	}
	if fallback := t.definition.get("default"); fallback.is(text) && !t.HasSymbol(fallback.text) {
		return fmt.Errorf("the default of the enum %s is not one of its symbols", t)
	}
	return nil
}

func parseAvroSize(t *AvroType) error {
	if size := t.definition.get("size"); size.is(number) {
		if n, err := strconv.ParseUint(size.text, 10, 31); err == nil {
			t.Size = int(n)
			return nil
		}
	}
	return fmt.Errorf(`the fixed type %s needs a "size" in bytes`, t)
}
