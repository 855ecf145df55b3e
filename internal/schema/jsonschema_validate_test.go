package schema

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"moldau.dev/moldau/internal/base/testtier"
)

// expand picks a random template from forms, and replaces each @ in it with a result of inner.
func expand(r *rand.Rand, inner func() string, forms ...string) string {
	form := forms[r.IntN(len(forms))]
	for strings.Contains(form, "@") {
		form = strings.Replace(form, "@", inner(), 1)
	}
	return form
}

func generateJSONSchema(r *rand.Rand, depth int) string {
	if depth == 0 {
		return expand(r, nil, "true", "false", "{}", `{"type":"integer"}`, `{"type":"string"}`)
	}
	return expand(r, func() string {
		return expand(r, func() string { return generateJSONSchema(r, r.IntN(depth)) },
			`"type":"object"`, `"type":["array","null","number"]`, `"enum":[1,"a",[1.0]]`, `"const":{"a":1}`,
			`"minimum":1`, `"exclusiveMaximum":2.5`, `"multipleOf":0.5`,
			`"maxLength":1`, `"pattern":"^a"`, `"minItems":2`, `"uniqueItems":true`, `"maxProperties":1`,
			`"required":["a"]`, `"dependentRequired":{"a":["b"]}`,
			`"properties":{"a":@,"b":{"$ref":"#"}}`, `"patternProperties":{"^a":@}`, `"additionalProperties":@`,
			`"unevaluatedProperties":@`, `"propertyNames":@`,
			`"dependentSchemas":{"b":@}`, `"prefixItems":[@]`, `"items":@`, `"unevaluatedItems":@`, `"contains":@`,
			`"maxContains":1`,
			`"allOf":[@,@]`, `"anyOf":[@,@]`, `"oneOf":[@,@]`, `"not":@`, `"if":@,"then":@,"else":@`)
	}, "{@}", "{@,@}", "{@,@,@}")
}

func generateDocument(r *rand.Rand) string {
	return expand(r, func() string { return generateDocument(r) }, "null", "true", "1", "1.0", "2.5", "0.3", `"a"`,
		`"é"`, `"ba"`, "[]", "[@]", "[@,@]", `{"a":@}`, `{"b":@,"ab":@}`)
}

func TestValidateMatchesJSONSchemaLibrary(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 1))
	decode := func(text string) any {
		v, _ := jsonschema.UnmarshalJSON(strings.NewReader(text))
		return v
	}
	for range testtier.Pick(200, 1000) {
		text, compiler := generateJSONSchema(r, 3), jsonschema.NewCompiler()
		compiler.AddResource("urn:test:schema", decode(text))
		ours, theirs := parse(t, JSON, text), compiler.MustCompile("urn:test:schema")
		for range 20 {
			document := generateDocument(r)
			got, want := ours.Validate([]byte(document)), theirs.Validate(decode(document))
			if (got == nil) != (want == nil) {
				t.Fatalf("document %s, schema %s: got %v, want %v", document, text, got, want)
			}
		}
	}
}

func TestRegexpsBehaveAsInJavaOrFailWithError(t *testing.T) {
	const mismatch, unsupported = "does not meet", `\p{InGreek} is not supported`
	for _, c := range [][3]string{
		{`{"pattern":"^(?!x)"}`, `"y"`, ""},
		{`{"pattern":"^(?!x)"}`, `"x"`, mismatch},
		{`{"pattern":"^\\u0041$"}`, `"B"`, mismatch},
		{`{"not":{"pattern":"^\\u0041$"}}`, `"B"`, ""},
		{`{"patternProperties":{"^(?=a)":{}},"additionalProperties":false}`, `{"a":1}`, ""},
		{`{"pattern":"^` + strings.Repeat("a", 2000) + `"}`, `"b"`, mismatch},
		{`{"pattern":"("}`, `"a"`, "missing closing )"},
		{`{"not":{"pattern":"\\p{InGreek}"}}`, `"a"`, unsupported},
		{`{"patternProperties":{"\\p{InGreek}":false}}`, `{"a":1}`, unsupported},
		{`{"not":{"pattern":"(?=(a+)+b)"}}`, `"` + strings.Repeat("a", 100) + `"`, "matching takes too long"},
	} {
		err := parse(t, JSON, c[0]).Validate([]byte(c[1]))
		if (err == nil) != (c[2] == "") || err != nil && !strings.Contains(err.Error(), c[2]) {
			t.Errorf("document %.40s, schema %.80s: got %v, want %q", c[1], c[0], err, c[2])
		}
	}
	reader := parse(t, JSON, `{"patternProperties":{"\\p{InGreek}":false}}`)
	if d := Check(reader, parse(t, JSON, `{"properties":{"a":{}}}`), Strict); len(d) != 1 ||
		!strings.Contains(d[0].Cause, unsupported) {
		t.Error(d)
	}
}
