package schema

import (
	"errors"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"unicode/utf8"

	"moldau.dev/moldau/internal/base/saferegexp"
)

// Validate returns an error if a JSON document is not valid for this JSON Schema. It also returns an error if the
// validation exceeds its budget of a few hundred milliseconds. The keyword "format" is an annotation and is not
// checked.
//
// Patterns have the meaning that they have in Java, as for Confluent's serializers. If the result depends on a pattern
// that cannot be evaluated, the error names the pattern and the cause.
func (s *Schema) Validate(document []byte) error {
	m, ok := s.model.(*jsonSchema)
	if !ok {
		return fmt.Errorf("cannot validate a JSON document with a schema of type %s", s.Type())
	}
	n, err := parseTree(string(document))
	if err != nil {
		return err
	}
	v := validation{ignoreRefSiblings: m.ignoreRefSiblings}
	switch _, f := v.check(m.root, n); {
	case v.patternErr != nil:
		return fmt.Errorf("the document cannot be checked against %w", v.patternErr)
	case v.exhausted():
		return errors.New(
			"the document takes too long to validate: the schema is infinitely recursive or has too many alternatives")
	case f != nil:
		return fmt.Errorf("%s of the document does not meet %s of the schema (%.100s)",
			f.value.path(), f.rule.path(), v.canonical(f.rule))
	}
	return nil
}

// validation holds the state for validating one document.
type validation struct {
	budget
	ignoreRefSiblings bool
	patterns          map[string]*saferegexp.Java
	// patternErr is set when a pattern could not be evaluated. The result of the validation is then invalid.
	patternErr error
}

// violation identifies a value of the document and the schema keyword that rejects it.
type violation struct{ value, rule *node }

// check validates the JSON value n against the schema s. It returns the object members or array items of n that a
// keyword of s has covered, so that unevaluatedProperties and unevaluatedItems can skip them.
func (v *validation) check(s, n *node) (evaluated []*node, _ *violation) {
	if s == nil {
		return nil, nil
	}
	defer v.leave()
	if !v.enter(1+len(s.items)+len(n.items)) || s.isFalse() {
		return nil, &violation{n, s}
	}
	evaluated, f := v.check(s.target, n)
	if f != nil || s.target != nil && v.ignoreRefSiblings {
		return evaluated, f
	}
	for _, rule := range s.items {
		if !v.spend(len(rule.items)) || !v.satisfies(rule, n) {
			return nil, &violation{n, rule}
		}
		more, f := v.apply(rule, n)
		if f != nil {
			return nil, f
		}
		evaluated = append(evaluated, more...)
	}
	return v.checkChildren(s, n, evaluated)
}

// satisfies reports whether the value n satisfies an assertion keyword, which is a keyword without subschemas.
func (v *validation) satisfies(rule, n *node) bool {
	switch key := rule.key; {
	case key == "type":
		types := rule.strings()
		return slices.Contains(types, n.kind.String()) ||
			n.is(number) && slices.Contains(types, "integer") && v.rational(n).IsInt()
	case key == "const":
		return v.canonical(rule) == v.canonical(n)
	case key == "enum" && n.is(text):
		return v.spend(len(n.text)/64) &&
			slices.ContainsFunc(rule.items, func(item *node) bool { return item.is(text) && item.text == n.text })
	case key == "enum":
		return slices.Contains(v.canonicalAll(rule.items), v.canonical(n))
	case key == "pattern" && n.is(text):
		return v.match(rule.text, n.text)
	case key == "required" && n.is(object):
		return v.hasAll(n, rule)
	case key == "uniqueItems" && n.is(array) && rule.isTrue():
		return len(distinct(v.canonicalAll(n.items))) == len(n.items)
	case !rule.is(number):
		return true
	case n.is(number):
		return v.satisfiesNumberRule(rule, n)
	case n.is(text) && (key == "minLength" || key == "maxLength"):
		return v.spend(len(n.text)/64) && v.isWithinLimit(rule, utf8.RuneCountInString(n.text))
	case n.is(array) && (key == "minItems" || key == "maxItems"),
		n.is(object) && (key == "minProperties" || key == "maxProperties"):
		return v.isWithinLimit(rule, len(n.items))
	}
	return true
}

func (v *validation) hasAll(n, names *node) bool {
	return !slices.ContainsFunc(names.items, func(name *node) bool {
		return !v.spend(1+len(name.text)/64) || n.get(name.text) == nil
	})
}

// isWithinLimit reports whether count satisfies a limit keyword such as minItems or maxLength. A nil rule sets no
// limit.
func (v *validation) isWithinLimit(rule *node, count int) bool {
	if !rule.is(number) {
		return true
	}
	order := big.NewRat(int64(count), 1).Cmp(v.rational(rule))
	return order == 0 || order > 0 == strings.HasPrefix(rule.key, "min")
}

func (v *validation) satisfiesNumberRule(rule, n *node) bool {
	x, bound := v.rational(n), v.rational(rule)
	switch order := x.Cmp(bound); rule.key {
	case "minimum":
		return order > 0 || order == 0 && !rule.parent.get("exclusiveMinimum").isTrue()
	case "maximum":
		return order < 0 || order == 0 && !rule.parent.get("exclusiveMaximum").isTrue()
	case "exclusiveMinimum":
		return order > 0
	case "exclusiveMaximum":
		return order < 0
	case "multipleOf":
		return bound.Sign() == 0 || x.Quo(x, bound).IsInt()
	}
	return true
}

// apply validates the value n against an applicator keyword, which is a keyword that contains subschemas.
func (v *validation) apply(rule, n *node) (evaluated []*node, f *violation) {
	matches := func(s, n *node) bool {
		var more []*node
		more, f = v.check(s, n)
		evaluated = append(evaluated, more...)
		return f == nil
	}
	ok := true
	switch key := rule.key; {
	case key == "allOf" || key == "anyOf" || key == "oneOf":
		matching := 0
		for _, s := range rule.items {
			if matches(s, n) {
				matching++
			} else if key == "allOf" {
				return nil, f
			}
		}
		ok = key == "allOf" || matching == 1 || key == "anyOf" && matching > 1
	case key == "not":
		ok = !matches(rule, n)
	case key == "if":
		branch := "else"
		if matches(rule, n) {
			branch = "then"
		}
		if !matches(rule.parent.get(branch), n) {
			return nil, f
		}
	case key == "propertyNames" && n.is(object):
		ok = !slices.ContainsFunc(n.items, func(m *node) bool { return !matches(rule, newText(m.key)) })
	case key == "contains" && n.is(array):
		evaluated = slices.DeleteFunc(slices.Clone(n.items), func(item *node) bool { return !matches(rule, item) })
		least, count := rule.parent.get("minContains"), len(evaluated)
		ok = (least != nil || count > 0) && v.isWithinLimit(least, count) &&
			v.isWithinLimit(rule.parent.get("maxContains"), count)
	case slices.Contains(dependencyKeywords, key):
		for _, d := range rule.items {
			if n.get(d.key) != nil && (d.is(array) && !v.hasAll(n, d) || !d.is(array) && !matches(d, n)) {
				return nil, &violation{n, d}
			}
		}
	}
	if !ok {
		return nil, &violation{n, rule}
	}
	return evaluated, nil
}

// checkChildren validates the object members or array items of the JSON value n against the schema s. The argument
// before lists the members or items that other keywords have already evaluated. The keywords unevaluatedProperties and
// unevaluatedItems skip those.
func (v *validation) checkChildren(s, n *node, before []*node) (evaluated []*node, _ *violation) {
	seen := map[*node]bool{}
	for _, item := range before {
		seen[item] = true
	}
	first, others := itemSchemas(s)
	unevaluated := s.get("unevaluatedItems")
	if n.is(object) {
		first = nil
		others = s.get("additionalProperties")
		unevaluated = s.get("unevaluatedProperties")
	}
	for i, item := range n.items {
		var schemas []*node
		if n.is(object) {
			schemas = v.propertySchemas(s, item.key)
		}
		switch {
		case len(schemas) > 0:
		case i < len(first):
			schemas = first[i : i+1]
		case others != nil:
			schemas = []*node{others}
		case seen[item]:
		case unevaluated != nil:
			schemas = []*node{unevaluated}
		default:
			continue
		}
		for _, inner := range schemas {
			if _, f := v.check(inner, item); f != nil {
				return nil, f
			}
		}
		evaluated = append(evaluated, item)
	}
	return evaluated, nil
}

// propertySchemas returns the subschemas of s that apply to a property, from "properties" and "patternProperties".
func (v *validation) propertySchemas(s *node, name string) (schemas []*node) {
	patterns := s.get("patternProperties").all()
	if !v.spend(len(patterns) + len(name)/64) {
		return nil
	}
	if declared := s.get("properties").get(name); declared != nil {
		schemas = append(schemas, declared)
	}
	for _, p := range patterns {
		if v.match(p.key, name) {
			schemas = append(schemas, p)
		}
	}
	return schemas
}

// match reports whether a regular expression matches anywhere in s. It sets patternErr if the expression cannot be
// evaluated.
func (v *validation) match(expression, s string) (matches bool) {
	if v.patternErr != nil || !v.spend(len(expression)/64) {
		return false
	}
	var err error
	if v.patterns == nil {
		v.patterns = map[string]*saferegexp.Java{}
	}
	if v.patterns[expression] == nil {
		v.patterns[expression], err = saferegexp.CompileJava(expression, v.spend)
	}
	if err == nil {
		matches, err = v.patterns[expression].Find(s)
	}
	if err != nil {
		v.patternErr = fmt.Errorf("the pattern %.100q: %w", expression, err)
	}
	return matches
}

func (b *budget) rational(n *node) *big.Rat {
	// Converting the number is safe, because the JSON parser has already limited its digits and its exponent.
	x, _ := new(big.Rat).SetString(n.text)
	b.spend(4 + (x.Num().BitLen()+x.Denom().BitLen())/16)
	return x
}

// canonical returns a string that is the same for two values exactly if JSON Schema considers them equal.
func (b *budget) canonical(n *node) string {
	if b.exhausted() {
		return ""
	}
	p := treePrinter{
		sorted:   true,
		fraction: func(digits string) string { return b.rational(&node{text: digits}).RatString() },
	}
	p.value(n)
	b.spend(2 + p.Len()/4)
	return p.String()
}

func (b *budget) canonicalAll(values []*node) []string {
	texts := make([]string, len(values))
	for i, n := range values {
		texts[i] = b.canonical(n)
	}
	return texts
}
