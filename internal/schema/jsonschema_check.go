package schema

import (
	"cmp"
	"slices"
	"strings"
)

// facet is one part of a JSON Schema, such as its "enum" keyword or its keywords for strings. The compatibility check
// compares schemas one facet at a time, so it may report two compatible schemas as incompatible.
type facet struct {
	schema *node
	// constraint selects which keywords of the JSON Schema are compared. A JSON type name, such as "string", selects
	// the keywords for that type. The values "types", "enum", "not", "allOf", "anyOf" and "oneOf" select the
	// corresponding keyword. The empty string selects the whole schema.
	constraint string
}

// jsonComparison checks whether every document that is valid for the writer's schema is also valid for the reader's.
type jsonComparison struct{ *comparison }

func (s *jsonSchema) compareWith(writer model, c *comparison) []Difference {
	w := writer.(*jsonSchema)
	c.ignoreRefSiblings = s.ignoreRefSiblings && w.ignoreRefSiblings
	return jsonComparison{c}.compareSchemas(s.root, w.root)
}

// typeKeywords lists each JSON type followed by the keywords that apply to it. If a schema has no "type", its type is
// inferred from these keywords.
var typeKeywords = [][]string{
	{
		"object", "properties", "required", "additionalProperties", "patternProperties", "unevaluatedProperties",
		"minProperties", "maxProperties", "dependencies", "dependentRequired", "dependentSchemas",
	},
	{
		"array", "items", "prefixItems", "additionalItems", "unevaluatedItems", "uniqueItems", "minItems", "maxItems",
		"minContains", "maxContains",
	},
	{"number", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"},
	{"string", "minLength", "maxLength", "pattern"},
}

func (f facet) isConjunction() bool { return f.constraint == "" || f.constraint == "allOf" }
func (f facet) isDisjunction() bool {
	return f.constraint == "types" || f.constraint == "anyOf" || f.constraint == "oneOf"
}

// parts splits a JSON Schema constraint into the constraints that it combines. A value must satisfy all parts of a
// conjunction such as allOf, or one part of a disjunction such as anyOf.
func (c jsonComparison) parts(f facet) (parts []facet) {
	defer func() { c.spend(len(parts)) }()
	s := f.schema
	switch f.constraint {
	case "types":
		for _, name := range s.get("type").strings() {
			parts = append(parts, facet{s, name})
		}
		return parts
	case "allOf", "anyOf", "oneOf":
		for _, inner := range s.get(f.constraint).all() {
			parts = append(parts, facet{schema: inner})
		}
		return parts
	}
	if s.target != nil {
		parts = append(parts, facet{schema: s.target})
		if c.ignoreRefSiblings {
			return parts
		}
	}
	switch types := s.get("type"); {
	case types.is(array):
		parts = append(parts, facet{s, "types"})
	case types.is(text):
		parts = append(parts, facet{s, types.text})
	default:
		for _, keywords := range typeKeywords {
			if slices.ContainsFunc(keywords[1:], func(k string) bool { return s.get(k) != nil }) {
				parts = append(parts, facet{s, keywords[0]})
			}
		}
	}
	for _, k := range []string{"enum", "not", "allOf", "anyOf", "oneOf"} {
		if s.get(k) != nil || k == "enum" && s.get("const") != nil {
			parts = append(parts, facet{s, k})
		}
	}
	return parts
}

// unwrap repeatedly replaces a JSON Schema constraint that only wraps one other constraint, such as a $ref, with the
// inner one.
func (c jsonComparison) unwrap(f facet) facet {
	for i := 0; i < maxDepth && (f.isConjunction() || f.isDisjunction()) && !c.exhausted(); i++ {
		parts := c.parts(f)
		if len(parts) != 1 {
			break
		}
		f = parts[0]
	}
	return f
}

func (c jsonComparison) acceptsAll(s *node) bool {
	if s == nil {
		return true
	}
	f := c.unwrap(facet{schema: s})
	return f.isConjunction() && !f.schema.isFalse() && len(c.parts(f)) == 0
}

func (c jsonComparison) compareSchemas(reader, writer *node) []Difference {
	return c.compareFacets(facet{schema: reader}, facet{schema: writer})
}

func (c jsonComparison) compareFacets(reader, writer facet) []Difference {
	reader, writer = c.unwrap(reader), c.unwrap(writer)
	return c.memoize(reader, writer, func() (found []Difference) {
		switch {
		case writer.schema.isFalse():
		case reader.schema.isFalse() && !writer.isDisjunction():
			if !writer.isConjunction() || len(c.compareAlternatives(reader, writer)) > 0 {
				return narrowingDifference("TYPE_CHANGED", reader.schema)
			}
		case reader.constraint == "oneOf" && writer.constraint == "anyOf":
			// The writer schema's anyOf allows a value to match several alternatives, but the reader schema's oneOf
			// requires exactly one match. The schemas count as compatible only if one alternative of the reader accepts
			// every alternative of the writer.
			if len(c.compareAlternatives(reader, writer)) == 0 {
				return nil
			}
			return newDifference("COMBINED_TYPE_CHANGED", reader.schema.path(), "keep anyOf",
				"must match exactly one alternative of the reader, but may match several of the writer")
		case reader.isConjunction() && !reader.schema.isFalse():
			for _, part := range c.parts(reader) {
				found = mergeDifferences(found, c.compareFacets(part, writer))
			}
		case writer.isDisjunction():
			for _, part := range c.parts(writer) {
				found = mergeDifferences(found, c.compareFacets(reader, part))
			}
		case reader.isDisjunction() || writer.isConjunction():
			return c.compareAlternatives(reader, writer)
		default:
			return c.compareLeaves(reader, writer)
		}
		return found
	})
}

// compareAlternatives checks compatibility if the reader schema is a union such as anyOf, or the writer schema is an
// allOf. The schemas are compatible if one alternative of the reader accepts the writer, or if the reader accepts one
// subschema of the writer's allOf. The result is then nil. Otherwise it lists the differences of the closest match.
func (c jsonComparison) compareAlternatives(reader, writer facet) []Difference {
	var pairs [][2]facet
	kind := "PRODUCT_TYPE_EXTENDED"
	if writer.isConjunction() {
		for _, part := range c.parts(writer) {
			pairs = append(pairs, [2]facet{reader, c.unwrap(part)})
		}
	}
	if reader.isDisjunction() {
		kind = "SUM_TYPE_NARROWED"
		for _, part := range c.parts(reader) {
			pairs = append(pairs, [2]facet{c.unwrap(part), writer})
		}
	}
	// Most alternatives of an anyOf or oneOf keep their position between schema versions. Compare the alternatives at
	// the same position first, which keeps the time linear for long lists.
	if i := slices.IndexFunc(pairs, func(p [2]facet) bool { return p[0].schema.key == p[1].schema.key }); i > 0 {
		pairs[0], pairs[i] = pairs[i], pairs[0]
	}
	var nearest []Difference
	for _, pair := range pairs {
		found := c.compareFacets(pair[0], pair[1])
		if len(found) == 0 {
			return nil
		}
		if nearest == nil && pair[0].constraint == pair[1].constraint {
			nearest = found
		}
	}
	if nearest != nil {
		return nearest
	}
	return narrowingDifference(kind, reader.schema)
}

func narrowingDifference(kind string, at *node) []Difference {
	return newDifference(kind, at.path(), "revert this change", "accepts fewer values in the reader than in the writer")
}

func enumValues(s *node) []*node {
	if only := s.get("const"); only != nil {
		return []*node{only}
	}
	return s.get("enum").all()
}

// compareLeaves compares two simple JSON Schema constraints, such as a type or an enum, that do not combine other
// constraints.
func (c jsonComparison) compareLeaves(reader, writer facet) []Difference {
	r, w := reader.schema, writer.schema
	switch {
	case reader.constraint == "integer" && writer.constraint == "number":
		return newDifference("TYPE_NARROWED", r.path(), "keep its type",
			"is an integer for the reader and any number for the writer")
	case reader.constraint == "number" && writer.constraint == "integer", reader.constraint == writer.constraint:
	case r.get("connect.type").string() == "bytes" && w.get("connect.type").string() == "bytes":
		return nil // Accept the type change, because Kafka Connect has used two different JSON types for its decimals.
	default:
		return newDifference("TYPE_CHANGED", r.path(), "keep its type, or allow both with oneOf",
			"is %.20s for the reader and %.20s for the writer", reader.constraint, writer.constraint)
	}
	switch reader.constraint {
	case "enum":
		if missing := c.missing(c.canonicalAll(enumValues(r)), c.canonicalAll(enumValues(w))); len(missing) > 0 {
			return newDifference("ENUM_ARRAY_NARROWED", r.path(), "include the value in both schemas",
				"can be %.80s, which the reader does not allow", missing[0])
		}
	case "not":
		if rn, wn := r.get("not"), w.get("not"); rn != nil && wn != nil && len(c.compareSchemas(wn, rn)) > 0 {
			return narrowingDifference("NOT_TYPE_EXTENDED", rn)
		}
	case "string":
		return c.compareBounds(r, w, "minLength", "maxLength", "pattern")
	case "number", "integer":
		return c.compareBounds(r, w, "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf")
	case "array":
		return mergeDifferences(
			c.compareBounds(r, w, "minItems", "maxItems", "minContains", "maxContains", "uniqueItems"),
			c.compareItems(r, w))
	case "object":
		return mergeDifferences(c.compareBounds(r, w, "minProperties", "maxProperties"),
			slices.Concat(c.compareRequired(r, w), c.compareProperties(r, w), c.compareDependencies(r, w)))
	}
	return nil
}

func (c jsonComparison) compareBounds(reader, writer *node, keywords ...string) (found []Difference) {
	for _, k := range keywords {
		r := reader.get(k)
		w := writer.get(k)
		change := ""
		switch lower := strings.Contains(strings.ToLower(k), "min"); {
		case r == nil || r.isFalse() || w != nil && r.text == w.text:
		case w == nil || w.isFalse():
			change = "_ADDED"
		case !r.is(number) || !w.is(number) || k == "multipleOf" && !c.satisfiesNumberRule(r, w):
			change = "_CHANGED"
		case k == "multipleOf":
		case lower && c.rational(r).Cmp(c.rational(w)) > 0:
			change = "_INCREASED"
		case !lower && c.rational(r).Cmp(c.rational(w)) < 0:
			change = "_DECREASED"
		}
		if change != "" {
			found = mergeDifferences(found, narrowingDifference(upperSnakeCase(k)+change, r))
		}
	}
	return found
}

// upperSnakeCase converts a keyword such as maxLength to MAX_LENGTH.
func upperSnakeCase(keyword string) string {
	if i := strings.IndexFunc(keyword, func(r rune) bool { return r < 'a' }); i > 0 {
		keyword = keyword[:i] + "_" + keyword[i:]
	}
	return strings.ToUpper(keyword)
}

// compareAdditional checks the compatibility of the subschemas of a keyword such as additionalProperties or
// additionalItems.
func (c jsonComparison) compareAdditional(reader, writer *node) []Difference {
	switch {
	case c.acceptsAll(reader) || writer.isFalse():
		return nil
	case reader.isFalse():
		return narrowingDifference(upperSnakeCase(reader.key)+"_REMOVED", reader)
	case c.acceptsAll(writer):
		return narrowingDifference(upperSnakeCase(reader.key)+"_NARROWED", reader)
	}
	return c.compareSchemas(reader, writer)
}

func (c jsonComparison) compareItems(reader, writer *node) []Difference {
	read, readOthers := itemSchemas(reader)
	written, writtenOthers := itemSchemas(writer)
	readOthers = cmp.Or(readOthers, reader.get("additionalItems"), reader.get("unevaluatedItems"))
	writtenOthers = cmp.Or(writtenOthers, writer.get("additionalItems"), writer.get("unevaluatedItems"))
	found := c.compareAdditional(readOthers, writtenOthers)
	for i := 0; i < max(len(read), len(written)) && c.spend(pairSteps); i++ {
		r, w := readOthers, writtenOthers
		if i < len(read) {
			r = read[i]
		}
		if i < len(written) {
			w = written[i]
		}
		switch {
		case c.acceptsAll(r) || w.isFalse():
		case i >= len(written) && c.acceptsAll(w):
			found = mergeDifferences(found, narrowingDifference("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", r))
		case i >= len(read) && r.isFalse():
			found = mergeDifferences(found, narrowingDifference("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", w))
		default:
			found = mergeDifferences(found, c.compareSchemas(r, w))
		}
	}
	return found
}

func (c jsonComparison) compareRequired(reader, writer *node) (found []Difference) {
	for _, name := range c.missing(writer.get("required").strings(), reader.get("required").strings()) {
		property := reader.get("properties").get(name)
		if property.get("default") == nil && len(found) < maxDifferences {
			found = mergeDifferences(found, newDifference("REQUIRED_ATTRIBUTE_ADDED", cmp.Or(property, reader).path(),
				"make it optional, or give it a default",
				"requires %.80q in the reader but not in the writer", name))
		}
	}
	return found
}

func otherProperties(s *node) *node {
	return cmp.Or(s.get("additionalProperties"), s.get("unevaluatedProperties"))
}

func (c jsonComparison) compareProperties(reader, writer *node) (found []Difference) {
	read, written := reader.get("properties"), writer.get("properties")
	if !c.spend(pairSteps * (len(read.all()) + len(written.all()))) {
		return nil
	}
	strict := c.policy != Lenient
	schemaOf := func(s *node, name string) *node {
		if declared := s.get("properties").get(name); declared != nil {
			return declared
		}
		return append(c.propertySchemas(s, name), otherProperties(s))[0]
	}
	for _, property := range slices.Concat(read.all(), written.all()) {
		r, w := schemaOf(reader, property.key), schemaOf(writer, property.key)
		switch {
		case !c.spend(len(property.key)/64) || c.acceptsAll(r) || w.isFalse():
		case written.get(property.key) == nil && c.acceptsAll(w):
			if strict {
				found = mergeDifferences(found, newDifference("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", r.path(),
					`set the subject's compatibilityPolicy to LENIENT, or use "additionalProperties": `+
						`false from the first version`,
					"is declared only by the reader, while the writer allows any value for undeclared properties"))
			}
		case read.get(property.key) == nil && r.isFalse():
			if strict {
				found = mergeDifferences(found, newDifference("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", w.path(),
					"declare it in both schemas, or set the subject's compatibilityPolicy to LENIENT",
					"is declared only by the writer, and the reader allows no additional properties"))
			}
		default:
			found = mergeDifferences(found, c.compareSchemas(r, w))
		}
	}
	for _, r := range reader.get("patternProperties").all() {
		if w := writer.get("patternProperties").get(r.key); c.spend(1+len(r.key)/64) && w != nil {
			found = mergeDifferences(found, c.compareSchemas(r, w))
		}
	}
	if r, w := otherProperties(reader), otherProperties(writer); strict || !r.isFalse() && !c.acceptsAll(w) {
		found = mergeDifferences(found, c.compareAdditional(r, w))
	}
	return found
}

func (c jsonComparison) compareDependencies(reader, writer *node) (found []Difference) {
	for _, k := range dependencyKeywords {
		for _, r := range reader.get(k).all() {
			var w *node
			for _, k := range dependencyKeywords {
				if d := writer.get(k).get(r.key); d != nil && d.is(array) == r.is(array) {
					w = d
				}
			}
			switch {
			case !c.spend(pairSteps + len(r.key)/64):
			case r.is(array):
				if len(c.missing(w.strings(), r.strings())) > 0 {
					found = mergeDifferences(found, narrowingDifference("DEPENDENCY_ARRAY_EXTENDED", r))
				}
			case w == nil:
				found = mergeDifferences(found, narrowingDifference("DEPENDENCY_SCHEMA_ADDED", r))
			default:
				found = mergeDifferences(found, c.compareSchemas(r, w))
			}
		}
	}
	return found
}
