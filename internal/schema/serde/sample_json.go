package serde

import (
	"math"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"moldau.dev/moldau/internal/schema"
)

// constraints is a list of JSON Schemas that all apply to one value.
type constraints []schema.JSONNode

// get returns the first occurrence of a keyword.
func (c constraints) get(keyword string) schema.JSONNode {
	for _, s := range c {
		if value := s.Get(keyword); value.Exists() {
			return value
		}
	}
	return schema.JSONNode{}
}

// number returns the value of a numeric keyword, or fallback.
func (c constraints) number(keyword string, fallback float64) float64 {
	if n, err := strconv.ParseFloat(c.get(keyword).JSON(), 64); err == nil {
		return n
	}
	return fallback
}

// count returns the value of a keyword such as minItems, or fallback. It is small enough for any int.
func (c constraints) count(keyword string, fallback int) int {
	return int(max(0, min(c.number(keyword, float64(fallback)), math.MaxInt32)))
}

// resolve returns the schema that s refers to, or s itself. It identifies a recursive type.
func resolve(s schema.JSONNode) schema.JSONNode {
	if s.Target().Exists() {
		return s.Target()
	}
	return s
}

func (g *sampler) children(n schema.JSONNode) []schema.JSONNode {
	children := n.Children()
	g.spend(10 * len(children))
	return children
}

// collect adds s to c, with the schemas that s refers to or combines. It chooses one of several alternatives.
func (g *sampler) collect(c constraints, s schema.JSONNode) constraints {
	const maxConstraints = 50
	if !s.Exists() || slices.Contains(c, s) || len(c) == maxConstraints || !g.spend(0) {
		return c
	}
	c = g.collect(append(c, s), s.Target())
	for _, part := range g.children(s.Get("allOf")) {
		c = g.collect(c, part)
	}
	if choices := slices.Concat(g.children(s.Get("oneOf")), g.children(s.Get("anyOf"))); len(choices) > 0 {
		isNull := func(choice schema.JSONNode) bool { return choice.Get("type").Text() == "null" }
		i := slices.IndexFunc(choices, func(c schema.JSONNode) bool { return !isNull(c) && g.wants(resolve(c)) })
		if i < 0 {
			i = slices.IndexFunc(choices, isNull)
		}
		c = g.collect(c, choices[max(i, 0)])
	}
	return c
}

// jsonValue returns a value for a JSON Schema. name is the name of its property, which is also the content of a string.
func (g *sampler) jsonValue(s schema.JSONNode, name string) string {
	defer g.leave()
	if !g.enter(resolve(s)) {
		return "null"
	}
	c := g.collect(nil, s)
	for _, given := range []schema.JSONNode{
		c.get("const"), firstChild(g.children(c.get("examples"))), firstChild(g.children(c.get("enum"))),
	} {
		if text := given.JSON(); text != "" && g.spend(len(text)) {
			return text
		}
	}
	kind := c.get("type").Text()
	for _, alternative := range g.children(c.get("type")) {
		if kind == "" || kind == "null" {
			kind = alternative.Text()
		}
	}
	switch {
	case kind == "object" || kind == "" && (c.get("properties").Exists() || c.get("required").Exists()):
		return g.jsonObject(c)
	case kind == "array" || kind == "" && c.get("items").Exists():
		return g.jsonArray(c, name)
	case kind == "integer" || kind == "number":
		return sampleNumber(c, kind)
	case kind == "boolean":
		return "true"
	case kind == "null":
		return "null"
	default:
		return g.quote(g.jsonString(c, name))
	}
}

func firstChild(children []schema.JSONNode) schema.JSONNode {
	if len(children) == 0 {
		return schema.JSONNode{}
	}
	return children[0]
}

func (g *sampler) jsonObject(c constraints) string {
	required, seen := map[string]bool{}, map[string]bool{}
	var names, members []string
	for _, s := range c {
		for _, property := range g.children(s.Get("properties")) {
			names = append(names, property.Key())
		}
		for _, name := range g.children(s.Get("required")) {
			names, required[name.Text()] = append(names, name.Text()), true
		}
	}
	for i := 0; i < len(names) && g.spend(0); i++ {
		name, property := names[i], c.get("additionalProperties")
		for _, s := range slices.Backward(c) {
			if declared := s.Get("properties").Get(name); declared.Exists() {
				property = declared
			}
		}
		if !seen[name] && (required[name] || g.wants(resolve(property))) {
			members = append(members, g.member(name, g.jsonValue(property, name)))
		}
		seen[name] = true
	}
	return sampleObject(members...)
}

func (g *sampler) jsonArray(c constraints, name string) string {
	rest, first := c.get("items"), g.children(c.get("prefixItems"))
	if rest.Type() == "array" {
		rest, first = c.get("additionalItems"), g.children(rest)
	}
	n := max(c.count("minItems", 0), len(first))
	if n == 0 && g.wants(resolve(rest)) {
		n = min(1, c.count("maxItems", 1))
	}
	var items []string
	for i := 0; i < n && g.spend(0); i++ {
		item, text := rest, name
		if i < len(first) {
			item = first[i]
		}
		if i > 0 {
			text += strconv.Itoa(i + 1)
		}
		items = append(items, g.jsonValue(item, text))
	}
	return "[" + strings.Join(items, ",") + "]"
}

// sampleNumber returns 1, or a number near it that is within the bounds.
func sampleNumber(c constraints, kind string) string {
	low := max(c.number("minimum", math.Inf(-1)), c.number("exclusiveMinimum", math.Inf(-1)))
	high := min(c.number("maximum", math.Inf(1)), c.number("exclusiveMaximum", math.Inf(1)))
	step := c.number("multipleOf", 1)
	n := step
	if n <= low {
		n = (math.Floor(low/step) + 1) * step
	} else if n >= high {
		n = (math.Ceil(high/step) - 1) * step
	}
	// If no multiple is strictly between the bounds, use their middle or a bound that is inclusive.
	switch {
	case low < n && n < high:
	case kind == "number" && !c.get("multipleOf").Exists():
		n = (low + high) / 2
	default:
		n = c.number("minimum", high)
	}
	return strconv.FormatFloat(n, 'g', 15, 64)
}

func (g *sampler) jsonString(c constraints, name string) string {
	const maxPattern = 1000
	if pattern := c.get("pattern").Text(); pattern != "" && len(pattern) <= maxPattern && g.spend(100*len(pattern)) {
		if parsed, err := syntax.Parse(pattern, syntax.Perl); err == nil {
			return string(g.appendMatch(nil, parsed))
		}
	}
	text, hasFormat := map[string]string{
		"date-time": g.now.Format(time.RFC3339), "date": g.now.Format(time.DateOnly), "time": "12:00:00Z",
		"email": "ada@example.com", "uri": "https://example.com/", "uuid": sampleUUID, "ipv4": "192.0.2.1",
	}[c.get("format").Text()]
	if !hasFormat {
		text = name
	}
	if missing := c.count("minLength", 0) - utf8.RuneCountInString(text); missing > 0 && g.spend(missing) {
		text += strings.Repeat("x", missing)
	}
	runes := []rune(text)
	return string(runes[:min(len(runes), c.count("maxLength", len(runes)))])
}

// appendMatch appends a short text that a regular expression matches.
func (g *sampler) appendMatch(dst []rune, re *syntax.Regexp) []rune {
	if !g.spend(len(re.Rune)) {
		return dst
	}
	switch re.Op {
	case syntax.OpLiteral:
		return append(dst, re.Rune...)
	case syntax.OpAnyChar, syntax.OpAnyCharNotNL:
		return append(dst, 'a')
	case syntax.OpCharClass:
		for _, preferred := range "aA1" {
			for bounds := range slices.Chunk(re.Rune, 2) {
				if bounds[0] <= preferred && preferred <= bounds[1] {
					return append(dst, preferred)
				}
			}
		}
		return append(dst, re.Rune[:min(1, len(re.Rune))]...)
	case syntax.OpAlternate, syntax.OpPlus, syntax.OpCapture:
		return g.appendMatch(dst, re.Sub[0])
	case syntax.OpConcat:
		for _, part := range re.Sub {
			dst = g.appendMatch(dst, part)
		}
	case syntax.OpRepeat:
		for i := 0; i < re.Min && g.steps <= maxSampleSteps; i++ {
			dst = g.appendMatch(dst, re.Sub[0])
		}
	default:
	}
	return dst
}
