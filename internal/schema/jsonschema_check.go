package schema

import (
	"cmp"
	"slices"
	"strings"
)

// facet is one of the things that a JSON Schema demands at once. Comparing facets one by one errs
// on the side of refusing.
type facet struct {
	of *node
	// what is a type's name with the keywords for that type; or "types", "enum", "not", "allOf",
	// "anyOf", "oneOf" for that keyword; or empty for the whole schema.
	what string
}

// jsonComparison asks whether every document of the writer is one of the reader.
type jsonComparison struct{ *comparison }

func (s *jsonSchema) reads(writer model, c *comparison) []Difference {
	w := writer.(*jsonSchema)
	c.refAlone = s.refAlone && w.refAlone
	return jsonComparison{c}.schemas(s.root, w.root)
}

// typeKeywords are the keywords of each type. A schema that names no type is taken to mean that of its keywords.
var typeKeywords = [][]string{
	{"object", "properties", "required", "additionalProperties", "patternProperties", "unevaluatedProperties", "minProperties", "maxProperties", "dependencies", "dependentRequired", "dependentSchemas"},
	{"array", "items", "prefixItems", "additionalItems", "unevaluatedItems", "uniqueItems", "minItems", "maxItems", "minContains", "maxContains"},
	{"number", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf"},
	{"string", "minLength", "maxLength", "pattern"},
}

func (f facet) isProduct() bool { return f.what == "" || f.what == "allOf" }
func (f facet) isSum() bool     { return f.what == "types" || f.what == "anyOf" || f.what == "oneOf" }

// parts returns the facets of which all (a product) or one (a sum) must hold.
func (c jsonComparison) parts(f facet) (parts []facet) {
	defer func() { c.spend(len(parts)) }()
	s := f.of
	switch f.what {
	case "types":
		for _, name := range s.get("type").strings() {
			parts = append(parts, facet{s, name})
		}
		return parts
	case "allOf", "anyOf", "oneOf":
		for _, inner := range s.get(f.what).all() {
			parts = append(parts, facet{of: inner})
		}
		return parts
	}
	if s.target != nil {
		if parts = append(parts, facet{of: s.target}); c.refAlone {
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

// simplest steps through what has only one part, such as a $ref.
func (c jsonComparison) simplest(f facet) facet {
	for i := 0; i < maxDepth && (f.isProduct() || f.isSum()) && !c.spent(); i++ {
		parts := c.parts(f)
		if len(parts) != 1 {
			break
		}
		f = parts[0]
	}
	return f
}

func (c jsonComparison) takesAll(s *node) bool {
	if s == nil {
		return true
	}
	f := c.simplest(facet{of: s})
	return f.isProduct() && !f.of.isFalse() && len(c.parts(f)) == 0
}

func (c jsonComparison) schemas(reader, writer *node) []Difference {
	return c.facets(facet{of: reader}, facet{of: writer})
}

func (c jsonComparison) facets(reader, writer facet) []Difference {
	reader, writer = c.simplest(reader), c.simplest(writer)
	return c.once(reader, writer, func() (found []Difference) {
		switch {
		case writer.of.isFalse():
		case reader.of.isFalse() && !writer.isSum():
			if !writer.isProduct() || len(c.alternatives(reader, writer)) > 0 {
				return narrowed("TYPE_CHANGED", reader.of)
			}
		case reader.what == "oneOf" && writer.what == "anyOf":
			// The writer's alternatives may overlap, so one alternative of the reader must take them all.
			if len(c.alternatives(reader, writer)) == 0 {
				return nil
			}
			return differ("COMBINED_TYPE_CHANGED", reader.of.path(), "keep anyOf", "must fit exactly one alternative of the reader, and may fit several of the writer")
		case reader.isProduct() && !reader.of.isFalse():
			for _, part := range c.parts(reader) {
				found = gather(found, c.facets(part, writer))
			}
		case writer.isSum():
			for _, part := range c.parts(writer) {
				found = gather(found, c.facets(reader, part))
			}
		case reader.isSum() || writer.isProduct():
			return c.alternatives(reader, writer)
		default:
			return c.simple(reader, writer)
		}
		return found
	})
}

// alternatives looks for one branch of the reader, or one demand of the writer, that is enough.
func (c jsonComparison) alternatives(reader, writer facet) []Difference {
	var pairs [][2]facet
	kind := "PRODUCT_TYPE_EXTENDED"
	if writer.isProduct() {
		for _, part := range c.parts(writer) {
			pairs = append(pairs, [2]facet{reader, c.simplest(part)})
		}
	}
	if reader.isSum() {
		kind = "SUM_TYPE_NARROWED"
		for _, part := range c.parts(reader) {
			pairs = append(pairs, [2]facet{c.simplest(part), writer})
		}
	}
	// Most alternatives have stayed where they were: trying those first keeps long lists linear.
	if i := slices.IndexFunc(pairs, func(p [2]facet) bool { return p[0].of.key == p[1].of.key }); i > 0 {
		pairs[0], pairs[i] = pairs[i], pairs[0]
	}
	var nearest []Difference
	for _, pair := range pairs {
		found := c.facets(pair[0], pair[1])
		if len(found) == 0 {
			return nil
		}
		if nearest == nil && pair[0].what == pair[1].what {
			nearest = found
		}
	}
	if nearest != nil {
		return nearest
	}
	return narrowed(kind, reader.of)
}

func narrowed(kind string, at *node) []Difference {
	return differ(kind, at.path(), "leave it as it was", "lets less pass in the reader than in the writer")
}

func enumValues(s *node) []*node {
	if only := s.get("const"); only != nil {
		return []*node{only}
	}
	return s.get("enum").all()
}

// simple compares facets that have no parts.
func (c jsonComparison) simple(reader, writer facet) []Difference {
	r, w := reader.of, writer.of
	switch {
	case reader.what == "integer" && writer.what == "number":
		return differ("TYPE_NARROWED", r.path(), "keep its type", "is an integer for the reader and any number for the writer")
	case reader.what == "number" && writer.what == "integer", reader.what == writer.what:
	case r.get("connect.type").string() == "bytes" && w.get("connect.type").string() == "bytes":
		return nil // Kafka Connect has described its decimals in two ways.
	default:
		return differ("TYPE_CHANGED", r.path(), "keep its type, or allow both with oneOf", "is %.20s for the reader and %.20s for the writer", reader.what, writer.what)
	}
	switch reader.what {
	case "enum":
		if missing := c.missing(c.identities(enumValues(r)), c.identities(enumValues(w))); len(missing) > 0 {
			return differ("ENUM_ARRAY_NARROWED", r.path(), "have the value in both", "can be %.80s, which the reader lacks", missing[0])
		}
	case "not":
		if rn, wn := r.get("not"), w.get("not"); rn != nil && wn != nil && len(c.schemas(wn, rn)) > 0 {
			return narrowed("NOT_TYPE_EXTENDED", rn)
		}
	case "string":
		return c.bounds(r, w, "minLength", "maxLength", "pattern")
	case "number", "integer":
		return c.bounds(r, w, "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "multipleOf")
	case "array":
		return gather(c.bounds(r, w, "minItems", "maxItems", "minContains", "maxContains", "uniqueItems"), c.items(r, w))
	case "object":
		return gather(c.bounds(r, w, "minProperties", "maxProperties"), slices.Concat(c.required(r, w), c.properties(r, w), c.dependencies(r, w)))
	}
	return nil
}

func (c jsonComparison) bounds(reader, writer *node, keywords ...string) (found []Difference) {
	for _, k := range keywords {
		r, w, how := reader.get(k), writer.get(k), ""
		switch lower := strings.Contains(strings.ToLower(k), "min"); {
		case r == nil || r.isFalse() || w != nil && r.text == w.text:
		case w == nil || w.isFalse():
			how = "_ADDED"
		case !r.is(number) || !w.is(number) || k == "multipleOf" && !c.meetsNumber(r, w):
			how = "_CHANGED"
		case k == "multipleOf":
		case lower && c.rational(r).Cmp(c.rational(w)) > 0:
			how = "_INCREASED"
		case !lower && c.rational(r).Cmp(c.rational(w)) < 0:
			how = "_DECREASED"
		}
		if how != "" {
			found = gather(found, narrowed(shout(k)+how, r))
		}
	}
	return found
}

// shout turns maxLength into MAX_LENGTH.
func shout(keyword string) string {
	if i := strings.IndexFunc(keyword, func(r rune) bool { return r < 'a' }); i > 0 {
		keyword = keyword[:i] + "_" + keyword[i:]
	}
	return strings.ToUpper(keyword)
}

// others compares what is said of the properties or items that have no schema of their own.
func (c jsonComparison) others(reader, writer *node) []Difference {
	switch {
	case c.takesAll(reader) || writer.isFalse():
		return nil
	case reader.isFalse():
		return narrowed(shout(reader.key)+"_REMOVED", reader)
	case c.takesAll(writer):
		return narrowed(shout(reader.key)+"_NARROWED", reader)
	}
	return c.schemas(reader, writer)
}

func (c jsonComparison) items(reader, writer *node) []Difference {
	read, readOthers := tuple(reader)
	written, writtenOthers := tuple(writer)
	readOthers = cmp.Or(readOthers, reader.get("additionalItems"), reader.get("unevaluatedItems"))
	writtenOthers = cmp.Or(writtenOthers, writer.get("additionalItems"), writer.get("unevaluatedItems"))
	found := c.others(readOthers, writtenOthers)
	for i := 0; i < max(len(read), len(written)) && c.spend(pairSteps); i++ {
		r, w := readOthers, writtenOthers
		if i < len(read) {
			r = read[i]
		}
		if i < len(written) {
			w = written[i]
		}
		switch {
		case c.takesAll(r) || w.isFalse():
		case i >= len(written) && c.takesAll(w):
			found = gather(found, narrowed("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", r))
		case i >= len(read) && r.isFalse():
			found = gather(found, narrowed("ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL", w))
		default:
			found = gather(found, c.schemas(r, w))
		}
	}
	return found
}

func (c jsonComparison) required(reader, writer *node) (found []Difference) {
	for _, name := range c.missing(writer.get("required").strings(), reader.get("required").strings()) {
		if property := reader.get("properties").get(name); property.get("default") == nil && len(found) < maxDifferences {
			found = gather(found, differ("REQUIRED_ATTRIBUTE_ADDED", cmp.Or(property, reader).path(), "make it optional, or give it a default",
				"has %.80q required by the reader and not by the writer", name))
		}
	}
	return found
}

func otherProperties(s *node) *node {
	return cmp.Or(s.get("additionalProperties"), s.get("unevaluatedProperties"))
}

func (c jsonComparison) properties(reader, writer *node) (found []Difference) {
	read, written := reader.get("properties"), writer.get("properties")
	if !c.spend(pairSteps * (len(read.all()) + len(written.all()))) {
		return nil
	}
	strict := c.policy != Lenient
	schemaOf := func(s *node, name string) *node {
		if own := s.get("properties").get(name); own != nil {
			return own
		}
		return append(c.propertySchemas(s, name), otherProperties(s))[0]
	}
	for _, property := range slices.Concat(read.all(), written.all()) {
		r, w := schemaOf(reader, property.key), schemaOf(writer, property.key)
		switch {
		case !c.spend(len(property.key)/64) || c.takesAll(r) || w.isFalse():
		case written.get(property.key) == nil && c.takesAll(w):
			if strict {
				found = gather(found, differ("PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL", r.path(),
					`set the subject's compatibilityPolicy to LENIENT, or begin with "additionalProperties": false`,
					"is described only by the reader, while the writer allows any value under a name that it does not know"))
			}
		case read.get(property.key) == nil && r.isFalse():
			if strict {
				found = gather(found, differ("PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL", w.path(),
					"have it in both, or set the subject's compatibilityPolicy to LENIENT", "is known only to the writer, and the reader allows no other properties"))
			}
		default:
			found = gather(found, c.schemas(r, w))
		}
	}
	for _, r := range reader.get("patternProperties").all() {
		if w := writer.get("patternProperties").get(r.key); c.spend(1+len(r.key)/64) && w != nil {
			found = gather(found, c.schemas(r, w))
		}
	}
	if r, w := otherProperties(reader), otherProperties(writer); strict || !r.isFalse() && !c.takesAll(w) {
		found = gather(found, c.others(r, w))
	}
	return found
}

func (c jsonComparison) dependencies(reader, writer *node) (found []Difference) {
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
					found = gather(found, narrowed("DEPENDENCY_ARRAY_EXTENDED", r))
				}
			case w == nil:
				found = gather(found, narrowed("DEPENDENCY_SCHEMA_ADDED", r))
			default:
				found = gather(found, c.schemas(r, w))
			}
		}
	}
	return found
}
